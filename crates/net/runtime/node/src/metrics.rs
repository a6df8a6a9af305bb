//! The counters of a node, for Prometheus.
//!
//! Invariants: names and labels are stable, since dashboards read them; labels come from fixed
//! lists and at most [`MAX_PEER_ROWS`] peers and [`MAX_BUDGET_ROWS`] budgets.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use net_mesh_core::{DropReason, PeerStatus, ResetReason};
use net_metrics::{Families, collector};
use net_rpc::RpcError;
use net_types::{Instant, NodeId};
use prometheus::core::Collector;

use crate::MeshNode;
use crate::budget::Inner;
use crate::state::Core;
use crate::typed::{ServiceRow, Watch};

/// Maximum number of peers that get rows of their own.
const MAX_PEER_ROWS: usize = 256;
/// Maximum number of budgets that get rows of their own.
const MAX_BUDGET_ROWS: usize = 64;

impl MeshNode {
    /// What the node measures. Labels come from fixed lists and a bounded number of peers.
    pub fn collector(&self) -> Box<dyn Collector> {
        let shared = self.shared.clone();
        collector("mesh", move |out| {
            let core = shared.lock();
            let now = shared.now();
            collect_packets(out, &core);
            collect_sessions(out, &core, now);
            collect_peers(out, &core, now);
            collect_calls(out, &core);
            collect_discovery(out, &core, now);
            collect_channels(out, &core);
            collect_budgets(out, &core);
            drop(core);
            collect_services(out, &shared.watch);
        })
    }
}

fn collect_packets(out: &mut Families, core: &Core) {
    let c = core.mesh.endpoint().counters();
    let rows = [("in", c.packets_in), ("out", c.packets_out)];
    out.counters("net_packets_total", "Session packets.", "dir", rows);
    let rows = [("in", c.bytes_in), ("out", c.bytes_out)];
    out.counters("net_bytes_total", "Bytes of session packets.", "dir", rows);
    let rows = [("nack", c.retransmits_nack), ("timeout", c.retransmits_timeout)];
    out.counters("net_retransmits_total", "Packets sent again.", "cause", rows);
    out.counter("net_relayed_packets_total", "Packets passed on for others.", c.relayed_packets);
    out.counter("net_relayed_bytes_total", "Bytes of those.", c.relayed_bytes);
    out.counter("net_ack_packets_total", "Bare acknowledgements.", c.ack_packets);
    let rows = DropReason::ALL.iter().map(|r| (r.label(), c.drops(*r)));
    out.counters("net_drops_total", "Packets and frames not used.", "reason", rows);
    // Unacknowledged packets are never given up for others; dashboards look for the name.
    out.counter("net_untracked_evictions_total", "Unacknowledged packets evicted.", 0);
}

fn collect_sessions(out: &mut Families, core: &Core, now: Instant) {
    let c = core.mesh.endpoint().counters();
    let rows = [("ok", c.handshakes_ok), ("failed", c.handshakes_failed)];
    out.counters("net_handshakes_total", "Handshakes ended.", "result", rows);
    let help = "Dials and addresses that had to wait for the rate limit.";
    out.counter("net_dials_paced_total", help, c.dials_paced);
    let population = core.mesh.endpoint().population();
    let live = core.mesh.endpoint().connected(now).count();
    let draining = population.sessions.saturating_sub(live + population.provisional);
    let rows = [("live", live), ("draining", draining), ("provisional", population.provisional)];
    let rows = rows.map(|(state, count)| (state, count as f64));
    out.gauges("net_sessions", "Sessions.", "state", rows);
    let rows = ResetReason::ALL.map(|r| (r.label(), c.stream_resets(r)));
    out.counters("net_stream_resets_total", "Streams reset.", "reason", rows);
    let (held, limit) = core.mesh.endpoint().memory();
    let rpc = core.mesh.get(core.rpc);
    let rows = [
        ("unsent", held.unsent),
        ("unread", held.unread),
        ("unread_unreliable", core.mesh.get(core.streams).unread_bytes()),
        ("incomplete", held.incomplete),
        ("streams", held.streams),
        ("requests", rpc.working_bytes()),
        ("replies", rpc.waiting_reply_bytes()),
    ];
    let rows = rows.map(|(kind, bytes)| (kind, bytes as f64));
    out.gauges("net_memory_bytes", "Memory for messages.", "kind", rows);
    let help = "Memory for messages beyond which the session with the most is closed.";
    out.gauge("net_memory_limit_bytes", help, limit as f64);
    out.counter("net_path_changes_total", "Paths validated.", c.path_changes);
}

fn collect_peers(out: &mut Families, core: &Core, now: Instant) {
    let peers: Vec<(NodeId, PeerStatus)> =
        core.mesh.endpoint().connected(now).take(MAX_PEER_ROWS).collect();
    let mut each = |name, help, of: fn(&PeerStatus) -> f64| {
        let rows = peers.iter().map(|(peer, status)| (peer.to_string(), of(status)));
        out.gauges(name, help, "peer", rows);
    };
    let help = "Smoothed round-trip time of a session.";
    each("net_rtt_seconds", help, |s| s.rtt.as_secs_f64());
    let help = "Largest packet of a session's path.";
    each("net_path_mtu_bytes", help, |s| s.packet_bytes as f64);
    let help = "Congestion window of a session.";
    each("net_cwnd_packets", help, |s| s.cwnd_packets as f64);
}

fn collect_discovery(out: &mut Families, core: &Core, now: Instant) {
    let routes = core.mesh.endpoint().routes().count();
    out.gauge("net_routes", "Nodes with a route.", routes as f64);
    let Some(discovery) = core.discovery.map(|entry| core.mesh.get(entry)) else { return };
    let nodes = discovery.nodes().count();
    out.gauge("net_known_nodes", "Nodes of the mesh that are heard of.", nodes as f64);
    let parted = discovery.partition().map_or(0, |(_, nodes)| nodes.len());
    let help = "Parts of the mesh that went out of reach at once and are not back.";
    out.gauge("net_partitions", help, f64::from(u8::from(parted > 0)));
    out.gauge("net_partitioned_nodes", "Nodes of those parts.", parted as f64);
    let c = discovery.counts();
    let rows = [
        ("taken", c.taken),
        ("copy", c.copies),
        ("old", c.old),
        ("clock_skew", c.untimely),
        ("paced", c.paced),
        ("forged", c.forged),
        ("malformed", c.malformed),
        ("unknown", c.unknown),
    ];
    let name = "net_duplicate_identity";
    let is_duplicate = f64::from(u8::from(discovery.has_duplicate_key(now)));
    out.gauge(name, "Whether another node runs with this one's key.", is_duplicate);
    let name = "net_pingwaves_total";
    out.counters(name, "Announcements that neighbours told.", "result", rows);
    out.counter("net_pingwaves_sent_total", "Announcements told to neighbours.", c.told);
}

fn collect_calls(out: &mut Families, core: &Core) {
    let rpc = core.mesh.get(core.rpc);
    let c = rpc.counts();
    out.counter("nrpc_calls_total", "Own calls made.", c.made);
    let rows = RpcError::KINDS.into_iter().zip(c.errors);
    out.counters("nrpc_errors_total", "Own calls without a reply.", "kind", rows);
    out.gauge("nrpc_in_flight_calls", "Own calls open.", rpc.open_calls() as f64);
    let help = "From an own call to its reply.";
    out.histogram("nrpc_call_latency_seconds", help, &c.latency);
    let help = "Calls that a handler was run for.";
    out.counter("nrpc_handler_invocations_total", help, c.handled);
    out.counter("nrpc_handler_panics_total", "Handlers that panicked.", c.handler_panics);
    let in_flight = rpc.in_flight();
    out.gauge("nrpc_handler_in_flight", "Calls being served.", in_flight as f64);
    let waiting = rpc.waiting_reply_bytes();
    out.gauge("nrpc_waiting_reply_bytes", "Replies that wait for stream credit.", waiting as f64);
    out.counter("nrpc_malformed_frames_total", "Unreadable frames.", c.malformed);
    out.counter("nrpc_streams_total", "Own calls with streams.", c.streams);
    out.counter("nrpc_streaming_chunks_emitted_total", "Parts of streams sent.", c.chunks_sent);
    let help = "Calls that came after their deadline or cancel, and did not begin.";
    out.counter("nrpc_expired_on_arrival_total", help, rpc.expired());
    let help = "Frames that their call does not take.";
    out.counter("nrpc_unexpected_frames_total", help, c.unexpected);
    let name = "subprotocol_peer_auth_rejections";
    out.counter(name, "Replies from the wrong session.", c.auth_rejections);
}

/// Typed calls by service.
fn collect_services(out: &mut Families, watch: &Watch) {
    let rows = watch.rows();
    let mut side = |is_served: bool, names: [(&str, &str); 3]| {
        let rows = || rows.iter().filter(|row| row.is_served == is_served);
        let of = |get: fn(&ServiceRow) -> u64| rows().map(move |row| (&*row.service, get(row)));
        out.counters(names[0].0, names[0].1, "service", of(|row| row.calls));
        out.counters(names[1].0, names[1].1, "service", of(|row| row.errors));
        let time = rows().map(|row| (&*row.service, row.time.as_secs_f64()));
        out.gauges(names[2].0, names[2].1, "service", time);
    };
    let names = [
        ("nrpc_service_calls_total", "Own typed calls that ended."),
        ("nrpc_service_errors_total", "Those that failed."),
        ("nrpc_service_call_seconds", "Time that they took together."),
    ];
    side(false, names);
    let names = [
        ("nrpc_service_handled_total", "Typed calls that handlers ended."),
        ("nrpc_service_handler_errors_total", "Those that failed or were cancelled."),
        ("nrpc_service_handler_seconds", "Time that they took together."),
    ];
    side(true, names);
    let help = "Ended calls that the observer was too slow for.";
    out.counter("observer_dropped_total", help, watch.unobserved());
}

fn collect_channels(out: &mut Families, core: &Core) {
    let channels = core.mesh.get(core.channels);
    let c = channels.counts();
    let rows = [("published", c.published), ("received", c.received), ("lost", c.lost)];
    out.counters("net_channel_events_total", "Events of channels.", "kind", rows);
    let help = "Events that subscribers were too slow for.";
    out.counter("net_slow_consumer_total", help, c.slow_consumer);
    let help = "Events that another member of a group got, since the first one left.";
    out.counter("net_group_redelivered_total", help, c.group_redelivered);
    let help = "Events whose deadline passed before they were sent or read.";
    out.counter("net_channel_expired_total", help, c.expired);
    let rows = [("granted", c.granted), ("denied", c.denied), ("revoked", c.revoked)];
    out.counters("net_auth_checks_total", "Permissions on channels.", "result", rows);
    let help = "Permissions whose issuer raised its generation.";
    out.counter("token_dropped_by_generation", help, c.dropped_by_generation);
    let waiting = channels.waiting_bytes();
    out.gauge("net_channel_waiting_bytes", "Events that wait for subscribers.", waiting as f64);
}

fn collect_budgets(out: &mut Families, core: &Core) {
    let budgets: Vec<Arc<Inner>> = core.budgets.iter().filter_map(Weak::upgrade).collect();
    let budgets = &budgets[..budgets.len().min(MAX_BUDGET_ROWS)];
    let rows = budgets.iter().map(|b| (&*b.name, b.used.load(Ordering::Relaxed) as f64));
    out.gauges("net_budget_used_units", "Units that calls take now.", "budget", rows);
    let rows = budgets.iter().map(|b| (&*b.name, b.limit as f64));
    out.gauges("net_budget_limit_units", "Units that calls may take.", "budget", rows);
    let rows = budgets.iter().map(|b| (&*b.name, b.exhausted.load(Ordering::Relaxed)));
    out.counters("net_budget_exhausted_total", "Charges beyond the limit.", "budget", rows);
}

//! Moves packets between two devices through the simulator's model of a link, by the real clock.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use net_sim::{LinkConfig, Network, NetworkCounters};
use net_types::Instant;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::time::{ClockId, clock_gettime};
use tun_rs::SyncDevice;

/// Packets that are taken from a device before other devices are served.
const BATCH: usize = 32;
/// Time after which the loop looks whether it is to end.
const POLL_TIMEOUT: Duration = Duration::from_millis(50);

/// What happens to packets in one direction.
pub(crate) struct Impairment {
    pub(crate) bytes_per_s: u64,
    pub(crate) delay: Duration,
    pub(crate) loss_ppm: u32,
    pub(crate) reorder_ppm: u32,
    pub(crate) queue_bytes: u64,
}

/// What the link did, and what that cost.
pub(crate) struct Report {
    counters: NetworkCounters,
    bytes: [u64; 2],
    time: Duration,
    processor: Duration,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let c = &self.counters;
        let seconds = self.time.as_secs_f64().max(1e-9);
        let mbit = self.bytes.map(|bytes| bytes as f64 * 8e-6 / seconds);
        writeln!(f, "{:.1} Mbit/s there, {:.1} Mbit/s back in {seconds:.1} s", mbit[0], mbit[1])?;
        let sent = c.sent;
        let lost = c.lost;
        let full = c.queue_full;
        writeln!(f, "{sent} packets, {lost} lost by chance, {full} dropped by a full queue")?;
        let fraction = self.processor.as_secs_f64() / seconds * 100.0;
        write!(f, "{fraction:.1} % of a processor")
    }
}

fn clock(id: ClockId) -> Instant {
    let time = clock_gettime(id);
    Instant::from_nanos(time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
}

/// Carries packets both ways until `is_over`.
pub(crate) fn carry(
    devices: [&SyncDevice; 2],
    impairments: [Impairment; 2],
    seed: u64,
    is_over: &AtomicBool,
) -> io::Result<Report> {
    let addrs = [1, 2].map(|host| SocketAddr::from(([10, 77, 0, host], 0)));
    let mut network = Network::new(seed, LinkConfig::default());
    for (from, impairment) in impairments.into_iter().enumerate() {
        let config = LinkConfig {
            rate_bytes_per_s: (impairment.bytes_per_s > 0).then_some(impairment.bytes_per_s),
            queue_bytes: impairment.queue_bytes,
            loss_ppm: impairment.loss_ppm,
            reorder_ppm: impairment.reorder_ppm,
            ..LinkConfig::with_latency(impairment.delay)
        };
        network.set_link(addrs[from], addrs[1 - from], config);
        network.bind(addrs[from]);
    }
    let started = clock(ClockId::Monotonic);
    let mut bytes = [0; 2];
    let mut packet = vec![0; 65_536];
    while !is_over.load(Ordering::Relaxed) {
        let now = clock(ClockId::Monotonic);
        while let Some(delivery) = network.deliver(now) {
            let to = usize::from(delivery.to == addrs[1]);
            // A device that is full loses it, as a wire's end would.
            if devices[to].send(&delivery.bytes).is_ok() {
                bytes[1 - to] += delivery.bytes.len() as u64;
            }
        }
        let wait =
            network.next_delivery().map_or(POLL_TIMEOUT, |at| at.since(now).min(POLL_TIMEOUT));
        let wait = Timespec { tv_sec: 0, tv_nsec: wait.as_nanos() as _ };
        let mut ready = devices.map(|device| PollFd::new(device, PollFlags::IN));
        poll(&mut ready, Some(&wait))?;
        for from in [0, 1].into_iter().filter(|from| !ready[*from].revents().is_empty()) {
            for _ in 0..BATCH {
                let Ok(len) = devices[from].recv(&mut packet) else { break };
                let now = clock(ClockId::Monotonic);
                network.send(now, addrs[from], addrs[1 - from], &packet[..len]);
            }
        }
    }
    let time = clock(ClockId::Monotonic).since(started);
    let processor = clock(ClockId::ProcessCPUTime).since(Instant::ZERO);
    Ok(Report { counters: network.counters(), bytes, time, processor })
}

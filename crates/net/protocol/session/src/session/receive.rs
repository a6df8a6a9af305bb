//! Handles a received packet: decrypts it, passes stream data to the stream table, and applies the result.
//!
//! Invariants: a packet whose tag does not verify changes counters alone; an address that is not proved gets
//! less than [`AMPLIFICATION_FACTOR`] times the bytes that came from it.

use core::time::Duration;

use net_types::Instant;
use net_types::limits::{SESSION_TIMEOUT, TAG_BYTES};
use net_wire::limits::HEADER_BYTES;
use net_wire::{
    AckBlock, DecodeError, Flags, Header, Heartbeat, Kind, MtuProbe, Nack, PATH_CHALLENGE_BYTES,
    PathChallenge, Piece, Reader, SessionClose, StreamOpen, StreamReset, StreamWindow, Subprotocol,
};

use super::timers::RETURN_PROBE;
use super::{Path, Phase, Session};
use crate::congestion::AckedPackets;
use crate::control::Control;
use crate::limits::{AMPLIFICATION_FACTOR, COUNTER_JUMP_GIVE_UP, REASSEMBLY_TIMEOUT};
use crate::streams::{Replies, gone};
use crate::timer::Timer;
use crate::{CloseCause, Context, DropReason, Event};

// An address that is not proved gets a challenge and the answer to one for a packet from it, at most,
// and no packet is shorter than header and tag.
const _: () = assert!(
    2 * (HEADER_BYTES + PATH_CHALLENGE_BYTES + TAG_BYTES)
        < AMPLIFICATION_FACTOR * (HEADER_BYTES + TAG_BYTES)
);

impl Session {
    /// Takes a packet of this session, header and tag included; it is decrypted in place.
    pub fn handle_packet(
        &mut self,
        ctx: &mut Context<'_>,
        header: &Header,
        from: Path,
        packet: &mut [u8],
    ) {
        if self.phase == Phase::Closed {
            return ctx.counters.dropped(DropReason::UnknownSession);
        }
        if header.origin_low != self.peer_origin {
            return ctx.counters.dropped(DropReason::Origin);
        }
        let len = packet.len();
        let keep_previous = self.rtt.timeout() * 3;
        let plaintext = match self.opener.open(ctx.now, keep_previous, header, packet) {
            Ok(plaintext) => plaintext,
            Err(reason) => return self.on_unopened(ctx, reason),
        };
        ctx.counters.packets_in += 1;
        ctx.counters.bytes_in += len as u64;
        self.jump_since = None;
        self.timers.set(Timer::KeyDiscard, self.opener.previous_expires());
        self.note_received(ctx);
        if self.phase == Phase::Provisional {
            self.confirm(ctx);
        }
        self.note_path(ctx, header, from);
        let result = match header.kind {
            Kind::Data => self.on_data(ctx, header, plaintext),
            Kind::Heartbeat => self.on_heartbeat(ctx, plaintext),
            Kind::MtuProbe => self.on_mtu_probe(ctx, plaintext),
            Kind::PathChallenge => PathChallenge::decode(plaintext).map(|c| {
                let response = Control::PathResponse { to: from, bytes: c.0, packet_bytes: len };
                self.control.push(ctx.counters, response);
            }),
            Kind::PathResponse => {
                PathChallenge::decode(plaintext).map(|c| self.on_path_response(ctx, from, c))
            }
            Kind::SessionClose => SessionClose::decode(plaintext)
                .map(|c| self.finish_closing(ctx, CloseCause::Peer(c.reason))),
            Kind::HandshakeInit | Kind::HandshakeResponse | Kind::CookieReply => {
                Err(DecodeError::BadValue("kind"))
            }
        };
        if result.is_err() {
            ctx.counters.dropped(DropReason::Malformed);
        }
    }

    /// The peer proved that it holds the session's keys.
    fn confirm(&mut self, ctx: &mut Context<'_>) {
        self.phase = Phase::Established;
        self.timers.clear(Timer::Handshake);
        self.timers.set(Timer::Heartbeat, self.created + self.heartbeat_interval);
        self.mtu.start(&mut self.timers, ctx.now);
        ctx.events.push_back(Event::Confirmed);
    }

    fn on_unopened(&mut self, ctx: &mut Context<'_>, reason: DropReason) {
        ctx.counters.dropped(reason);
        if self.opener.has_too_many_forgeries() {
            return self.finish_closing(ctx, CloseCause::Exhausted);
        }
        if reason != DropReason::CounterJump {
            return;
        }
        // Nothing but jumps for a while: the peer is far ahead, only a new handshake helps.
        let since = *self.jump_since.get_or_insert(ctx.now);
        if ctx.now.since(since) >= COUNTER_JUMP_GIVE_UP {
            self.finish_closing(ctx, CloseCause::Exhausted);
        }
    }

    fn on_data(
        &mut self,
        ctx: &mut Context<'_>,
        header: &Header,
        plaintext: &[u8],
    ) -> Result<(), DecodeError> {
        let mut r = Reader::new(plaintext);
        if header.flags.contains(Flags::ACKS) {
            for window in AckBlock::decode(&mut r)? {
                self.on_window(ctx, &window);
            }
        }
        let open = if header.flags.contains(Flags::OPEN) {
            Some(StreamOpen::decode(&mut r)?)
        } else {
            None
        };
        let rest = r.rest();
        if !header.flags.contains(Flags::CONTROL) {
            self.note_used(ctx.now, header.subprotocol);
            let replies = self.streams.on_data(ctx, &self.rtt, header, open, rest);
            self.apply(ctx, replies);
            return Ok(());
        }
        match header.subprotocol {
            Subprotocol::STREAM_WINDOW if rest.is_empty() => {}
            Subprotocol::STREAM_NACK => self.on_nack(ctx, &Nack::decode(rest)?),
            Subprotocol::STREAM_RESET => self.on_reset(ctx, StreamReset::decode(rest)?),
            Subprotocol::STREAM_PIECE => {
                let piece = Piece::decode(rest)?;
                let replies = self.streams.on_piece(ctx, &self.rtt, header, open, &piece);
                self.apply(ctx, replies);
            }
            _ => ctx.counters.dropped(DropReason::UnknownSubprotocol),
        }
        Ok(())
    }

    /// Does what the stream table leaves to do after data came.
    fn apply(&mut self, ctx: &mut Context<'_>, replies: Replies) {
        if let Some(reset) = replies.refusal {
            self.control.push(ctx.counters, Control::Reset(reset));
        }
        self.acks.apply(&mut self.timers, ctx.now, replies.ack);
        if let Some(window) = replies.final_window {
            self.send_final_window(ctx.now, window);
        }
        if replies.is_incomplete {
            self.timers.set_if_clear(Timer::Reassembly, ctx.now + REASSEMBLY_TIMEOUT);
        }
    }

    fn on_reset(&mut self, ctx: &mut Context<'_>, reset: StreamReset) {
        self.streams.on_reset(ctx, reset);
        // Confirmed even if nothing is known of it: the peer repeats it otherwise.
        self.send_final_window(ctx.now, gone(reset.stream_id));
    }

    fn on_window(&mut self, ctx: &mut Context<'_>, window: &StreamWindow) {
        let Some(progress) = self.streams.on_window(ctx, window) else { return };
        let acked = progress.acked;
        self.rtt.progress();
        self.on_acked(ctx.now, &acked.landed, acked.sample);
        self.mtu.on_arrived(acked.largest_payload);
        if let Some(window) = progress.final_window {
            self.send_final_window(ctx.now, window);
        }
    }

    fn on_nack(&mut self, ctx: &mut Context<'_>, nack: &Nack) {
        self.on_window(ctx, &StreamWindow::ack(nack.stream_id, nack.next_expected));
        let report = self.streams.on_nack(ctx, self.rtt.settle(), nack);
        self.congestion.on_lost(report.lost.packets, report.lost.bytes);
        self.on_acked(ctx.now, &report.arrived.landed, report.arrived.sample);
        let lost = report.lost.largest_resent_payload;
        let arrived = report.arrived.largest_payload;
        self.mtu.on_arrived(arrived);
        if lost > arrived && self.mtu.on_lost(&mut self.timers, ctx.now, lost) {
            self.refit_queues();
        }
    }

    /// Packets arrived; the newest that was sent only once left at `sample`.
    fn on_acked(&mut self, now: Instant, landed: &AckedPackets, sample: Option<Instant>) {
        let rtt = sample.map(|sent_at| now.since(sent_at));
        if let Some(rtt) = rtt {
            self.rtt.sample(rtt);
        }
        self.congestion.on_acked(now, landed, rtt, self.streams.bytes_in_flight());
    }

    fn on_heartbeat(&mut self, ctx: &mut Context<'_>, plaintext: &[u8]) -> Result<(), DecodeError> {
        let beat = Heartbeat::decode(plaintext)?;
        let now = ctx.now;
        let now_us = now.as_nanos() / 1_000;
        let held = u64::from(beat.hold_us);
        // An echo of what this session never sent, or of a time longer ago than a session stays silent,
        // gives no sample.
        let is_ours = beat.echo_us > self.created.as_nanos() / 1_000;
        if let Some(rtt_us) = now_us.checked_sub(beat.echo_us).and_then(|t| t.checked_sub(held))
            && is_ours
            && Duration::from_micros(rtt_us) <= SESSION_TIMEOUT
        {
            self.rtt.sample_exact(now, Duration::from_micros(rtt_us));
        }
        self.last_heartbeat = Some((beat, now));
        if beat.sent_us < self.peer_status_us {
            // Overtaken by a newer one.
            return Ok(());
        }
        self.peer_status_us = beat.sent_us;
        self.on_promise(&beat);
        self.timers.set(Timer::Idle, now + self.timeout());
        self.on_peer_status(ctx, beat.status);
        Ok(())
    }

    fn on_mtu_probe(&mut self, ctx: &mut Context<'_>, plaintext: &[u8]) -> Result<(), DecodeError> {
        let probe = MtuProbe::decode(plaintext)?;
        if probe.is_answer && probe.id == RETURN_PROBE {
            // What waits for the path does not wait for the timer.
            self.rtt.progress();
            self.timers.set_no_later(Timer::Retransmit, ctx.now);
        } else if probe.is_answer {
            if self.mtu.on_answer(&mut self.timers, ctx.now, probe.id) {
                self.refit_queues();
            }
        } else {
            let probe = MtuProbe { is_answer: true, ..probe };
            self.control.push(ctx.counters, Control::MtuProbe { probe, packet_bytes: 0 });
        }
        Ok(())
    }
}

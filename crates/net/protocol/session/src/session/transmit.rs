//! Builds and encrypts a session's outgoing packets, one per call, most urgent first.
//!
//! Invariants: a provisional session sends nothing, and a closed one nothing but its close frame; a path that
//! is not proved gets challenges, their answers and the close frame, and the heartbeats of a side that dialled
//! it; only an MTU probe is larger than the path's packet size; windows are read when their packet is written,
//! so the newest packet supersedes all before it.

use core::time::Duration;

use net_types::limits::TAG_BYTES;
use net_types::{Instant, StreamId};
use net_wire::limits::{HEADER_BYTES, MAX_ACK_RECORDS};
use net_wire::{
    AckBlock, Class, Flags, Header, Heartbeat, Kind, OPEN_BLOCK_BYTES, PIECE_PREFIX_BYTES, Piece,
    STREAM_WINDOW_BYTES, SessionClose, Subprotocol,
};

use super::{Outgoing, Phase, Session};
use crate::control::Control;
use crate::timer::Timer;
use crate::{CloseCause, Context};

/// Time after which a packet that came too early for the pace is tried again, at least: one wake-up is for
/// several.
const PACING_STEP: Duration = Duration::from_millis(1);

impl Session {
    /// Appends the next packet to `out`, or returns `None` when there is nothing to send now.
    pub fn poll_packet(&mut self, ctx: &mut Context<'_>, out: &mut Vec<u8>) -> Option<Outgoing> {
        let sent = self.next_packet(ctx, out);
        if cfg!(debug_assertions) && sent.is_none() {
            self.check_invariants();
        }
        sent
    }

    fn next_packet(&mut self, ctx: &mut Context<'_>, out: &mut Vec<u8>) -> Option<Outgoing> {
        if self.phase == Phase::Provisional {
            return None;
        }
        if !self.path_state.is_proved {
            return self.next_to_unproved(ctx, out);
        }
        while let Some(control) = self.next_control(ctx) {
            if let Some(sent) = self.build_control(ctx, control, out) {
                return Some(sent);
            }
        }
        if self.phase == Phase::Closed {
            return None;
        }
        if let Some(sent) = self.build_data(ctx, out) {
            return Some(sent);
        }
        if self.acks.is_due() && self.owes_acks() {
            ctx.counters.ack_packets += 1;
            return self.build_control(ctx, Control::Acks, out);
        }
        if self.streams.take_credit_awaited() {
            self.timers.set_if_clear(Timer::Retransmit, ctx.now + self.rtt.timeout());
        }
        None
    }

    /// The next packet while the peer may be elsewhere.
    fn next_to_unproved(&mut self, ctx: &mut Context<'_>, out: &mut Vec<u8>) -> Option<Outgoing> {
        while let Some(control) = self.control.pop() {
            // What caused another frame comes again.
            let kind = control.kind();
            if matches!(kind, Kind::PathChallenge | Kind::PathResponse | Kind::SessionClose) {
                return self.build_control(ctx, control, out);
            }
        }
        // The dialling side has to be heard before it gets anything that it could answer.
        let is_heard = !self.is_initiator || self.phase == Phase::Closed;
        if is_heard || !core::mem::take(&mut self.is_heartbeat_due) {
            return None;
        }
        let beat = Control::Heartbeat(self.next_heartbeat(ctx.now));
        self.build_control(ctx, beat, out)
    }

    /// The next session message: what waits, then reports of gaps, a heartbeat, an MTU probe.
    fn next_control(&mut self, ctx: &Context<'_>) -> Option<Control> {
        if let Some(control) = self.control.pop() {
            return Some(control);
        }
        if self.phase == Phase::Closed {
            return None;
        }
        if let Some(reset) = self.streams.next_reset(ctx.now) {
            self.timers.set_if_clear(Timer::Retransmit, ctx.now + self.rtt.timeout());
            return Some(Control::Reset(reset));
        }
        if let Some((nack, is_reliable)) = self.streams.next_nack(ctx.now) {
            let check_at = ctx.now + self.rtt.reorder_delay(is_reliable);
            self.timers.set_no_later(Timer::GapCheck, check_at);
            return Some(Control::Nack(nack));
        }
        if core::mem::take(&mut self.is_heartbeat_due) {
            return Some(Control::Heartbeat(self.next_heartbeat(ctx.now)));
        }
        if !self.mtu.wants_probe() {
            return None;
        }
        let probe = self.mtu.poll_probe(&mut self.timers, ctx.now, self.rtt.timeout());
        probe.map(|(id, packet_bytes)| Control::probe(id, packet_bytes))
    }

    fn next_heartbeat(&mut self, now: Instant) -> Heartbeat {
        let us = |t: Instant| t.as_nanos() / 1_000;
        let (echo_us, hold_us) = match self.last_heartbeat.take() {
            Some((beat, at)) => (beat.sent_us, us(now).saturating_sub(us(at))),
            None => (0, 0),
        };
        let hold_us = u32::try_from(hold_us).unwrap_or(u32::MAX);
        let status = self.status() | self.plan_heartbeat(now);
        Heartbeat { sent_us: us(now), echo_us, hold_us, status }
    }

    /// Reserves the header; the plaintext follows.
    fn begin(out: &mut Vec<u8>) -> usize {
        let start = out.len();
        out.resize(start + HEADER_BYTES, 0);
        start
    }

    fn seal(
        &mut self,
        ctx: &mut Context<'_>,
        mut header: Header,
        out: &mut Vec<u8>,
        start: usize,
    ) -> Option<Outgoing> {
        if !self.sealer.seal(ctx.now, &mut header, out, start) {
            out.truncate(start);
            self.finish_closing(ctx, CloseCause::Exhausted);
            return None;
        }
        if self.phase != Phase::Closed {
            self.timers.set(Timer::Heartbeat, ctx.now + self.speaks_after());
        }
        let len = out.len() - start;
        ctx.counters.packets_out += 1;
        ctx.counters.bytes_out += len as u64;
        Some(Outgoing { to: self.path, len })
    }

    fn header(&self, kind: Kind) -> Header {
        let origin_low = self.own_origin;
        let subnet = self.own_subnet;
        Header { origin_low, subnet, ..Header::new(kind, self.id, 0) }
    }

    /// Builds the packet of a session message; `None` if there is nothing left to send.
    fn build_control(
        &mut self,
        ctx: &mut Context<'_>,
        control: Control,
        out: &mut Vec<u8>,
    ) -> Option<Outgoing> {
        let start = Self::begin(out);
        let mut header = self.header(control.kind());
        let mut to = self.path;
        if let Some(subprotocol) = control.subprotocol() {
            (header.flags, header.subprotocol) = (Flags::CONTROL, subprotocol);
        }
        match control {
            Control::Acks => {
                header.flags |= Flags::ACKS;
                header.class = Class::Realtime;
                self.collect_acks((self.payload_cap() - 1) / STREAM_WINDOW_BYTES);
                AckBlock::encode(&self.ack_scratch, out);
            }
            Control::Nack(nack) => nack.encode(out),
            Control::Reset(reset) => reset.encode(out),
            Control::WindowProbe(probe) => {
                header.flags = Flags::RELIABLE;
                (header.stream_id, header.sequence) = (probe.stream_id, probe.sequence);
                header.subprotocol = probe.subprotocol;
            }
            Control::Piece { stream_id, sequence, offset } => {
                let is_written = self.write_piece(&mut header, stream_id, sequence, offset, out);
                if !is_written {
                    out.truncate(start);
                    return None;
                }
            }
            Control::Heartbeat(beat) => out.extend_from_slice(&beat.encode()),
            Control::MtuProbe { probe, packet_bytes } => {
                probe.encode(out);
                out.resize(out.len().max(start + packet_bytes.saturating_sub(TAG_BYTES)), 0);
            }
            Control::PathChallenge { to: path, bytes, packet_bytes }
            | Control::PathResponse { to: path, bytes, packet_bytes } => {
                to = path;
                out.extend_from_slice(&bytes);
                out.resize(out.len().max(start + packet_bytes.saturating_sub(TAG_BYTES)), 0);
            }
            Control::Close(reason) => out.extend_from_slice(&SessionClose { reason }.encode()),
        }
        self.seal(ctx, header, out, start).map(|sent| Outgoing { to, ..sent })
    }

    /// Writes the part from `offset` on of a packet that is larger than the path takes; false if
    /// the packet is acknowledged.
    fn write_piece(
        &self,
        header: &mut Header,
        stream_id: StreamId,
        sequence: u64,
        offset: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        let packet = self.streams.packet_in_pieces(stream_id, sequence, header);
        let Some((body, open)) = packet else { return false };
        header.flags |= Flags::CONTROL;
        if let Some(open) = open {
            open.encode(out);
        }
        let total = body.payload_len();
        let end = total.min(offset + self.piece_bytes());
        let subprotocol = core::mem::replace(&mut header.subprotocol, Subprotocol::STREAM_PIECE);
        let piece = Piece { subprotocol, total: total as u16, offset: offset as u16, bytes: &[] };
        piece.encode_prefix(out);
        body.write_range(offset..end, out);
        true
    }

    /// Payload bytes in one piece of a packet.
    fn piece_bytes(&self) -> usize {
        self.payload_cap() - OPEN_BLOCK_BYTES - PIECE_PREFIX_BYTES
    }

    fn build_data(&mut self, ctx: &mut Context<'_>, out: &mut Vec<u8>) -> Option<Outgoing> {
        let mut header = self.header(Kind::Data);
        let in_flight = self.streams.bytes_in_flight();
        let size = self.mtu.packet_bytes();
        let stamp = self.congestion.stamp(ctx.now, in_flight);
        let next_send = self.congestion.next_send(size);
        let has_window = in_flight < self.congestion.window(size);
        let is_open = has_window && next_send <= ctx.now;
        let packet = self.streams.next_packet(ctx, is_open, stamp, &mut header);
        if packet.is_none() && is_open {
            self.congestion.on_idle(in_flight);
        } else if packet.is_none() && has_window && self.streams.has_line() {
            self.timers.set(Timer::Pacing, next_send.max(ctx.now + PACING_STEP));
        }
        let packet = packet?;
        self.note_used(ctx.now, header.subprotocol);
        self.await_answer(ctx.now);
        self.congestion.on_sent(ctx.now, HEADER_BYTES + packet.body_len + TAG_BYTES, size);
        self.timers.set_if_clear(Timer::Retransmit, ctx.now + self.rtt.timeout());
        let open_len = if packet.open.is_some() { OPEN_BLOCK_BYTES } else { 0 };
        let cap = self.payload_cap();
        if packet.body_len + open_len > cap {
            // Built for a larger path: it leaves in pieces, the first of them now.
            let stream_id = header.stream_id;
            let sequence = packet.sequence;
            for offset in (0..packet.body_len).step_by(self.piece_bytes()) {
                let piece = Control::Piece { stream_id, sequence, offset };
                self.control.push(ctx.counters, piece);
            }
            let first = self.control.pop()?;
            return self.build_control(ctx, first, out);
        }
        let start = Self::begin(out);
        let space = (cap - packet.body_len - open_len).saturating_sub(1) / STREAM_WINDOW_BYTES;
        if self.collect_acks(space) {
            header.flags |= Flags::ACKS;
            AckBlock::encode(&self.ack_scratch, out);
        }
        if let Some(open) = packet.open {
            open.encode(out);
        }
        self.streams.body(&packet)?.write_range(0..packet.body_len, out);
        self.seal(ctx, header, out, start)
    }

    /// Fills the scratch with at most `space` windows; false when there are none.
    fn collect_acks(&mut self, space: usize) -> bool {
        let space = space.min(MAX_ACK_RECORDS);
        self.ack_scratch.clear();
        self.control.take_final_windows(space, &mut self.ack_scratch);
        self.streams.take_windows(space - self.ack_scratch.len(), &mut self.ack_scratch);
        if !self.owes_acks() {
            self.acks.settle(&mut self.timers);
        }
        !self.ack_scratch.is_empty()
    }

    fn owes_acks(&self) -> bool {
        self.streams.owes_windows() || self.control.has_final_windows()
    }
}

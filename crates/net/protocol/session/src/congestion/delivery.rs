//! Estimates the delivery rate of a path (draft-ietf-ccwg-bbr, 4.1).
//!
//! Each sent packet records in a [`Stamp`] how many bytes had been delivered. When the packet is acknowledged,
//! the bytes delivered since then, divided by the elapsed time, give one sample.
//!
//! Invariants:
//! - The delivered count continues across a path change, but packets of the old path give no samples.
//! - A sample exceeds neither the send rate nor the acknowledgement rate of its packets.
//! - A sample spans at least one round trip.

use core::time::Duration;

use net_types::Instant;

/// The delivery state at the time when a packet was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) sent_at: Instant,
    /// Bytes that were delivered by then, and when the last of them were.
    delivered: u64,
    delivered_at: Instant,
    /// When the packet left that was the newest of those delivered.
    first_sent_at: Instant,
    /// Whether the application had too little to fill the path.
    is_app_limited: bool,
}

/// Packets that left the flight because they arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AckedPackets {
    pub(crate) packets: u32,
    pub(crate) bytes: usize,
    /// The stamp of the one that was sent last.
    pub(crate) newest: Stamp,
}

impl AckedPackets {
    pub(crate) fn add(&mut self, bytes: usize, stamp: Stamp) {
        self.packets += 1;
        self.bytes += bytes;
        if stamp.sent_at >= self.newest.sent_at {
            self.newest = stamp;
        }
    }
}

/// A sample of the rate at which the path delivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    pub(crate) bytes_per_s: u64,
    /// Whether the application had too little to fill the path: it may deliver more.
    pub(crate) is_app_limited: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Delivery {
    delivered: u64,
    delivered_at: Instant,
    first_sent_at: Instant,
    /// Samples tell of the application until this much is delivered.
    app_limited_until: u64,
    /// A round trip ends with a packet that left after this much was delivered.
    round_ends: u64,
    /// When the present path came into use.
    began: Instant,
}

impl Delivery {
    /// Packets take another path from now on.
    pub(crate) fn restart(&mut self, now: Instant) {
        (self.began, self.app_limited_until, self.round_ends) = (now, 0, self.delivered);
    }

    /// Whether a packet left on the present path.
    pub(crate) fn is_present(&self, stamp: &Stamp) -> bool {
        stamp.sent_at >= self.began
    }

    /// A packet leaves after `in_flight` bytes.
    pub(crate) fn stamp(&mut self, now: Instant, in_flight: usize) -> Stamp {
        if in_flight == 0 {
            (self.first_sent_at, self.delivered_at) = (now, now);
        }
        Stamp {
            sent_at: now,
            delivered: self.delivered,
            delivered_at: self.delivered_at,
            first_sent_at: self.first_sent_at,
            is_app_limited: self.delivered < self.app_limited_until,
        }
    }

    /// The path would take more than the `in_flight` bytes, and there is nothing to send.
    pub(crate) fn on_idle(&mut self, in_flight: usize) {
        self.app_limited_until = self.delivered + in_flight.max(1) as u64;
    }

    /// Packets arrived. Returns a sample, unless they left less than `least_rtt` after what they are compared
    /// with, and whether a round trip has ended.
    pub(crate) fn on_acked(
        &mut self,
        now: Instant,
        landed: &AckedPackets,
        least_rtt: Duration,
    ) -> (Option<Rate>, bool) {
        let newest = landed.newest;
        self.delivered += landed.bytes as u64;
        self.delivered_at = now;
        self.first_sent_at = self.first_sent_at.max(newest.sent_at);
        if !self.is_present(&newest) {
            return (None, false);
        }
        let is_round = newest.delivered >= self.round_ends;
        if is_round {
            self.round_ends = self.delivered;
        }
        let sending = newest.sent_at.since(newest.first_sent_at);
        let interval = sending.max(now.since(newest.delivered_at));
        if interval < least_rtt || interval.is_zero() {
            return (None, is_round);
        }
        let bytes = u128::from(self.delivered - newest.delivered);
        let bytes_per_s = (bytes * 1_000_000_000 / interval.as_nanos()) as u64;
        (Some(Rate { bytes_per_s, is_app_limited: newest.is_app_limited }), is_round)
    }
}

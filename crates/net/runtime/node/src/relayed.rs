//! Forwards the relayed packets of one receive call directly from the receive buffer.
//!
//! Invariants:
//! - Nothing is copied or queued.
//! - Packets that arrived in one batch leave in one batch.

use std::net::SocketAddr;

use net_mesh_core::Transmit;

/// The packets of one receive call that go on to other nodes.
#[derive(Default)]
pub(crate) struct RelayedPackets(Vec<(Transmit, usize)>);

impl RelayedPackets {
    /// Adds a packet of `len` bytes that lies `at` so many bytes into the receive memory.
    pub(crate) fn push(&mut self, to: SocketAddr, at: usize, len: usize, max_segments: usize) {
        if let Some((train, start)) = self.0.last_mut() {
            let is_next = train.to == to && *start + train.len == at;
            let is_full = train.len.is_multiple_of(train.segment_bytes)
                && train.len / train.segment_bytes < max_segments;
            if is_next && is_full && len <= train.segment_bytes {
                train.len += len;
                return;
            }
        }
        self.0.push((Transmit { to, len, segment_bytes: len }, at));
    }

    /// The trains and where they begin.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = (Transmit, usize)> {
        self.0.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_that_lie_one_behind_the_other_leave_together() {
        let [one, other] = [1, 2].map(|port| SocketAddr::from(([10, 0, 0, 1], port)));
        let mut packets = RelayedPackets::default();
        let lies = [
            (one, 0, 100),
            (one, 100, 100),
            // The last of a train may be shorter.
            (one, 200, 60),
            (one, 260, 60),
            (other, 320, 60),
            (one, 400, 60),
            (one, 460, 60),
            (one, 520, 60),
            (one, 580, 60),
        ];
        lies.into_iter().for_each(|(to, at, len)| packets.push(to, at, len, 3));
        let trains: Vec<_> = packets.drain().map(|(t, at)| (t.to, at, t.len)).collect();
        let expected =
            [(one, 0, 260), (one, 260, 60), (other, 320, 60), (one, 400, 180), (one, 580, 60)];
        assert_eq!(trains, expected);
    }
}

//! Proof that a subscriber got every event of a causal channel, from the right publisher.
//!
//! Invariant: a history is unbroken only if the publisher signed every frame, and every frame names the hash of
//! the frame before it and continues its sequence.

use std::collections::BTreeMap;

use net_types::EntityId;

use crate::{ChannelName, Frame, Source};

/// What came of one channel of one publisher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// Who published it.
    pub publisher: EntityId,
    /// The channel.
    pub channel: ChannelName,
    /// The sequence of the first event.
    pub first: u64,
    /// The sequence after the last event.
    pub end: u64,
    /// Whether the publisher's signatures prove that nothing between the two is missing or changed. False for a
    /// channel that is not causal, and for a member of a group, which gets parts.
    pub is_unbroken: bool,
}

/// The histories of a subscription.
#[derive(Default)]
pub(crate) struct Histories(BTreeMap<(EntityId, ChannelName), (History, [u8; 32])>);

impl Histories {
    /// Adds a frame that came; one without a signature counts as a gap.
    pub(crate) fn add(&mut self, source: &Source, frame: &Frame) {
        if !frame.is_signed() && self.0.is_empty() {
            return;
        }
        let proved = frame.prove(&source.publisher, source.channel.hash());
        let hash = proved.map_or([0; 32], |(hash, _)| hash);
        let key = (source.publisher, source.channel.clone());
        let (history, newest) = self.0.entry(key).or_insert_with(|| {
            let publisher = source.publisher;
            let channel = source.channel.clone();
            let first = frame.first;
            let end = frame.first;
            let previous = proved.map_or([0; 32], |(_, previous)| previous);
            (History { publisher, channel, first, end, is_unbroken: true }, previous)
        });
        let continues = proved.is_some_and(|(_, previous)| previous == *newest);
        history.is_unbroken &= continues && history.end == frame.first;
        history.end = frame.end();
        *newest = hash;
    }

    pub(crate) fn all(&self) -> Vec<History> {
        self.0.values().map(|(history, _)| history.clone()).collect()
    }
}

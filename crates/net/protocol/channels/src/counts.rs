//! Counters of a node's channels, for metrics.

/// Counters of channels, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChannelCounts {
    /// Events that this node published.
    pub published: u64,
    /// Events that came for this node's subscriptions.
    pub received: u64,
    /// Events that a subscriber of this node's was too slow for, each as often as subscribers lost it.
    pub slow_consumer: u64,
    /// Times that a subscriber was next and had no credit, or had not read what is its own in a group.
    pub blocked: u64,
    /// Events whose lifetime ended before they were sent, counted likewise, or before they were read.
    pub expired: u64,
    /// Events that another member of a group got, since the first one left before it had read them.
    pub group_redelivered: u64,
    /// Events that this node's subscriptions were told to be lost, or noticed so.
    pub lost: u64,
    /// Permissions that were granted.
    pub granted: u64,
    /// Permissions that were refused.
    pub denied: u64,
    /// Subscriptions and publishers whose permission ended by time or by a raised generation.
    pub revoked: u64,
    /// Those among them whose issuer raised its generation.
    pub dropped_by_generation: u64,
}

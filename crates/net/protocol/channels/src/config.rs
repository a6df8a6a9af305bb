//! Channel settings, subscription options and their errors.
//!
//! Invariant: a channel that requires tokens but names no roots admits no one.

use core::time::Duration;

use net_crypto::TokenChain;
use net_mesh_core::{Class, NoRight, StreamMode};
use net_types::limits::MAX_CHANNEL_EVENT_BYTES;
use net_types::{EntityId, Visibility};
use thiserror::Error;

use crate::limits::{
    MAX_CHANNELS_PER_NODE, MAX_GROUP_NAME_BYTES, MAX_SUBSCRIBERS_PER_CHANNEL, SUBSCRIBE_WAIT,
};
use crate::{ChannelName, NameError, Reason};

/// Who may take part in a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Whether a chain of tokens is needed. Without it, every node of the mesh may take part.
    pub require_token: bool,
    /// The entities whose tokens begin a chain.
    pub token_roots: Vec<EntityId>,
}

impl Access {
    /// Access for those with a chain of tokens that begins at one of `roots`.
    pub fn by_token(roots: impl IntoIterator<Item = EntityId>) -> Self {
        Self { require_token: true, token_roots: roots.into_iter().collect() }
    }
}

/// A channel, as its publisher sets it up.
#[derive(Clone, Debug)]
pub struct ChannelConfig {
    /// Its name.
    pub name: ChannelName,
    /// Whether events arrive in order, all of them in any order, or as the network brings them.
    pub delivery: StreamMode,
    /// How urgent its packets are.
    pub class: Class,
    /// How far it is heard: in the node's subnet alone, unless this says more.
    pub visibility: Visibility,
    /// Who may subscribe. Without it, the access of the longest prefix that has one counts, and else every node
    /// of the mesh may.
    pub access: Option<Access>,
    /// Subscribers at the same time.
    pub max_subscribers: usize,
    /// Time after which an event is of no use: it is dropped wherever it waits, and told as lost.
    pub lifetime: Option<Duration>,
    /// Whether each frame is signed and names the one before it, so that subscribers can prove what they got.
    /// Costs about 30 us for each frame at both ends.
    pub is_causal: bool,
    /// The tokens by which this node may publish, for subscribers that ask for them.
    pub chain: Option<TokenChain>,
    /// A subscriber that joins within this time after the channel opens begins with its first event. So the
    /// publisher need not wait until subscribers have heard of the channel. At most 30 seconds count.
    pub join_window: Duration,
}

impl ChannelConfig {
    /// A channel for every node of the mesh, reliable and in order.
    pub fn new(name: &str) -> Result<Self, NameError> {
        Ok(Self {
            name: ChannelName::new(name)?,
            delivery: StreamMode::ORDERED,
            class: Class::Foreground,
            visibility: Visibility::default(),
            access: None,
            max_subscribers: MAX_SUBSCRIBERS_PER_CHANNEL,
            lifetime: None,
            is_causal: false,
            chain: None,
            join_window: Duration::ZERO,
        })
    }

    /// How events go to a subscriber. What a member of a group has not read is known as a number of bytes, and
    /// so by the order alone.
    pub(crate) fn delivery_to(&self, group: &str) -> StreamMode {
        let is_shared = !group.is_empty() && self.delivery.is_reliable;
        if is_shared { StreamMode::ORDERED } else { self.delivery }
    }
}

/// How a subscriber takes part.
#[derive(Clone, Debug)]
pub struct SubscribeOptions {
    /// A queue group: each event goes to one of its members. Empty for none.
    pub group: String,
    /// The tokens by which this node may subscribe.
    pub chain: Option<TokenChain>,
    /// The entities that allow others to publish. If there are any, events are taken only from publishers with
    /// a chain of tokens that begins at one of them.
    pub publisher_roots: Vec<EntityId>,
    /// Time to wait for the first publisher before the subscription is handed out without one. What is
    /// published before a publisher has accepted does not come.
    pub wait: Duration,
    /// Whether to leave out the events that this node publishes itself.
    pub skips_own: bool,
}

impl Default for SubscribeOptions {
    fn default() -> Self {
        let group = String::new();
        let chain = None;
        let publisher_roots = Vec::new();
        Self { group, chain, publisher_roots, wait: SUBSCRIBE_WAIT, skips_own: false }
    }
}

/// Why a channel was not set up.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RegisterError {
    /// The node may not do this.
    #[error(transparent)]
    NoRight(#[from] NoRight),
    /// This node publishes it already.
    #[error("channel {0} already has a publisher on this node")]
    Taken(ChannelName),
    /// The node has as many channels as it may.
    #[error("too many channels: a node publishes at most {MAX_CHANNELS_PER_NODE}")]
    TooMany,
}

/// Why an event was not published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The event is too long. Nothing of it was published.
    #[error("event too large: it has {len} bytes, the limit is {MAX_CHANNEL_EVENT_BYTES}")]
    TooLarge {
        /// Its bytes.
        len: usize,
    },
    /// The channel is closed, or the node shuts down.
    #[error("the channel is closed")]
    Closed,
}

/// Why there is no subscription.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SubscribeError {
    /// The node may not do this.
    #[error(transparent)]
    NoRight(#[from] NoRight),
    /// The channel name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The group's name is too long.
    #[error("group name too long: use at most {MAX_GROUP_NAME_BYTES} bytes")]
    Group,
    /// The node has as many subscriptions as it may.
    #[error("too many subscriptions: a node has at most {MAX_CHANNELS_PER_NODE}")]
    TooMany,
    /// Every publisher that is known refuses.
    #[error("the publisher rejects the subscription: {0}")]
    Refused(Reason),
    /// The node shuts down.
    #[error("the node is shutting down")]
    Closed,
}

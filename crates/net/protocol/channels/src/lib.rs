//! Publish and subscribe between nodes, without I/O: a protocol of the mesh.
//!
//! [`Channels`] handles both publishers and subscribers. A publisher announces the hashes of its channel names.
//! A subscriber subscribes at every node that announces its channel. Subscribers on the publisher's own node
//! take the same path, with a local queue instead of a session.
//!
//! Each side sends its subscriptions and announcements on one stream ([`Membership`]). Each accepted
//! subscription gets an event stream of its own, with the delivery mode of the channel and a new stream id. All
//! events that are published in one turn of the driver form one [`Frame`], which is encoded once for all
//! subscribers.
//!
//! A channel keeps its newest frames in one queue. Each subscriber, and each queue group, has a position in it.
//! A slow subscriber does not delay the others; if its next frame drops out of the queue, the events are lost
//! for it, and it is told how many. The queue also keeps sent frames for a while, so that an offline subscriber
//! continues where it stopped.
//!
//! Invariants: every event of a reliable channel is delivered once or reported as lost once. One function
//! checks every subscription. A subscription without a valid permission gets no events.

mod announcement;
mod channel;
mod config;
mod counts;
mod early_streams;
mod feed;
mod frame;
mod guard;
mod history;
pub mod limits;
mod links;
mod message;
mod missed;
mod name;
mod protocol;
mod publishing;
mod queue;
mod roster;
mod seen;
mod served;
mod subscribing;
mod unpacked;
mod unread;
mod work;

pub use announcement::Announcement;
pub use channel::Published;
pub use config::{
    Access, ChannelConfig, PublishError, RegisterError, SubscribeError, SubscribeOptions,
};
pub use counts::ChannelCounts;
pub use feed::{Batch, Credit, Delivery, Reader, Source};
pub use frame::{Events, Frame, Packet};
pub use history::History;
pub use message::{Mark, Membership, Reason};
pub use name::{ChannelName, NameError, Pattern};
pub use protocol::Channels;
pub use subscribing::{SubscriptionId, SubscriptionStatus};
pub use unpacked::{Item, Unpacked};

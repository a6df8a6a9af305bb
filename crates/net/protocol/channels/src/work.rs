//! The context that the publishing and subscribing code borrows while it handles an input.

use net_mesh_core::Cx;

use crate::ChannelCounts;
use crate::guard::Guard;
use crate::links::{Links, StreamKey};

/// What a turn of the publishing side works with.
pub(crate) struct Work<'a, 'c> {
    pub(crate) cx: &'a mut Cx<'c>,
    pub(crate) links: &'a mut Links,
    pub(crate) guard: &'a mut Guard,
    pub(crate) counts: &'a mut ChannelCounts,
    /// Streams that ended in this turn.
    pub(crate) ended: &'a mut Vec<StreamKey>,
}

/// What the subscribing side works with.
pub(crate) struct Reach<'a, 'c> {
    pub(crate) cx: &'a mut Cx<'c>,
    pub(crate) links: &'a mut Links,
    pub(crate) guard: &'a mut Guard,
    pub(crate) counts: &'a mut ChannelCounts,
}

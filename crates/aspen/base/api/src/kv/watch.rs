//! The messages of a watch stream: one call that carries all watches of a client at a member.
//!
//! The client sends [`WatchCommand`]s, and the member pushes [`WatchPage`]s. A watch is the pages of a
//! [`ReadChanges`](super::ReadChanges), each of which continues after the page before it.
//!
//! A watch starts with [`WATCH_WINDOW_BYTES`](crate::limits::WATCH_WINDOW_BYTES) of credit, and each page takes
//! its [cost](WatchPage::cost). The member pushes pages only while a watch has credit left.

use bytes::Bytes;
use net_types::limits::MAX_UNARY_BODY_BYTES;

use crate::limits::{MAX_WATCH_REQUEST_BYTES, MAX_WATCHES_PER_CLIENT, WATCH_PAGE_OVERHEAD_BYTES};
use crate::{choice, record};

choice! {
    /// A message of the client.
    pub enum WatchCommand {
        /// Starts a watch.
        Open {
            /// Its number; larger than that of each earlier watch of the stream.
            id: u64,
            /// The [frame](crate::RequestFrame) of the request for its first page, with the token.
            request: Bytes [MAX_WATCH_REQUEST_BYTES],
        } = 1,
        /// Returns the credit of pages that the watcher has read.
        Credit {
            /// The watch.
            id: u64,
            /// The cost of these pages.
            bytes: u32,
        } = 2,
        /// Ends a watch.
        Close {
            /// The watch.
            id: u64,
        } = 3,
    }
}

record! {
    /// A message of the member: the next page of some watches.
    pub struct WatchPage {
        /// The watches.
        pub ids: Vec<u64> [MAX_WATCHES_PER_CLIENT],
        /// A [`Response`](crate::Response) with a [`ChangesResult`](super::ChangesResult). An error ends the
        /// watches.
        pub response: Bytes [MAX_UNARY_BODY_BYTES],
    }
}

impl WatchPage {
    /// The credit that the page takes from each of its watches.
    pub fn cost(&self) -> u32 {
        (self.response.len() as u32).saturating_add(WATCH_PAGE_OVERHEAD_BYTES)
    }
}

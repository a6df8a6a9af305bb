//! What a cluster reports about its sources and followers. Dates are Unix milliseconds.

use aspen_api::{Prefix, Revision, numbers, record};
use net_types::EntityId;

use crate::Item;
use crate::limits::{
    MAX_ANNOUNCED, MAX_ITEM_BYTES, MAX_ITEMS, MAX_LINE_BYTES, MAX_LISTED_CONFLICTS, MAX_NAME_BYTES,
    MAX_PEERS,
};

numbers! {
    /// How far a cluster has followed a source. Of several states, the one with the highest number is shown.
    pub enum SourceState {
        /// It has everything, and waits for changes.
        Current = 1 as "current",
        /// It applies changes.
        CatchingUp = 2 as "catching up",
        /// It compares and copies all keys.
        Copying = 3 as "copying",
        /// It has had no answer yet.
        Connecting = 4 as "connecting",
        /// The last attempt has failed. It tries again.
        Failing = 5 as "failing",
        /// The source has ended the share.
        Ended = 6 as "ended",
        /// An operator has paused it, or has not released the restored cluster.
        Paused = 7 as "paused",
        /// It removes its records of the source.
        Leaving = 8 as "leaving",
    }
}

record! {
    /// The name of a system or a plugin.
    pub struct Offer {
        /// The name.
        pub name: String [MAX_ITEM_BYTES],
    }

    /// What a cluster tells its sources and followers about itself.
    #[derive(Default)]
    pub struct Announcement {
        /// Its systems.
        pub systems: Vec<Offer> [MAX_ANNOUNCED],
        /// Its plugins.
        pub plugins: Vec<Offer> [MAX_ANNOUNCED],
    }

    /// A cluster that this one follows.
    pub struct SourceStatus {
        /// Its name here.
        pub name: String [MAX_NAME_BYTES],
        /// Its key.
        pub key: EntityId,
        /// The things that this cluster follows.
        pub items: Vec<Item> [MAX_ITEMS],
        /// The text before each of its keys here.
        pub under: Prefix,
        /// The lower number wins a key.
        pub priority: u32,
        /// Whether it gets calls of plugins that this cluster lacks.
        pub forwards: bool,
        /// How far it is followed.
        pub state: SourceState,
        /// Why it fails.
        pub error: Option<String> [MAX_LINE_BYTES],
        /// Time since this cluster last had everything; absent if it never had.
        pub lag_ms: Option<u64>,
        /// The date of its last answer.
        pub contact_ms: u64,
        /// Its revision that the keys here show.
        pub revision: Revision,
        /// The keys that it shares.
        pub keys: u64,
        /// Keys, refs and documents that differ here.
        pub conflicts: u64,
        /// Changes of keys that could not be copied since the last full comparison.
        pub skipped: u64,
        /// Transactions that were too large to be applied in one step.
        pub split: u64,
        /// Its last announcement.
        pub announcement: Announcement,
    }

    /// A cluster that this one shares with.
    pub struct ShareStatus {
        /// Its name here.
        pub name: String [MAX_NAME_BYTES],
        /// Its key, once it has used the invitation.
        pub key: Option<EntityId>,
        /// The things that it may follow.
        pub items: Vec<Item> [MAX_ITEMS],
        /// Whether the invitation has ended unused.
        pub is_expired: bool,
        /// The date of its last request, to a minute.
        pub contact_ms: Option<u64>,
        /// Its last announcement.
        pub announcement: Announcement,
    }

    /// The answer to [`GetFederation`](crate::GetFederation).
    pub struct FederationStatus {
        /// This cluster's name.
        pub name: String [MAX_NAME_BYTES],
        /// Its key.
        pub key: EntityId,
        /// Its announcement.
        pub announcement: Announcement,
        /// The date now.
        pub now_ms: u64,
        /// The clusters that it follows.
        pub sources: Vec<SourceStatus> [MAX_PEERS],
        /// The clusters that it shares with.
        pub shares: Vec<ShareStatus> [MAX_PEERS],
    }

    /// Something of a source that was not applied.
    pub struct Conflict {
        /// The source.
        pub source: String [MAX_NAME_BYTES],
        /// The thing, such as `key config/a`.
        pub what: String [MAX_LINE_BYTES],
        /// The reason.
        pub why: String [MAX_LINE_BYTES],
    }

    /// The answer to [`ListConflicts`](crate::ListConflicts).
    pub struct ConflictList {
        /// The first conflicts.
        pub conflicts: Vec<Conflict> [MAX_LISTED_CONFLICTS],
        /// Whether there are more.
        pub is_truncated: bool,
    }

    /// The answer to [`GetKeyOrigin`](crate::GetKeyOrigin).
    pub struct KeyOrigin {
        /// The cluster that wrote the value; absent for this cluster.
        pub source: Option<String> [MAX_NAME_BYTES],
    }
}

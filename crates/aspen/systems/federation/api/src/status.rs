//! What a cluster reports about its sources and followers. Dates are Unix milliseconds.

use aspen_api::{Prefix, Revision, numbers, record};
use net_types::EntityId;

use crate::Item;
use crate::limits::{
    MAX_ANNOUNCED, MAX_CONFLICT_TEXT_BYTES, MAX_ITEM_BYTES, MAX_ITEMS, MAX_LINE_BYTES,
    MAX_LISTED_CONFLICTS, MAX_NAME_BYTES, MAX_PEERS,
};

numbers! {
    /// How far a cluster has followed a source. Of several states, the one with the highest number is shown.
    pub enum SourceState {
        /// It has everything, and waits for changes.
        Current = 1 as "current",
        /// It has all that it can copy, but has left something out.
        Incomplete = 2 as "incomplete",
        /// It applies changes.
        CatchingUp = 3 as "catching up",
        /// It compares and copies all keys, or lists all repositories or documents.
        Copying = 4 as "copying",
        /// It has had no answer yet.
        Connecting = 5 as "connecting",
        /// The last attempt has failed. It tries again.
        Failing = 6 as "failing",
        /// The source has gone back in time, and an operator must accept the loss of newer data.
        Stopped = 7 as "stopped",
        /// The source has ended the share.
        Ended = 8 as "ended",
        /// An operator has paused it, or has not released the restored cluster.
        Paused = 9 as "paused",
        /// It removes its records of the source.
        Leaving = 10 as "leaving",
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

    /// How far a follower is behind its source. An absent number is unknown.
    #[derive(Copy)]
    pub struct Standing {
        /// What the follower does.
        pub state: SourceState,
        /// The source's newest revision, less the last one of which everything has arrived.
        pub lag_revisions: Option<u64>,
        /// Bytes that have yet to arrive. An item whose transfer has not begun counts with an estimate.
        pub lag_bytes: Option<u64>,
        /// The age of the oldest change that may be missing.
        pub lag_ms: Option<u64>,
        /// Keys that differ at the follower, and items that it has left out.
        pub conflicts: u64,
    }

    /// A cluster that this one follows.
    pub struct SourceStatus {
        /// Its name here.
        pub name: String [MAX_NAME_BYTES],
        /// Its key.
        pub key: EntityId,
        /// The things that this cluster follows.
        pub items: Vec<Item> [MAX_ITEMS],
        /// The text before the names of its keys, repositories and documents here.
        pub under: Prefix,
        /// The lower number wins a key.
        pub priority: u32,
        /// Whether it gets calls of plugins that this cluster lacks.
        pub forwards: bool,
        /// How far it is followed.
        pub standing: Standing,
        /// Why it fails.
        pub error: Option<String> [MAX_LINE_BYTES],
        /// The date of its last answer.
        pub contact_ms: u64,
        /// Its revision that the keys here show.
        pub revision: Revision,
        /// The keys that it shares.
        pub keys: u64,
        /// Changes of keys that could not be copied since the last full comparison.
        pub skipped: u64,
        /// Transactions that were too large to be applied in one step.
        pub split: u64,
        /// The prefixes under which it holds keys of a third cluster, which it does not pass on.
        pub withheld: Vec<Item> [MAX_ITEMS],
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
        /// The date of its last report.
        pub contact_ms: Option<u64>,
        /// That report, with the changes since; absent if the follower has been silent since.
        pub standing: Option<Standing>,
        /// The prefixes under which this cluster holds keys of a third cluster, which it does not pass on.
        pub withheld: Vec<Item> [MAX_ITEMS],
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
        pub what: String [MAX_CONFLICT_TEXT_BYTES],
        /// The reason.
        pub why: String [MAX_CONFLICT_TEXT_BYTES],
    }

    /// The answer to [`ListConflicts`](crate::ListConflicts).
    #[derive(Default)]
    pub struct ConflictList {
        /// The first conflicts.
        pub conflicts: Vec<Conflict> [MAX_LISTED_CONFLICTS],
        /// Whether there are more.
        pub is_truncated: bool,
    }

    /// The answer to [`PreviewFollow`](crate::PreviewFollow).
    pub struct FollowPreview {
        /// The source's name here.
        pub name: String [MAX_NAME_BYTES],
        /// What it may write, with the names here.
        pub items: Vec<Item> [MAX_ITEMS],
        /// Repositories and documents that would be left out.
        pub left_out: ConflictList,
        /// What this cluster would lose, because the source has gone back in time.
        pub losses: ConflictList,
    }

    /// The answer to [`PromoteMirrors`](crate::PromoteMirrors).
    pub struct Promoted {
        /// The number of repositories that are writable now.
        pub count: u64,
    }

    /// The answer to [`GetKeyOrigin`](crate::GetKeyOrigin).
    pub struct KeyOrigin {
        /// The cluster that wrote the value; absent for this cluster.
        pub source: Option<String> [MAX_NAME_BYTES],
    }
}

impl ConflictList {
    /// Adds a conflict, unless the list is full.
    pub fn add(&mut self, source: &str, what: &str, why: &str) {
        // The texts may come from another cluster, and must not steer a terminal.
        let line = |text: &str| {
            text[..text.floor_char_boundary(MAX_CONFLICT_TEXT_BYTES)].replace(char::is_control, " ")
        };
        if self.conflicts.len() < MAX_LISTED_CONFLICTS {
            self.conflicts.push(Conflict {
                source: source.to_owned(),
                what: line(what),
                why: line(why),
            });
        } else {
            self.is_truncated = true;
        }
    }
}

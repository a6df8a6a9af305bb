//! The changes of the members, for the audit.
//!
//! They are rows, and no events of the audit's log: the store is the only thing that is sure to work whenever
//! the members change.

use aspen_api::record;
use aspen_table::{Column, Hex, Table};

record! {
    /// A change that a leader has begun.
    pub struct MemberChange {
        /// When, Unix milliseconds.
        pub at_ms: u64,
        /// The holder of the caller's token; empty without one.
        pub by: String [1_024],
        /// What, such as `remove db-2`.
        pub what: String [4_096],
    }
}

/// By the revision that the leader had applied, and a random number.
pub const MEMBER_CHANGES: Table<(Hex, Hex), MemberChange> =
    Table::<(Hex, Hex), MemberChange>::new("member_changes", "_sys:member-change/{}/{}").columns(
        &[
            Column::date("at_ms", |_, change| Some(change.at_ms)),
            Column::text("by", |_, change| change.by.clone()),
            Column::text("what", |_, change| change.what.clone()),
        ],
    );

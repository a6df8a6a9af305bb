//! The cluster's audit: who logged in, changed rights or members, or deleted something.
//!
//! The lines are rows, and no events of a log: only the store is sure to work while the members change.

use aspen_api::record;

use crate::{Column, Hex, Table};

/// Bytes of [`AuditLine::by`].
const BY_BYTES: usize = 1_024;
/// Bytes of [`AuditLine::what`].
const WHAT_BYTES: usize = 4_096;

record! {
    /// Something that a node has begun for a caller.
    pub struct AuditLine {
        /// When, Unix milliseconds.
        pub at_ms: u64,
        /// The holder of the caller's token; empty without one.
        pub by: String [BY_BYTES],
        /// What, such as `remove db-2`.
        pub what: String [WHAT_BYTES],
        /// Whether it has succeeded. If not, it still runs, or was cut off and may have had an effect.
        pub is_done: bool,
    }
}

impl AuditLine {
    /// A line about something that is not done yet. Its texts are cut to their limits.
    pub fn new(at_ms: u64, mut by: String, mut what: String) -> Self {
        by.truncate(by.floor_char_boundary(BY_BYTES));
        what.truncate(what.floor_char_boundary(WHAT_BYTES));
        Self { at_ms, by, what, is_done: false }
    }
}

/// By the revision that the node had applied, and a random number.
pub const AUDIT: Table<(Hex, Hex), AuditLine> =
    Table::<(Hex, Hex), AuditLine>::new("audit", "_sys:audit/{}/{}").columns(&[
        Column::date("at_ms", |_, line| Some(line.at_ms)),
        Column::text("by", |_, line| line.by.clone()),
        Column::text("what", |_, line| line.what.clone()),
        Column::flag("is_done", |_, line| line.is_done),
    ]);

//! The cluster's audit log: who logged in, changed rights or members, or deleted something.
//!
//! Audit lines are rows and not events of a mesh log, because only the store is sure to work during a
//! membership change.

use aspen_api::{numbers, record};

use crate::{Column, Hex, Table};

/// Bytes of [`AuditLine::by`].
const BY_BYTES: usize = 1_024;
/// Bytes of [`AuditLine::what`].
const WHAT_BYTES: usize = 4_096;

numbers! {
    /// What has become of a request.
    pub enum AuditEffect {
        /// It still runs, or was cut off and may have had an effect.
        Begun = 0,
        /// It has succeeded.
        Done = 1,
        /// Its caller got an error.
        Failed = 2,
    }
}

impl AuditEffect {
    /// The word that people read.
    pub fn word(self) -> &'static str {
        match self {
            Self::Begun => "begun",
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

record! {
    /// Something that a node has begun for a caller.
    pub struct AuditLine {
        /// When, Unix milliseconds.
        pub at_ms: u64,
        /// The holder of the caller's token; empty without one.
        pub by: String [BY_BYTES],
        /// What, such as `remove db-2`.
        pub what: String [WHAT_BYTES],
        /// What has become of it.
        pub effect: AuditEffect,
    }
}

impl AuditLine {
    /// A line about something that is not done yet. Its texts are cut to their limits.
    pub fn new(at_ms: u64, mut by: String, mut what: String) -> Self {
        by.truncate(by.floor_char_boundary(BY_BYTES));
        what.truncate(what.floor_char_boundary(WHAT_BYTES));
        Self { at_ms, by, what, effect: AuditEffect::Begun }
    }
}

/// By the revision that the node had applied, and a random number.
pub const AUDIT: Table<(Hex, Hex), AuditLine> =
    Table::<(Hex, Hex), AuditLine>::new("audit", "_sys:audit/{}/{}").columns(&[
        Column::date("at_ms", |_, line| Some(line.at_ms)),
        Column::text("by", |_, line| line.by.clone()),
        Column::text("what", |_, line| line.what.clone()),
        Column::text("effect", |_, line| line.effect.word().to_owned()),
    ]);

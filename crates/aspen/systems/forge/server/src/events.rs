//! The events that start CI pipelines.
//!
//! An event is a row, written by the transaction that causes it. So no push is missed when the leader changes.
//! The service that starts pipelines deletes the row.

use aspen_api::{numbers, record};
use aspen_forge::{Holder, Oid, RefName, RepoId, RepoName};
use aspen_table::{Hex, Table};

/// The file of a repository that defines its pipeline. A push causes an event only if its commit has this file.
pub const PIPELINE_FILE: &str = ".aspen/ci.json";

/// The events that pipelines have not seen yet. A key has the repository, the revision of its row before the
/// transaction, and the position in the transaction. So the events of a repository sort in their order.
pub const EVENTS: Table<(RepoId, Hex, Hex), Event> =
    Table::new("repo_events", "forge:event/{}/{}/{}");

numbers! {
    /// Why there is an event.
    pub enum Cause {
        /// A push has changed a branch or a tag.
        Push = 0 as "push",
        /// A merge has changed a branch.
        Merge = 1 as "merge",
        /// A patch was opened, or has a new head. That commit has no approval.
        Patch = 2 as "patch",
        /// A person has approved the head of a patch.
        Approval = 3 as "approval",
        /// A patch was closed without a merge, so its runs are to stop.
        Closed = 4 as "closed",
    }
}

record! {
    /// A commit that may need a pipeline.
    pub struct Event {
        /// The repository. It may have been removed since, and another one may have its name.
        pub repo: RepoName,
        /// Its id.
        pub repo_id: RepoId,
        /// Why.
        pub cause: Cause,
        /// The ref that changed. For a patch or an approval, the base of the patch.
        pub ref_name: RefName,
        /// The object that this ref named before, if any. For a patch or an approval, the commit of the base.
        pub before: Option<Oid>,
        /// The commit; never an annotated tag.
        pub commit: Oid,
        /// The patch, unless the cause is a push.
        pub patch: Option<u64>,
        /// Who pushed, merged or approved.
        pub actor: Holder,
        /// Whether that person's token had the capability `pipelines`.
        pub may_run_commands: bool,
        /// When, in Unix milliseconds.
        pub time_ms: u64,
        /// Whether the ref was protected then.
        pub is_protected: bool,
    }
}

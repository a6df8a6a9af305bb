//! Backups of a cluster. [`net_backup`] has the archive, blobs, logs and daemons; this crate adds the rows.
//!
//! A backup runs where its archive can be reached: in the command line, or in the leader for a schedule. Both
//! send the same requests. The leader holds the rows at one revision, and says of each row which blobs it
//! needs. It knows that from the tables, so this crate names no system whose data it saves.
//!
//! Invariant: no blob is released between the revision of the rows and the end of the backup.

mod create;
mod keys;
pub mod limits;
mod partial_restore;
mod requests;

pub use aspen_table::undo::{Restored, Wanted};
pub use create::{ClusterAccess, create, next_rows};
pub use keys::new_cluster_keys;
pub use partial_restore::restore_only;
pub use requests::*;

//! The order and the result of a restore of single things. `aspen_part::Undo` carries it out.

use aspen_api::limits::MAX_KEY_BYTES;
use aspen_api::{Key, SecretText, record};

use crate::limits::MAX_KEPT_NAMES;

record! {
    /// The things to restore.
    pub struct Wanted {
        /// Their kind, such as `secret`.
        pub kind: String [MAX_KEY_BYTES],
        /// A name in the backup.
        pub name: String [MAX_KEY_BYTES],
        /// The name in the cluster.
        pub new_name: String [MAX_KEY_BYTES],
        /// Whether both names are prefixes.
        pub is_prefix: bool,
        /// Whether things that differ from the backup are overwritten.
        pub overwrites: bool,
        /// Whether things that the backup lacks are deleted.
        pub deletes: bool,
        /// Whether changes are only counted.
        pub is_dry_run: bool,
        /// The caller's token, for a system with rights of its own.
        pub token: Option<SecretText>,
    }

    /// What a restore has changed, or would change.
    #[derive(Default)]
    pub struct Restored {
        /// Things that were missing.
        pub created: u64,
        /// Things that differed, and now are as in the backup.
        pub overwritten: u64,
        /// Things that were as in the backup.
        pub unchanged: u64,
        /// Things that were not restored, because the cluster has something else under their names.
        pub kept: u64,
        /// The first of their names.
        pub kept_names: Vec<Key> [MAX_KEPT_NAMES],
        /// Whether [`Wanted::overwrites`] would restore some of them.
        pub can_overwrite: bool,
        /// Keys and objects that the backup lacks. See [`Wanted::deletes`].
        pub newer: u64,
        /// Keys with a lease or a time to live, which are neither restored nor deleted.
        pub expiring: u64,
        /// Blobs of unchanged rows that the cluster had lost.
        pub repaired_files: u64,
    }
}

impl Wanted {
    /// The name in the cluster for a name in the backup. `None` if that thing is not wanted.
    pub fn renamed(&self, name: &str) -> Option<String> {
        let rest =
            name.strip_prefix(&self.name).filter(|rest| self.is_prefix || rest.is_empty())?;
        Some(format!("{}{rest}", self.new_name))
    }
}

impl Restored {
    /// Whether the backup had none of the wanted things.
    pub fn is_empty(&self) -> bool {
        self.created + self.overwritten + self.unchanged + self.kept + self.expiring == 0
    }
}

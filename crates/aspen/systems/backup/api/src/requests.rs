//! The requests of backups. Only administrators send them.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_TREE_KEY_BYTES, MAX_VALUE_BYTES};
use aspen_api::{Key, Kind, Level, Needs, Revision, SecretText, family, record, request};
use aspen_kv::TableId;
use bytes::Bytes;
use net_blobs::BlobHash;
use net_blobs::limits::MAX_BLOB_NAME_BYTES;

use crate::limits::{MAX_BACKUP_SCHEDULES, MAX_PAGE_ROWS, MAX_ROW_BLOBS, MAX_TEXT_BYTES};

/// Maximum size in bytes of a row of the store's own tables. A recorded reply may have several values.
const MAX_ROW_BYTES: usize = 8 << 20;
/// Tables of one kind of thing, times its aliases.
const MAX_PREFIXES: usize = 256;

record! {
    /// A blob that a row needs.
    pub struct NeededBlob {
        /// Its hash.
        pub hash: BlobHash,
        /// The name that keeps it.
        pub name: String [MAX_BLOB_NAME_BYTES],
    }

    /// A row of the store's own tables. An archive stores these bytes.
    pub struct BackupRow {
        /// Its table.
        pub table: TableId,
        /// Its key.
        pub key: Bytes [MAX_TREE_KEY_BYTES],
        /// Its value.
        pub value: Bytes [MAX_ROW_BYTES],
        /// The blobs that it needs.
        pub blobs: Vec<NeededBlob> [MAX_ROW_BLOBS],
    }

    /// The position of a row.
    pub struct RowCursor {
        /// Its table.
        pub table: TableId,
        /// Its key.
        pub key: Bytes [MAX_TREE_KEY_BYTES],
    }

    /// The answer to [`ReadBackup`].
    pub struct BackupPage {
        /// The next rows; none after the last.
        pub rows: Vec<BackupRow> [MAX_PAGE_ROWS],
        /// The revision of all pages.
        pub revision: Revision,
        /// The keys at that revision.
        pub key_count: u64,
        /// The version of the layout of the rows.
        pub version: u32,
        /// The feature level of the cluster.
        pub level: Level,
        /// The revision of the cluster's last restore or recovery.
        pub era: Revision,
        /// The first mesh secret, in hexadecimal digits.
        pub secret: SecretText,
        /// Whether the cluster requires tokens.
        pub requires_tokens: bool,
    }

    /// When and where the cluster backs itself up.
    #[derive(serde::Serialize, serde::Deserialize)]
    pub struct BackupSchedule {
        /// `s3://BUCKET/PREFIX`, or the absolute path of a folder that all members share.
        pub location: String [MAX_TEXT_BYTES],
        /// A cron expression.
        pub cron: String [MAX_TEXT_BYTES],
        /// Its time zone.
        pub timezone: String [MAX_TEXT_BYTES],
        /// The newest backups that stay; 0 for all.
        pub keep: u64,
        /// The path of the secret with the server's credentials. Without it, the environment of a node has
        /// them.
        pub credentials: Option<String> [MAX_TEXT_BYTES],
        /// When the next backup is due, Unix milliseconds. The cluster sets this field and those below.
        pub due_ms: u64,
        /// The id of the last backup without gaps; empty before the first.
        pub last_backup: String [MAX_TEXT_BYTES],
        /// When that backup began, Unix milliseconds.
        pub last_backup_ms: Option<u64>,
        /// Why the last attempt has failed.
        pub failure: Option<String> [MAX_TEXT_BYTES],
        /// Failed attempts in a row.
        pub failure_count: u32,
    }

    /// The answer to [`ListBackupSchedules`].
    pub struct BackupSchedules {
        /// By location.
        pub schedules: Vec<BackupSchedule> [MAX_BACKUP_SCHEDULES],
    }

    /// The answer to [`SelectRows`].
    pub struct Selection {
        /// The key of the thing's root.
        pub root: Key,
        /// How the keys of its contents begin. Empty if the request had no root.
        pub prefixes: Vec<Key> [MAX_PREFIXES],
        /// Why no row of it may be written.
        pub obstacle: Option<String> [MAX_TEXT_BYTES],
        /// Whether the root is written last: the thing exists only with all its contents.
        pub is_root_last: bool,
    }

    /// A key and its value in a backup.
    pub struct RestoredRow {
        /// The key.
        pub key: Key,
        /// The value; absent to delete the key.
        pub value: Option<Bytes> [MAX_VALUE_BYTES],
    }
}

request! {
    /// Reads a page of all rows at one revision. `CONFLICT` if another node leads since the first page.
    pub struct ReadBackup {
        /// A random number for this reading.
        pub id: u64,
        /// The last row of the page before; absent begins at the newest revision.
        pub after: Option<RowCursor>,
    }
    number: family::BACKUP, 0;
    reply: BackupPage;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("back up the cluster");
    audit: |it| it.after.is_none().then(|| "read all rows for a backup".to_owned());

    /// Keeps all blobs that rows have needed from now on, for half an hour.
    pub struct PauseSweep {
        /// A random number of the caller.
        pub id: u64,
        /// Whether the pause ends.
        pub is_over: bool,
    }
    number: family::BACKUP, 1;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("back up the cluster");

    /// Sets the schedule of a location, after the leader has opened or begun the archive there. The first
    /// backup is due at once.
    pub struct SetBackupSchedule {
        /// The schedule.
        pub schedule: BackupSchedule,
        /// The key of the archive, in hexadecimal digits.
        pub key: SecretText,
    }
    number: family::BACKUP, 2;
    reply: BackupSchedule;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("schedule backups");
    audit: |it| format!("set up backups to {}", it.schedule.location);

    /// Removes a schedule. Its backups stay. `NOT_FOUND` if there is none.
    pub struct RemoveBackupSchedule {
        /// Its location.
        pub location: String [MAX_TEXT_BYTES],
    }
    number: family::BACKUP, 3;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("schedule backups");
    audit: |it| format!("stop the backups to {}", it.location);

    /// Lists the schedules.
    pub struct ListBackupSchedules {}
    number: family::BACKUP, 4;
    reply: BackupSchedules;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("work with backups");

    /// Lets a restored cluster begin its work. Answers whether it was quiet.
    pub struct ReleaseCluster {}
    number: family::BACKUP, 5;
    reply: bool;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("release the cluster");

    /// Asks which rows belong to a thing, such as a bucket. `INVALID_REQUEST` names the kinds that exist.
    pub struct SelectRows {
        /// Its kind.
        pub kind: String [MAX_TEXT_BYTES],
        /// Its name.
        pub name: Key,
        /// The value of its root in the backup.
        pub root: Option<Bytes> [MAX_VALUE_BYTES],
    }
    number: family::BACKUP, 6;
    reply: Selection;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("restore from a backup");

    /// Writes rows of a backup: plain keys, or the roots and contents of things that can be restored alone.
    pub struct RestoreRows {
        /// The rows.
        pub rows: Vec<RestoredRow> [MAX_BATCH_OPERATIONS],
    }
    number: family::BACKUP, 7;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("restore from a backup");
}

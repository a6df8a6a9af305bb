//! The requests of backups. Only administrators send them.

use aspen_api::cluster::Done;
use aspen_api::kv::{Consistency, KeyValue};
use aspen_api::limits::MAX_TREE_KEY_BYTES;
use aspen_api::{
    KeyRange, Kind, Level, Needs, Revision, SecretText, choice, family, record, request,
};
use aspen_kv::TableId;
use aspen_table::undo::{Restored, Wanted};
use bytes::Bytes;
use net_blobs::BlobHash;
use net_blobs::limits::MAX_BLOB_NAME_BYTES;

use crate::limits::{
    MAX_BACKUP_SCHEDULES, MAX_PAGE_ROWS, MAX_RESTORE_ROWS, MAX_ROW_BLOBS, MAX_TEXT_BYTES,
};

/// Maximum size in bytes of a row of the store's own tables. A recorded reply may have several values.
const MAX_ROW_BYTES: usize = 8 << 20;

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
}

choice! {
    /// What the leader needs next for a restore.
    pub enum RestoreStep {
        /// Nothing yet: ask again.
        Wait {} = 0,
        /// The first rows that the backup has in a range.
        Rows {
            /// The number of this step.
            step: u64,
            /// The range.
            range: KeyRange,
        } = 1,
        /// Blobs of the backup, stored in the cluster.
        Blobs {
            /// The number of this step.
            step: u64,
            /// The blobs.
            blobs: Vec<NeededBlob> [MAX_RESTORE_ROWS],
        } = 2,
        /// The restore has ended.
        Finished {
            /// Its result.
            restored: Restored,
        } = 3,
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
        /// The key of the archive, in hexadecimal digits. A cluster with a recovery key uses its own.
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

    /// Records a complete backup, for health.
    pub struct RecordBackup {
        /// When it began, Unix milliseconds.
        pub created_ms: u64,
    }
    number: family::BACKUP, 16;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("back up the cluster");
    audit: |_| None::<String>;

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

    /// Begins to restore single things. `INVALID_REQUEST` names the kinds that exist.
    pub struct BeginRestore {
        /// A random number for this restore.
        pub id: u64,
        /// The things.
        pub wanted: Wanted,
    }
    number: family::BACKUP, 6;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("restore from a backup");
    audit: |it| {
        let Wanted { kind, name, new_name, is_prefix, is_dry_run, .. } = &it.wanted;
        let star = if *is_prefix { "*" } else { "" };
        (!is_dry_run).then(|| format!("restore {kind}:{name}{star} as {new_name}{star}"))
    };

    /// Answers a [`RestoreStep`], and asks for the next one. `CONFLICT` for an unknown restore.
    pub struct ContinueRestore {
        /// The restore.
        pub id: u64,
        /// The step that is done; 0 for none.
        pub step: u64,
        /// The rows that the step has asked for, in order.
        pub rows: Vec<KeyValue> [MAX_RESTORE_ROWS],
        /// Whether their range has more.
        pub has_more: bool,
    }
    number: family::BACKUP, 7;
    reply: RestoreStep;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("restore from a backup");
}

//! Backups of a cluster. [`net_backup`] has the archive, blobs, logs and daemons; this crate adds the rows.
//!
//! A backup runs where its archive can be reached: in the command line, or in the leader for a schedule. Both
//! send the same requests. The leader holds the rows at one revision, and says of each row which blobs it
//! needs. It knows that from the tables, so this crate names no system whose data it saves.
//!
//! Invariant: no blob is released between the revision of the rows and the end of the backup.

mod create;
pub mod limits;
mod only;
mod requests;
mod rows;
mod schedule;
mod service;

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_api::service::Others;
use aspen_part::{InvalidSetting, Part, Site};
use aspen_secrets::ReadNodeSecret;
pub use create::{create, next_rows};
pub use only::{Changes, Only, restore_only};
pub use requests::{
    BackupSchedule, BackupSchedules, ListBackupSchedules, ReleaseCluster, RemoveBackupSchedule,
    SetBackupSchedule, each_request,
};

/// There are no settings.
pub type Settings = ();

/// Backups as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let backups = Arc::new(service::Backups::new(site.clone()));
    let part =
        Part { services: vec![backups.clone()], ..Part::default() }.tables(&[&schedule::SCHEDULES]);
    Ok(part
        .work(backups.clone().follow())
        .work(backups.clone().run_schedules())
        .work(backups.end_idle_readings()))
}

/// Reads the credentials of an S3 server from a secret: its fields, by their names in capitals.
#[net_task::boxed]
pub async fn credentials(
    others: &Others,
    path: String,
) -> Result<BTreeMap<String, String>, String> {
    let text = others.ask(&ReadNodeSecret { path }).await.map_err(|error| error.message)?;
    let fields: BTreeMap<String, serde_json::Value> =
        serde_json::from_str(text.expose()).unwrap_or_default();
    let text = |(name, value): (String, serde_json::Value)| {
        Some((name.to_ascii_uppercase(), value.as_str()?.to_owned()))
    };
    Ok(fields.into_iter().filter_map(text).collect())
}

//! The server side of backups: the leader reads and restores rows for [`aspen_backup`], and runs scheduled
//! backups.
//!
//! Invariant: no blob is released between the revision of the rows and the end of the backup.

mod last_backup;
pub mod limits;
mod rows;
mod schedule;
mod service;
mod undo;

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_api::service::Others;
use aspen_part::{InvalidSetting, Part, Site};
use aspen_secrets::ReadNodeSecret;
pub use last_backup::last_backup_ms;

/// There are no settings.
pub type Settings = ();

/// Backups as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    site.tables.restorable("key", undo::keys);
    let backups = Arc::new(service::Backups::new(site.clone()));
    let part = Part { services: vec![backups.clone()], ..Part::default() }
        .tables(&[&schedule::SCHEDULES, &last_backup::LAST_BACKUP]);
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

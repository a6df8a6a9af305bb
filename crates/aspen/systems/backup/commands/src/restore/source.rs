//! Finds the archive and the backup that `aspen restore` reads.

use std::collections::BTreeSet;
use std::path::PathBuf;

use aspen_backup::{BackupSchedule, ListBackupSchedules};
use aspen_command::dates::parse_date;
use aspen_command::show::shown_time;
use aspen_command::{Failure, Session};
use aspen_secrets_commands::secrets_call::Secrets;
use clap::Args;
use net_backup::{Archive, Objects, Restore};

use crate::backup::{key_of, normalised};

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Source {
    /// A folder, or s3://BUCKET/PREFIX [default: the location of the cluster's backup schedule]
    location: Option<String>,
    /// Use the newest backup before this time, such as "2h ago", "yesterday 14:00" or "2027-03-01 14:00".
    #[arg(long, value_name = "TIME", value_parser = parse_date, conflicts_with = "backup")]
    at: Option<u64>,
    /// Use this backup [default: the newest]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// A file with the recovery key. A cluster from `aspen init` needs none for its own backups.
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
}

impl Source {
    pub(super) async fn open(&self, session: &Session) -> Result<Restore, Failure> {
        let schedule = self.schedule(session).await?;
        let location = self.location.as_ref().or(schedule.as_ref().map(|it| &it.location));
        let location = location.ok_or_else(|| {
            Failure::usage(
                "there is no backup schedule. Name the backups: aspen restore LOCATION --only ..",
            )
        })?;
        let secret = schedule.as_ref().and_then(|it| it.credentials.as_deref());
        let objects = objects(session, location, secret).await?;
        let key_file = self.recovery_key_file.as_deref();
        let (archive, _) =
            net_commands::backup::open(objects, key_file, Some(key_of(session))).await?;
        let id = match &self.backup {
            Some(id) => Some(id.clone()),
            None => self.newest(&archive, schedule.as_ref()).await?,
        };
        Ok(Restore::open(&archive, id.as_deref()).await?)
    }

    /// The schedule of the named location, or the only schedule.
    async fn schedule(&self, session: &Session) -> Result<Option<BackupSchedule>, Failure> {
        if session.mesh(false)?.is_some() {
            return Ok(None);
        }
        let mut all = session.client()?.send(ListBackupSchedules {}).await?.schedules;
        all.retain(|it| {
            self.location.as_ref().is_none_or(|named| normalised(named) == it.location)
        });
        if all.len() > 1 {
            let locations = Vec::from_iter(all.into_iter().map(|it| it.location)).join(", ");
            return Err(Failure::usage(format!(
                "there are several backup schedules. Name one location: {locations}"
            )));
        }
        Ok(all.pop())
    }

    /// The newest backup before `--at`. `None` if there is no clear choice: the archive then says why.
    async fn newest(
        &self,
        archive: &Archive,
        schedule: Option<&BackupSchedule>,
    ) -> Result<Option<String>, Failure> {
        let mut all = archive.list().await?;
        // The last scheduled backup tells which origin is this cluster.
        let last = all.iter().find(|(id, _)| schedule.is_some_and(|it| it.last_backup == *id));
        let own = last.and_then(|(_, manifest)| Some(manifest.as_ref()?.origin.clone()));
        if let Some(at_ms) = self.at {
            let later =
                all.iter().position(|(_, it)| it.as_ref().is_some_and(|it| it.created_ms > at_ms));
            all.truncate(later.unwrap_or(all.len()));
            if all.is_empty() {
                let time = shown_time(at_ms);
                return Err(Failure::not_found(format!(
                    "{archive} has no backup from before {time}; see `aspen backup ls`"
                )));
            }
        }
        let origins: BTreeSet<_> =
            all.iter().filter_map(|(_, it)| Some(it.as_ref()?.origin.clone())).collect();
        // A damaged backup stays in the list, so that no older one is taken silently.
        let newest = all.iter().rev().find_map(|(_, it)| Some(&it.as_ref()?.origin));
        if origins.len() > 1 && newest != own.as_ref() {
            return Ok(None);
        }
        Ok(all.pop().map(|(id, _)| id))
    }
}

/// Reaches a location, also if its cluster is gone. A running cluster may have the credentials.
pub(crate) async fn reach(session: &Session, location: &str) -> Result<Objects, Failure> {
    if location.is_empty() {
        let all = session.client()?.send(ListBackupSchedules {}).await?.schedules;
        let [only] = &all[..] else {
            return Err(Failure::usage(format!(
                "name the location: the cluster has {} backup schedules",
                all.len()
            )));
        };
        return objects(session, &only.location, only.credentials.as_deref()).await;
    }
    let mut secret = None;
    if net_backup::is_s3(location)
        && std::env::var_os("AWS_ACCESS_KEY_ID").is_none()
        && let Ok(client) = session.client()
        && let Ok(list) =
            client.send_within(ListBackupSchedules {}, crate::backup::CLUSTER_TIMEOUT).await
    {
        let own = list.schedules.into_iter().find(|it| it.location == normalised(location));
        secret = own.and_then(|it| it.credentials);
    }
    objects(session, location, secret.as_deref()).await
}

/// Reaches a location with the credentials in the environment, or else with those in a schedule's secret.
async fn objects(
    session: &Session,
    location: &str,
    secret: Option<&str>,
) -> Result<Objects, Failure> {
    let Some(path) = secret.filter(|_| std::env::var_os("AWS_ACCESS_KEY_ID").is_none()) else {
        return Ok(Objects::from_environment(location)?);
    };
    let fields = Secrets::of(session)?.fields(path).await.map_err(|failure| Failure {
        message: format!(
            "cannot read the credentials of {location}: {}. Set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and \
             AWS_ENDPOINT_URL", failure.message
        ),
        ..failure
    })?;
    let setting = |name: &str| {
        let (_, value) =
            fields.as_object()?.iter().find(|(own, _)| own.eq_ignore_ascii_case(name))?;
        value.as_str().map(str::to_owned)
    };
    Ok(Objects::at(location, &setting)?)
}

//! Restores secrets from a backup: opens their rows, and seals them again for their new names.
//!
//! Invariant: a secret that exists keeps its history. The value of the backup becomes its next version.

use std::collections::BTreeMap;

use aspen_part::{Live, Undo};
use serde_json::{Map, Value};

use super::metadata::Metadata;
use super::plain::{self, VALUES};
use super::versioned::{METADATA, VERSIONS, settings, version};
use super::{check_path, is_versioned, write};
use crate::failure::invalid;
use crate::mounts::{Mount, Mounts};
use crate::rows::Name;
use crate::state::MOUNTS;
use crate::system::plain_path;
use crate::{Failure, Rows};

type Data = Map<String, Value>;

/// Splits `MOUNT:PATH`. Any other name is a path in the mount `secret`.
fn split<'n>(name: &'n str, known: [&Mounts; 2]) -> (String, &'n str) {
    let named = name.split_once(':').map(|(mount, path)| (format!("{mount}/"), path));
    let named = named.filter(|(mount, _)| known.iter().any(|it| it.all.contains_key(mount)));
    named.unwrap_or_else(|| ("secret/".to_owned(), name))
}

pub(crate) async fn restore(rows: &Rows, undo: &Undo, mounts: &Mounts) -> Result<(), Failure> {
    let saved = rows.get_saved(undo, &MOUNTS, &aspen_table::Only).await?.unwrap_or_default();
    let (source, path) = split(&undo.wanted.name, [&saved, mounts]);
    let (target, new_path) = split(&undo.wanted.new_name, [&saved, mounts]);
    let Some(source) = saved.all.get(&source) else { return Ok(()) };
    let Some(target) = mounts.all.get(&target).filter(|mount| mount.kind == "kv") else {
        return Err(invalid(format!(
            "there is no mount {target} of the type kv. Enable it, or pass --as"
        )));
    };
    let start = (source.id.clone(), path.to_owned());
    let names: Vec<Name> = if is_versioned(&source.options) {
        let found = undo.rows(&METADATA, METADATA.scan().starting_like(&start)).await?;
        found.into_iter().map(|(name, _)| name).collect()
    } else {
        let found = undo.rows(&VALUES, VALUES.scan().starting_like(&start)).await?;
        found.into_iter().map(|(name, _)| name).collect()
    };
    let rows = &rows.of_mount(&target.id);
    for from in names {
        if let Some(rest) =
            from.1.strip_prefix(path).filter(|it| undo.wanted.is_prefix || it.is_empty())
        {
            let new_path = format!("{new_path}{rest}");
            check_path(&new_path)?;
            let to = rows.name(plain_path(&new_path)?);
            Secret { rows, undo, from, to, now_ms: undo.site.member.wall().0 }
                .restore(target)
                .await?;
        }
    }
    Ok(())
}

fn changed() -> Failure {
    Failure { status: 503, text: "another client has changed the secret meanwhile".to_owned() }
}

/// One secret on its way back.
struct Secret<'u> {
    rows: &'u Rows,
    undo: &'u Undo,
    from: Name,
    to: Name,
    now_ms: u64,
}

impl Secret<'_> {
    fn is_readable(&self, about: &Metadata) -> bool {
        about.versions.get(&about.current).is_some_and(|newest| !newest.is_gone(self.now_ms))
    }

    async fn saved_version(&self, number: u64) -> Result<Option<Data>, Failure> {
        self.rows.get_saved(self.undo, &VERSIONS, &version(&self.from, number)).await
    }

    async fn restore(&self, target: &Mount) -> Result<(), Failure> {
        let Self { rows, undo, from, to, .. } = self;
        let history = rows.get_saved(undo, &METADATA, from).await?;
        let saved = match &history {
            Some(about) if self.is_readable(about) => self.saved_version(about.current).await?,
            Some(_) => None,
            None => rows.get_saved(undo, &VALUES, from).await?,
        };
        let about = rows.get(&METADATA, to).await?;
        let present = match &about {
            Some(about) if self.is_readable(about) => {
                rows.get(&VERSIONS, &version(to, about.current)).await?
            }
            Some(_) => None,
            None => rows.get(&VALUES, to).await?,
        };
        let has_versions = is_versioned(&target.options);
        let history = history.filter(|_| has_versions && about.is_none());
        let live = match &saved {
            _ if history.is_some() => Live::Absent,
            Some(saved) => Live::of(present.as_ref(), saved),
            // The secret was deleted at the time of the backup.
            None if present.is_none() => Live::Same,
            None => Live::Protected,
        };
        if !undo.admit(&to.1, live) {
            return Ok(());
        }
        match (history, saved) {
            (Some(history), _) => self.copy_versions(&history).await,
            (None, Some(data)) if has_versions => {
                self.add_version(&data, about.map_or(0, |it| it.current)).await
            }
            (None, data) => plain::change(rows, to, data.as_ref()).await.map(drop),
        }
    }

    /// Adds a version, if `current` is still the newest one.
    async fn add_version(&self, data: &Data, current: u64) -> Result<(), Failure> {
        let mount = &settings(self.rows).await?;
        let add = self.rows.update(|txn| async move {
            let about =
                txn.get(&METADATA, &self.to).await?.unwrap_or_else(|| Metadata::new(self.now_ms));
            if about.current != current {
                return Err(changed());
            }
            write::add(&txn, &self.to, about, mount, data, self.now_ms)
        });
        add.await.map(drop)
    }

    /// Creates the secret with all its versions. Each may have a megabyte, and so has a transaction of its own.
    /// The newest comes first, so that no reader gets an older value.
    async fn copy_versions(&self, saved: &Metadata) -> Result<(), Failure> {
        let older = saved.versions.range(..saved.current).rev().map(|(number, _)| *number);
        for number in Vec::from_iter([saved.current].into_iter().chain(older)) {
            let data = &self.saved_version(number).await?;
            let add = self.rows.update(|txn| async move {
                let mut about = match (txn.get(&METADATA, &self.to).await?, number == saved.current)
                {
                    (None, true) => Metadata { versions: BTreeMap::new(), ..saved.clone() },
                    (Some(about), false) if about.created_ms == saved.created_ms => about,
                    _ => return Err(changed()),
                };
                about.versions.extend(saved.versions.get_key_value(&number));
                if let Some(data) = data {
                    txn.set(&VERSIONS, &version(&self.to, number), data)?;
                }
                txn.set(&METADATA, &self.to, &about)
            });
            add.await?;
        }
        Ok(())
    }
}

//! Deletes, restores and destroys versions of a secret. These changes write no new version.

use serde_json::json;

use super::metadata::{Metadata, Version};
use super::settings::{Settings, custom};
use super::versioned::{METADATA, VERSIONS, version};
use crate::arguments::Arguments;
use crate::failure::{invalid, missing};
use crate::limits::{MAX_CUSTOM_JSON_BYTES, MAX_CUSTOM_METADATA};
use crate::rows::Name;
use crate::{Failure, Reply, Rows};

/// Versions that are erased at once, as each may have a megabyte.
const ERASED_AT_ONCE: usize = 10;

/// Deletes the newest version, so that it can be undeleted.
pub(super) async fn delete_newest(rows: &Rows, name: &Name, now_ms: u64) -> Result<Reply, Failure> {
    edit(rows, name, |about| {
        if let Some(newest) = about.versions.get_mut(&about.current) {
            newest.delete(now_ms);
        }
    })
    .await
}

/// Deletes or undeletes versions. `mark` gets the settings of the secret.
pub(super) async fn mark(
    rows: &Rows,
    name: &Name,
    versions: &[u64],
    mark: impl Fn(&mut Version, &Settings) + Send + Sync,
) -> Result<Reply, Failure> {
    edit(rows, name, |about| {
        for number in versions {
            if let Some(version) = about.versions.get_mut(number) {
                mark(version, &about.settings);
            }
        }
    })
    .await
}

/// Changes the description of a secret, if there is one.
async fn edit(
    rows: &Rows,
    name: &Name,
    change: impl Fn(&mut Metadata) + Send + Sync,
) -> Result<Reply, Failure> {
    let change = &change;
    rows.update(|txn| async move {
        if let Some(mut about) = txn.get(&METADATA, name).await? {
            change(&mut about);
            txn.set(&METADATA, name, &about)?;
        }
        Ok(Reply::Done)
    })
    .await
}

/// Erases the data of versions.
pub(super) async fn destroy(rows: &Rows, name: &Name, versions: &[u64]) -> Result<Reply, Failure> {
    for some in versions.chunks(ERASED_AT_ONCE) {
        erase(rows, name, |about| {
            let known = some.iter().filter(|number| about.versions.contains_key(number));
            let known: Vec<u64> = known.copied().collect();
            for number in &known {
                about.versions.entry(*number).and_modify(Version::destroy);
            }
            Ok((known, Rest::Stays))
        })
        .await?;
    }
    Ok(Reply::Done)
}

/// Erases a secret with all its versions. With `cas`, fails unless that is the newest version.
pub(super) async fn remove(rows: &Rows, name: &Name, cas: Option<u64>) -> Result<Reply, Failure> {
    loop {
        let rest = erase(rows, name, |about| {
            if cas.is_some_and(|cas| cas != about.current) {
                return Err(invalid("check-and-set parameter did not match the current version"));
            }
            let some: Vec<u64> = about.versions.keys().take(ERASED_AT_ONCE).copied().collect();
            for number in &some {
                about.versions.remove(number);
            }
            let is_last = about.versions.is_empty();
            Ok((some, if is_last { Rest::Goes } else { Rest::Stays }))
        })
        .await?;
        if rest == Rest::Goes {
            return Ok(Reply::Done);
        }
    }
}

/// What happens to the description when versions are erased.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rest {
    Stays,
    Goes,
}

/// Erases the versions that `choose` names, after it changed the description.
async fn erase(
    rows: &Rows,
    name: &Name,
    choose: impl Fn(&mut Metadata) -> Result<(Vec<u64>, Rest), Failure> + Send + Sync,
) -> Result<Rest, Failure> {
    let choose = &choose;
    rows.update(|txn| async move {
        let Some(mut about) = txn.get(&METADATA, name).await? else { return Ok(Rest::Goes) };
        let (erased, rest) = choose(&mut about)?;
        for number in erased {
            txn.delete(&VERSIONS, &version(name, number));
        }
        match rest {
            Rest::Stays => txn.set(&METADATA, name, &about)?,
            Rest::Goes => txn.delete(&METADATA, name),
        }
        Ok(rest)
    })
    .await
}

/// Changes the settings and remarks of a secret. Only a patch needs an existing secret.
pub(super) async fn describe(
    rows: &Rows,
    name: &Name,
    arguments: Arguments<'_>,
    is_patch: bool,
    now_ms: u64,
) -> Result<Reply, Failure> {
    arguments.reject_condition("metadata_cas")?;
    let custom = &custom(arguments)?;
    rows.update(|txn| async move {
        let about = txn.get(&METADATA, name).await?;
        if is_patch && about.is_none() {
            return Err(missing());
        }
        let mut about = about.unwrap_or_else(|| Metadata::new(now_ms));
        about.settings.update(arguments)?;
        if let Some(custom) = custom {
            let mut pairs = about.custom.take().filter(|_| is_patch).unwrap_or_default();
            for (key, value) in custom {
                match value {
                    Some(value) => drop(pairs.insert(key.clone(), value.clone())),
                    None => drop(pairs.remove(key)),
                }
            }
            let bytes = json!(pairs).to_string().len();
            if pairs.len() > MAX_CUSTOM_METADATA || bytes > MAX_CUSTOM_JSON_BYTES {
                return Err(invalid(format!(
                    "custom_metadata has more than {MAX_CUSTOM_METADATA} keys or {MAX_CUSTOM_JSON_BYTES} bytes"
                )));
            }
            about.custom = Some(pairs);
        }
        txn.set(&METADATA, name, &about).map(|()| Reply::Done)
    })
    .await
}

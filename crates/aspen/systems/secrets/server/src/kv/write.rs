//! Writes new versions of a secret.

use serde_json::{Map, Value, json};

use super::metadata::{Metadata, Version};
use super::read::{Found, lost, try_find};
use super::settings::Settings;
use super::versioned::{METADATA, VERSIONS, settings, version};
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::rows::{Name, SealedTxn};
use crate::{Failure, Reply, Rows};

/// Old versions that one write removes. Each may have a megabyte. Later writes remove the rest.
const REMOVED_AT_ONCE: usize = 10;

/// Writes a new version.
pub(super) async fn write(
    rows: &Rows,
    name: &Name,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let data = data(arguments)?;
    let expected = expected(arguments)?;
    let imported = imported(arguments, now_ms)?;
    let mount = &settings(rows).await?;
    rows.update(|txn| async move {
        let mut about = txn.get(&METADATA, name).await?.unwrap_or_else(|| Metadata::new(now_ms));
        check(&about, mount, expected)?;
        let Some((number, version)) = imported else {
            return add(&txn, name, about, mount, data, now_ms);
        };
        if number <= about.current || number > u32::MAX.into() {
            return Err(invalid("an imported version must have a number above the current one"));
        }
        about.import(number, version, mount, now_ms);
        store(&txn, name, about, mount, data)
    })
    .await
}

/// Writes a new version that differs from the newest one in some fields.
pub(super) async fn patch(
    rows: &Rows,
    name: &Name,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let changes = data(arguments)?;
    let expected = expected(arguments)?;
    let mount = &settings(rows).await?;
    rows.update(|txn| async move {
        let mut data = match try_find(&txn, name, None, now_ms).await?.ok_or_else(lost)? {
            Found::Data(data, _) => data,
            Found::Gone(about) => {
                return Ok(Reply::Gone(json!({ "data": null, "metadata": about })));
            }
        };
        let about = txn.get(&METADATA, name).await?.ok_or_else(lost)?;
        check(&about, mount, expected)?;
        merge(&mut data, changes);
        add(&txn, name, about, mount, &data, now_ms)
    })
    .await
}

fn data<'c>(arguments: Arguments<'c>) -> Result<&'c Map<String, Value>, Failure> {
    match arguments.value("data") {
        None => Err(invalid("no data provided")),
        Some(data) => data.as_object().ok_or_else(|| invalid("data must be an object")),
    }
}

/// The version that the caller expects to be the newest one.
fn expected(arguments: Arguments) -> Result<Option<u64>, Failure> {
    // Terraform's provider sends `"cas": 0` beside `options` in each write. As in Vault, it is no condition.
    arguments.object("options")?.map_or(Ok(None), |options| options.number("cas"))
}

/// The number and the times that a version has on the server that it comes from.
fn imported(arguments: Arguments, now_ms: u64) -> Result<Option<(u64, Version)>, Failure> {
    let Some(imported) = arguments.object("imported")? else { return Ok(None) };
    let version = Version {
        created_ms: imported.date("created_time")?.map_or(now_ms, |seconds| seconds * 1_000),
        deleted_ms: imported.date("deletion_time")?.map(|seconds| seconds * 1_000),
        is_destroyed: false,
    };
    Ok(Some((imported.number("version")?.unwrap_or_default(), version)))
}

fn check(about: &Metadata, mount: &Settings, expected: Option<u64>) -> Result<(), Failure> {
    match expected {
        None if about.settings.is_cas_required || mount.is_cas_required => {
            Err(invalid("check-and-set parameter required for this call"))
        }
        Some(expected) if expected != about.current => {
            Err(invalid("check-and-set parameter did not match the current version"))
        }
        _ => Ok(()),
    }
}

/// Adds a version and removes surplus ones.
pub(super) fn add(
    txn: &SealedTxn,
    name: &Name,
    mut about: Metadata,
    mount: &Settings,
    data: &Map<String, Value>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    about.add(mount, now_ms);
    store(txn, name, about, mount, data)
}

fn store(
    txn: &SealedTxn,
    name: &Name,
    mut about: Metadata,
    mount: &Settings,
    data: &Map<String, Value>,
) -> Result<Reply, Failure> {
    let number = about.current;
    txn.set(&VERSIONS, &version(name, number), data)?;
    for old in about.surplus(mount).into_iter().take(REMOVED_AT_ONCE) {
        txn.delete(&VERSIONS, &version(name, old));
        about.versions.remove(&old);
    }
    txn.set(&METADATA, name, &about)?;
    Ok(Reply::Data(about.version_json(number)))
}

/// Merges JSON as RFC 7396 says: `null` removes a key.
fn merge(data: &mut Map<String, Value>, changes: &Map<String, Value>) {
    for (key, change) in changes {
        match change {
            Value::Null => {
                data.remove(key);
            }
            Value::Object(changes) => {
                let inner = data.entry(key.clone()).or_insert(Value::Null);
                if !inner.is_object() {
                    *inner = json!({});
                }
                if let Value::Object(inner) = inner {
                    merge(inner, changes);
                }
            }
            _ => {
                data.insert(key.clone(), change.clone());
            }
        }
    }
}

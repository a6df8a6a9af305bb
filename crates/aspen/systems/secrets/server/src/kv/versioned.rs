//! Version 2: a path has versions. Each is a row of its own, beside one row that describes the secret.

use aspen_secrets::Operation;
use aspen_table::Hex;
use serde_json::{Map, Value};

use super::metadata::Metadata;
use super::settings::Settings;
use super::{change, check_path, read, write};
use crate::arguments::Arguments;
use crate::failure::{invalid, missing, unknown_path, unsupported};
use crate::listing::list;
use crate::rows::{Name, SealedTable, sealed};
use crate::{Call, Failure, Reply, Rows};

/// The settings of each mount.
pub(super) const SETTINGS: SealedTable<String, Settings> =
    sealed("kv_settings", "__secrets:kv/config/{}");
pub(super) const METADATA: SealedTable<Name, Metadata> =
    sealed("kv_metadata", "__secrets:kv/metadata/{}/{}");
/// The data of versions. See [`version`].
pub(super) const VERSIONS: SealedTable<(String, Hex, String), Map<String, Value>> =
    sealed("kv_versions", "__secrets:kv/version/{}/{}/{}");

/// The key of a version of a secret.
pub(super) fn version((mount, path): &Name, number: u64) -> (String, Hex, String) {
    (mount.clone(), Hex(number), path.clone())
}

/// The settings of the mount.
pub(super) async fn settings(rows: &Rows) -> Result<Settings, Failure> {
    Ok(rows.get(&SETTINGS, &rows.mount).await?.unwrap_or_default())
}

pub(super) async fn exists(rows: &Rows, path: &str) -> Result<bool, Failure> {
    match path.split_once('/') {
        Some(("data" | "metadata", path)) => rows.contains(&METADATA, &rows.name(path)).await,
        _ => Ok(true),
    }
}

pub(super) async fn call(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    use Operation::{Delete, List, Patch, Read, Write};
    let arguments = call.arguments;
    if call.path == "config" {
        return config(rows, call.operation, arguments).await;
    }
    let (kind, path) = call.path.split_once('/').unwrap_or((call.path, ""));
    if !["data", "metadata", "subkeys", "delete", "undelete", "destroy"].contains(&kind) {
        return Err(unknown_path(call.path));
    }
    if (kind, call.operation) == ("metadata", List) {
        return list(rows, &METADATA, rows.name(path), arguments).await;
    }
    check_path(path)?;
    let name = &rows.name(path);
    let now_ms = call.now_ms;
    match (kind, call.operation) {
        ("data", Read) => read::data(rows, name, arguments, now_ms).await,
        ("subkeys", Read) => read::subkeys(rows, name, arguments, now_ms).await,
        ("data", Write) => write::write(rows, name, arguments, now_ms).await,
        ("data", Patch) => write::patch(rows, name, arguments, now_ms).await,
        ("data", Delete) => change::delete_newest(rows, name, now_ms).await,
        ("metadata", Read) => {
            let found = rows.get(&METADATA, name).await?;
            found.map(|found| Reply::Data(found.to_json())).ok_or_else(missing)
        }
        ("metadata", Write | Patch) => {
            let is_patch = call.operation == Patch;
            change::describe(rows, name, arguments, is_patch, now_ms).await
        }
        ("metadata", Delete) => change::remove(rows, name, arguments.number("cas")?).await,
        ("delete" | "undelete" | "destroy", Write) => {
            let versions = arguments.numbers("versions")?;
            if versions.is_empty() {
                return Err(invalid("No version number provided"));
            }
            match kind {
                "delete" => change::mark(rows, name, &versions, |one, _| one.delete(now_ms)).await,
                "undelete" => {
                    let mount = settings(rows).await?;
                    change::mark(rows, name, &versions, |one, own| {
                        one.undelete(own.end_ms(&mount, now_ms));
                    })
                    .await
                }
                _ => change::destroy(rows, name, &versions).await,
            }
        }
        _ => Err(unsupported()),
    }
}

async fn config(
    rows: &Rows,
    operation: Operation,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    match operation {
        Operation::Read => Ok(Reply::Data(settings(rows).await?.to_json())),
        Operation::Write => {
            rows.edit(&SETTINGS, &rows.mount, |settings| settings.update(arguments)).await?;
            Ok(Reply::Done)
        }
        _ => Err(unsupported()),
    }
}

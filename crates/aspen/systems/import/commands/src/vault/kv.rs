//! Secrets with versions. Each version keeps its number and its time.
//!
//! Vault does not show a deleted version. It arrives as destroyed, so that `undelete` cannot bring back an
//! empty secret.

use aspen_command::Failure;
use aspen_secrets::Operation;
use aspen_secrets_commands::secrets_call::Secrets;
use serde_json::{Value, json};

use super::side::{Side, field, fields, pick, time, write};

const SETTINGS: [&str; 4] =
    ["cas_required", "custom_metadata", "delete_version_after", "max_versions"];

/// The settings and versions of a secret, oldest first. A deleted or destroyed version has no `data`.
pub(super) async fn read(side: Side<'_>, mount: &str, name: &str) -> Result<Value, Failure> {
    let about = side.read(&format!("{mount}metadata/{name}")).await?;
    if about.is_null() {
        return Ok(about);
    }
    let mut versions = Vec::new();
    for (number, version) in fields(&about["versions"]) {
        let Ok(number) = number.parse() else { continue };
        let data =
            field(side.read_version(&format!("{mount}data/{name}"), Some(number)).await?, "data");
        let [created, deleted] =
            ["created_time", "deletion_time"].map(|it| time(&version[it]).map(|it| it.to_string()));
        versions.push(json!({
            "version": number, "created_time": created, "deletion_time": deleted, "destroyed": version["destroyed"],
            "data": data,
        }));
    }
    versions.sort_by_key(number);
    Ok(json!({ "settings": pick(&about, &SETTINGS), "versions": versions }))
}

fn versions(secret: &Value) -> &[Value] {
    secret["versions"].as_array().map_or(&[], Vec::as_slice)
}

fn number(version: &Value) -> u64 {
    version["version"].as_u64().unwrap_or_default()
}

fn newest(secret: &Value) -> u64 {
    versions(secret).last().map_or(0, number)
}

fn has(secret: &Value, version: &Value) -> bool {
    versions(secret)
        .iter()
        .any(|own| number(own) == number(version) && own["data"] == version["data"])
}

/// The versions that `undelete` would bring back.
pub(super) fn deleted(secret: &Value) -> Vec<String> {
    let deleted =
        versions(secret).iter().filter(|it| it["data"].is_null() && it["destroyed"] != true);
    deleted.map(|it| number(it).to_string()).collect()
}

/// Whether the source has all data that the cluster has.
pub(super) fn is_part(wanted: &Value, found: &Value) -> bool {
    versions(found).iter().all(|version| version["data"].is_null() || has(wanted, version))
}

pub(super) fn has_same_versions(wanted: &Value, found: &Value) -> bool {
    newest(wanted) == newest(found) && versions(wanted).iter().all(|version| has(found, version))
}

pub(super) async fn copy(
    cluster: &Secrets<'_>,
    mount: &str,
    name: &str,
    wanted: &Value,
    found: &Value,
) -> Result<(), Failure> {
    let path = |kind: &str| format!("{mount}{kind}/{name}");
    let mut current = newest(found);
    let mut known =
        versions(wanted).iter().filter(|it| number(it) <= current && !it["data"].is_null());
    // A version never changes, so another history needs a new secret.
    if !known.all(|version| has(found, version)) || current > newest(wanted) {
        cluster.call(Operation::Delete, &path("metadata"), json!({ "cas": current })).await?;
        current = 0;
    }
    if versions(wanted).len() > 1 {
        // Vault may keep more versions than the secret's own setting says.
        write(cluster, &path("metadata"), json!({ "max_versions": versions(wanted).len() }))
            .await?;
    }
    for version in versions(wanted) {
        let is_gone = version["data"].is_null();
        let is_new = number(version) > current;
        if is_new {
            let mut imported = pick(version, &["version", "created_time", "deletion_time"]);
            if is_gone && imported["deletion_time"].is_null() {
                imported["deletion_time"] = version["created_time"].clone();
            }
            let data = if is_gone { &json!({}) } else { &version["data"] };
            let arguments =
                json!({ "data": data, "options": { "cas": current }, "imported": imported });
            write(cluster, &path("data"), arguments).await?;
            current = number(version);
        }
        if is_gone {
            let verb = if is_new || version["destroyed"] == true { "destroy" } else { "delete" };
            write(cluster, &path(verb), json!({ "versions": [number(version)] })).await?;
        }
    }
    write(cluster, &path("metadata"), wanted["settings"].clone()).await
}

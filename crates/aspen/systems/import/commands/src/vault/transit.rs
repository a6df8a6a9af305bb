//! Transit keys. An export needs only `exportable`, so this module builds a backup from exports.

use aspen_command::Failure;
use aspen_secrets_commands::secrets_call::Secrets;
use data_encoding::BASE64;
use serde_json::{Value, json};

use super::side::{Side, fields, pick, text, time, write};

const SETTINGS: [&str; 9] = [
    "type",
    "derived",
    "convergent_encryption",
    "exportable",
    "allow_plaintext_backup",
    "deletion_allowed",
    "min_decryption_version",
    "min_encryption_version",
    "latest_version",
];

/// A key as the `policy` of a backup. It has no `keys` unless it is exportable.
pub(super) async fn read(side: Side<'_>, mount: &str, name: &str) -> Result<Value, Failure> {
    let about = side.read(&format!("{mount}keys/{name}")).await?;
    if about["exportable"] != true {
        return Ok(about);
    }
    let kind = match (about["supports_signing"] == true, about["type"] == "hmac") {
        (true, _) => "signing-key",
        (_, true) => "hmac-key",
        _ => "encryption-key",
    };
    let secrets = side.read(&format!("{mount}export/{kind}/{name}")).await?;
    let codes = side.read(&format!("{mount}export/hmac-key/{name}")).await?;
    let versions = fields(&secrets["keys"]).map(|(number, secret)| {
        let shown = &about["keys"][number];
        let created = shown.as_i64().or_else(|| Some(time(&shown["creation_time"])?.as_second()));
// Vault shows no times for keys of this type.
let created = created.filter(|_| kind != "hmac-key");
        (number, json!({ "key": text(secret).trim(), "hmac_key": codes["keys"][number], "creation_time": created }))
    });
    let mut key = pick(&about, &SETTINGS);
    key["keys"] = versions.collect();
    key["kdf"] = json!(u8::from(about["kdf"] == "hkdf_sha256"));
    key["convergent_version"] =
        json!(about["convergent_encryption_version"].as_i64().unwrap_or(-1));
    let seconds = about["auto_rotate_period"].as_u64().unwrap_or_default();
    key["auto_rotate_period"] = json!(seconds.saturating_mul(1_000_000_000));
    key["Imported"] = json!(about["imported_key"] == true);
    key["AllowImportedKeyRotation"] = json!(about["imported_key_allow_rotation"] == true);
    Ok(key)
}

pub(super) async fn copy(
    cluster: &Secrets<'_>,
    mount: &str,
    name: &str,
    wanted: &Value,
    found: &Value,
) -> Result<(), Failure> {
    let least = wanted["min_decryption_version"].as_u64().unwrap_or(1);
    // Not even `--force` drops a version that may have encrypted data here.
    let is_kept = |(number, own): (&String, &Value)| match wanted["keys"].get(number) {
        Some(version) => version["key"] == own["key"],
        None => number.parse().is_ok_and(|number: u64| number < least),
    };
    let shares_one = fields(&found["keys"]).any(|(number, _)| wanted["keys"].get(number).is_some());
    if !(found.is_null() || shares_one && fields(&found["keys"]).all(is_kept)) {
        return Err(Failure::other(
            "the key here has versions that Vault does not show. If no data needs them, delete the key here",
        ));
    }
    let mut policy = wanted.clone();
    for (number, _) in fields(&wanted["keys"]).filter(|(_, it)| it["creation_time"].is_null()) {
        policy["keys"][number]["creation_time"] = json!(jiff::Timestamp::now().as_second());
    }
    policy["min_available_version"] = json!(if least > 1 { least } else { 0 });
    let backup = BASE64.encode(json!({ "policy": policy }).to_string().as_bytes());
    let arguments =
        json!({ "backup": backup, "force": !found.is_null(), "keep_older_versions": true });
    write(cluster, &format!("{mount}restore/{name}"), arguments).await
}

/// The names of the keys that cannot move yet.
pub(super) async fn not_exportable(source: Side<'_>, mount: &str) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for name in source.list(&format!("{mount}keys")).await? {
        if source.read(&format!("{mount}keys/{name}")).await?["exportable"] != true {
            names.push(name);
        }
    }
    Ok(names)
}

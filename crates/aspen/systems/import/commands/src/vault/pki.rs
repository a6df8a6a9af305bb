//! The certificates of authorities, and their revocations. An import only adds them.
//!
//! Issuers have other ids in the cluster, so they are found by their certificates.

use std::collections::BTreeSet;

use aspen_command::Failure;
use aspen_secrets_commands::secrets_call::Secrets;
use serde_json::{Value, json};

use super::side::{Side, field, text, texts, write};

/// The id of the issuer with a certificate.
pub(super) async fn find(
    side: Side<'_>,
    mount: &str,
    certificate: &Value,
) -> Result<Option<String>, Failure> {
    for id in side.list(&format!("{mount}issuers")).await? {
        let issuer = side.read(&format!("{mount}issuer/{id}")).await?;
        if text(&issuer["certificate"]).trim() == text(certificate).trim() {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

pub(super) async fn read_issuer(
    side: Side<'_>,
    mount: &str,
    id: &str,
    wanted: &Value,
) -> Result<Value, Failure> {
    let id = match side {
        Side::Source(_) => Some(id.to_owned()),
        Side::Cluster(_) => find(side, mount, &wanted["certificate"]).await?,
    };
    let Some(id) = id else { return Ok(Value::Null) };
    let issuer = side.read(&format!("{mount}issuer/{id}")).await?;
    let mut issuer = json!({ "certificate": text(&issuer["certificate"]).trim(), "issuer_name": issuer["issuer_name"] });
    // This is not compared, since a new intermediate becomes the default of the cluster.
    if let Side::Source(_) = side {
        issuer["is_default"] =
            json!(side.read(&format!("{mount}config/issuers")).await?["default"] == id);
    }
    Ok(issuer)
}

/// Whether the cluster can sign with an issuer.
pub(super) async fn has_key(
    cluster: &Secrets<'_>,
    mount: &str,
    issuer: &str,
) -> Result<bool, Failure> {
    let side = Side::Cluster(cluster);
    if side.list(&format!("{mount}keys")).await?.is_empty() {
        return Ok(false);
    }
    Ok(!text(&side.read(&format!("{mount}issuer/{issuer}")).await?["key_id"]).is_empty())
}

/// Fails if the cluster had an authority of its own in a mount before the import. Vault's roles must not sign
/// with it.
pub(super) async fn check_same_root(
    source: Side<'_>,
    cluster: &Secrets<'_>,
    mount: &str,
) -> Result<(), Failure> {
    let own = Side::Cluster(cluster);
    let issuers = own.list(&format!("{mount}issuers")).await?;
    for id in &issuers {
        let issuer = own.read(&format!("{mount}issuer/{id}")).await?;
        if find(source, mount, &issuer["certificate"]).await?.is_some() {
            return Ok(());
        }
    }
    if issuers.is_empty() {
        return Ok(());
    }
    Err(Failure::other(
        "the cluster has another authority there. Disable that mount, or add Vault's certificate with \
         issuers/import/cert if Vault's roles may sign with it",
    ))
}

pub(super) async fn copy_issuer(
    cluster: &Secrets<'_>,
    mount: &str,
    wanted: &Value,
) -> Result<(), Failure> {
    let certificate = &wanted["certificate"];
    write(cluster, &format!("{mount}issuers/import/cert"), json!({ "pem_bundle": certificate }))
        .await?;
    let id = find(Side::Cluster(cluster), mount, certificate).await?;
    let id = id.ok_or_else(|| Failure::other("the issuer was deleted during the import"))?;
    write(cluster, &format!("{mount}issuer/{id}"), json!({ "issuer_name": wanted["issuer_name"] }))
        .await?;
    if wanted["is_default"] == true && !has_key(cluster, mount, "default").await? {
        write(cluster, &format!("{mount}config/issuers"), json!({ "default": id })).await?;
    }
    Ok(())
}

/// The revoked serial numbers of a mount. The source adds its signed lists, so a newer list is copied too.
pub(super) async fn read_revocations(side: Side<'_>, mount: &str) -> Result<Value, Failure> {
    let serials = side.list(&format!("{mount}certs/revoked")).await?;
    let serials = BTreeSet::from_iter(serials.iter().map(|serial| serial.replace('-', ":")));
    let mut lists = Vec::new();
    if let Side::Source(_) = side {
        for id in side.list(&format!("{mount}issuers")).await? {
            if !text(&side.read(&format!("{mount}issuer/{id}")).await?["key_id"]).is_empty() {
                lists.push(field(side.read(&format!("{mount}issuer/{id}/crl")).await?, "crl"));
            }
        }
    }
    lists.retain(|list| !text(list).is_empty());
    Ok(json!({ "serials": serials, "lists": lists }))
}

/// The serial numbers that only the source has revoked.
pub(super) fn missing(wanted: &Value, found: &Value) -> Vec<String> {
    let found = BTreeSet::from_iter(texts(&found["serials"]));
    texts(&wanted["serials"]).into_iter().filter(|serial| !found.contains(serial)).collect()
}

pub(super) async fn copy_revocations(
    source: Side<'_>,
    cluster: &Secrets<'_>,
    mount: &str,
    wanted: &Value,
) -> Result<(), Failure> {
    for list in texts(&wanted["lists"]) {
        write(cluster, &format!("{mount}crl/import"), json!({ "crl": list })).await?;
    }
    // With `auto_rebuild`, Vault's lists lack the revocations of the last days.
    for serial in missing(wanted, &read_revocations(Side::Cluster(cluster), mount).await?) {
        let certificate =
            field(source.read(&format!("{mount}cert/{serial}")).await?, "certificate");
        write(cluster, &format!("{mount}revoke"), json!({ "certificate": certificate })).await?;
    }
    Ok(())
}

//! The steps for an authority whose key stays in Vault.
//!
//! Invariant: its successor can sign no more than it could. It has the same signer and the same constraints.

use std::net::IpAddr;

use aspen_command::Failure;
use aspen_secrets_commands::secrets_call::Secrets;
use serde_json::Value;
use x509_parser::prelude::{GeneralName, X509Certificate};

use super::pki::{find, has_key};
use super::report::{Report, quoted};
use super::side::{Side, fields, text, texts};

/// What matters of an issuer's certificate.
struct Certificate {
    subject: Vec<u8>,
    signer: Vec<u8>,
    /// Arguments of `sign-intermediate`; `None` if they cannot express its constraints.
    constraints: Option<Vec<String>>,
}

fn parse(issuer: &Value) -> Option<Certificate> {
    let pem = pem::parse(text(&issuer["certificate"])).ok()?;
    let (_, found) = x509_parser::parse_x509_certificate(pem.contents()).ok()?;
    let [subject, signer] = [found.subject(), found.issuer()].map(|name| name.as_raw().to_vec());
    Some(Certificate { subject, signer, constraints: constraints(&found) })
}

fn constraints(certificate: &X509Certificate) -> Option<Vec<String>> {
    let length = certificate.basic_constraints().ok()?.and_then(|it| it.value.path_len_constraint);
    // Below a root, Vault counts the length down itself.
    let length = length.filter(|_| certificate.subject() != certificate.issuer());
    let mut all = Vec::from_iter(length.map(|length| format!("max_path_length={length}")));
    let Some(names) = certificate.name_constraints().ok()? else { return Some(all) };
    for (verb, trees) in [
        ("permitted", &names.value.permitted_subtrees),
        ("excluded", &names.value.excluded_subtrees),
    ] {
        for tree in trees.iter().flatten() {
            let (kind, name) = match tree.base {
                GeneralName::DNSName(name) => ("dns_domains", name.to_owned()),
                GeneralName::RFC822Name(name) => ("email_addresses", name.to_owned()),
                GeneralName::URI(name) => ("uri_domains", name.to_owned()),
                GeneralName::IPAddress(bytes) => ("ip_ranges", network(bytes)?),
                _ => return None,
            };
            // The program `vault` reads a value with `@` from a file.
            if name.is_empty() || name.starts_with('@') {
                return None;
            }
            all.push(quoted(&format!("{verb}_{kind}={name}")));
        }
    }
    Some(all)
}

/// An address and its mask.
fn network(bytes: &[u8]) -> Option<String> {
    let (address, mask) = bytes.split_at(bytes.len() / 2);
    let short = <[u8; 4]>::try_from(address).map(IpAddr::from);
    let address = short.or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from)).ok()?;
    Some(format!("{address}/{}", mask.iter().map(|byte| byte.count_ones()).sum::<u32>()))
}

/// The command that signs the successor of an issuer; `None` if Vault cannot.
async fn sign_command(source: Side<'_>, old: &Value) -> Result<Option<String>, Failure> {
    let Some(Certificate { signer, constraints: Some(constraints), .. }) = parse(old) else {
        return Ok(None);
    };
    let mut found = Vec::new();
    for (mount, _) in
        fields(&source.read("sys/mounts").await?).filter(|(_, it)| it["type"] == "pki")
    {
        for id in source.list(&format!("{mount}issuers")).await? {
            let issuer = source.read(&format!("{mount}issuer/{id}")).await?;
            if !text(&issuer["key_id"]).is_empty()
                && parse(&issuer).is_some_and(|it| it.subject == signer)
            {
                let is_in_chain =
                    texts(&old["ca_chain"]).iter().any(|it| issuer["certificate"] == *it);
                found.push((is_in_chain, quoted(&format!("{mount}issuer/{id}/sign-intermediate"))));
            }
        }
    }
    // After a rotation, two roots can have one name.
    let is_unique = found.len() == 1;
    let path = found.into_iter().find(|(is_in_chain, _)| *is_in_chain || is_unique);
    let more = constraints.join(" ");
    Ok(path.map(|(_, path)| format!("old write -field=certificate {path} csr=@ca.csr format=pem_bundle ttl=43800h {more} > ca.pem")))
}

/// Adds the steps of a mount. `roles` are the paths of its roles.
pub(super) async fn steps(
    source: Side<'_>,
    cluster: &Secrets<'_>,
    mount: &str,
    roles: &[String],
    report: &mut Report,
) -> Result<(), Failure> {
    let own = Side::Cluster(cluster);
    let at = |path: &str| quoted(&format!("{mount}{path}"));
    let can_sign = has_key(cluster, mount, "default").await?;
    if roles.is_empty() {
        // Clients read their root here, so it gets no successor.
        if !can_sign {
            report.step(mount, "Vault keeps the key of the authority. Keep a backup of Vault, to renew intermediates", []);
        }
        return Ok(());
    }
    for role in roles {
        let issuer = text(&own.read(role).await?["issuer_ref"]).to_owned();
        if !["", "default"].contains(&issuer.as_str()) && !has_key(cluster, mount, &issuer).await? {
            let why = "Vault keeps the key of its issuer. Add the key, or create an intermediate and set issuer_ref";
            report.step(role, why, []);
        }
    }
    if !can_sign {
        let why = "Vault keeps the key of the authority. If you have a copy, write it to config/ca. \
                   Otherwise create an intermediate under the old root";
        let name = quoted(&format!("common_name={} in Aspen", mount.trim_end_matches('/')));
        let sign =
            sign_command(source, &source.read(&format!("{mount}issuer/default")).await?).await?;
        let commands = [
            format!(
                "vault write -field=csr {} {name} > ca.csr; rm -f ca.pem",
                at("intermediate/generate/internal")
            ),
            sign.unwrap_or_else(|| {
                "# Sign ca.csr with your root and the old constraints, into ca.pem.".to_owned()
            }),
            format!("vault write {} certificate=@ca.pem", at("intermediate/set-signed")),
        ];
        report.step(mount, why, commands);
    } else if find(
        source,
        mount,
        &own.read(&format!("{mount}issuer/default")).await?["certificate"],
    )
    .await?
    .is_some()
    {
        return Ok(());
    }
    url_step(source, own, mount, report).await
}

/// A successor must not name the revocation list of its predecessor.
async fn url_step(
    source: Side<'_>,
    own: Side<'_>,
    mount: &str,
    report: &mut Report,
) -> Result<(), Failure> {
    let path = format!("{mount}config/urls");
    let urls = source.read(&path).await?;
    let has_own = own.read(&path).await?["enable_templating"] == true
        && !text(&own.read(&format!("{mount}config/cluster")).await?["path"]).is_empty();
    if !has_own && fields(&urls).any(|(_, list)| !texts(list).is_empty()) {
        let why = "These URLs lead to Vault's lists. Replace them, also in Terraform's files";
        let issuer = "{{cluster_path}}/issuer/{{issuer_id}}";
        let name = quoted(mount.trim_end_matches('/'));
        let commands = [
            format!("vault write {name}/config/cluster path=\"$VAULT_ADDR\"/v1/{name}"),
            format!(
                "vault write {name}/config/urls enable_templating=true ocsp_servers= \
                 issuing_certificates='{issuer}/der' crl_distribution_points='{issuer}/crl/der'"
            ),
        ];
        report.step(&path, why, commands);
    }
    Ok(())
}

//! Lists, shows, changes and deletes the authorities of a mount.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::authority::{AUTHORITIES, Authorities, Authority, DEFAULT, load};
use super::certificate::{decode, parse, serial_in};
use super::urls::Urls;
use crate::failure::{invalid, missing};
use crate::limits::MAX_NAME_BYTES;
use crate::{Arguments, Failure, Reply, Rows};

const ISSUING: &str = "issuing-certificates";
const USAGES: [&str; 4] = ["crl-signing", ISSUING, "ocsp-signing", "read-only"];

/// What happens to a certificate that would outlive its authority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum LateEnd {
    #[default]
    Err,
    Truncate,
}

/// The settings of an authority. The fields have the names of Vault.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) issuer_name: String,
    pub(super) leaf_not_after_behavior: LateEnd,
    usage: String,
    revocation_signature_algorithm: String,
    /// If it has any, they replace the addresses of the mount.
    #[serde(flatten)]
    pub(super) urls: Urls,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            issuer_name: String::new(),
            leaf_not_after_behavior: LateEnd::default(),
            usage: USAGES.join(","),
            revocation_signature_algorithm: String::new(),
            urls: Urls::default(),
        }
    }
}

impl Settings {
    pub(super) fn may_issue(&self) -> bool {
        self.usage.contains(ISSUING)
    }

    /// Takes over the arguments that are given, except for the name.
    fn update(&mut self, arguments: Arguments) -> Result<(), Failure> {
        if let Some(behavior) = arguments.value("leaf_not_after_behavior").filter(|it| *it != "") {
            self.leaf_not_after_behavior = LateEnd::deserialize(behavior)
                .map_err(|_| invalid("unsupported leaf_not_after_behavior: use err or truncate"))?;
        }
        if let Some(usages) = arguments.list("usage")? {
            let is_known = usages.len() <= USAGES.len()
                && usages.iter().all(|it| USAGES.contains(&it.as_str()));
            self.usage = usages.join(",");
            if !is_known || !self.usage.contains(USAGES[0]) {
                return Err(invalid(format!(
                    "usage must have crl-signing, and may have {}",
                    USAGES[1..].join(", ")
                )));
            }
        }
        // Each type of key signs its lists with one of these.
        let name = "revocation_signature_algorithm";
        arguments.only(
            name,
            &["SHA256WithRSA", "ECDSAWithSHA256", "ECDSAWithSHA384", "Ed25519", "PureEd25519"],
        )?;
        if let Some(algorithm) = arguments.text(name)? {
            algorithm.clone_into(&mut self.revocation_signature_algorithm);
        }
        self.urls.update(arguments, "enable_aia_url_templating")
    }
}

/// Whether a text can name a role, an authority or a key in a path.
pub(super) fn is_name(name: &str) -> bool {
    name.len() <= MAX_NAME_BYTES
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
}

/// Reads the name of an authority or a key, which may be empty.
pub(super) fn read_name<'c>(
    arguments: Arguments<'c>,
    argument: &str,
) -> Result<Option<&'c str>, Failure> {
    match arguments.text(argument)? {
        Some(name) if name == DEFAULT || !is_name(name) => Err(invalid(format!(
            "{argument} has letters, digits, '_', '-' and '.', and is not \"default\""
        ))),
        name => Ok(name),
    }
}

/// The failure of a read whose path names an unknown authority or key.
pub(super) fn not_found(_: Failure) -> Failure {
    missing()
}

/// A list of ids, with some fields of each.
pub(super) fn listed(info: Map<String, Value>) -> Result<Reply, Failure> {
    let keys: Vec<_> = info.keys().collect();
    if keys.is_empty() {
        Err(missing())
    } else {
        Ok(Reply::Data(json!({ "keys": keys, "key_info": info })))
    }
}

impl Authorities {
    /// Takes over the name and the settings that are given for an authority.
    pub(super) fn configure(&mut self, id: &str, arguments: Arguments) -> Result<(), Failure> {
        let name = read_name(arguments, "issuer_name")?;
        if name.is_some_and(|name| !name.is_empty() && self.find(name).is_ok_and(|it| it.id != id))
        {
            return Err(invalid("issuer name already in use: choose another issuer_name"));
        }
        let settings =
            &mut self.all.iter_mut().find(|it| it.id == id).ok_or_else(missing)?.settings;
        if let Some(name) = name {
            name.clone_into(&mut settings.issuer_name);
        }
        settings.update(arguments)
    }

    /// The id of an authority's key, or an empty text.
    pub(super) fn key_id(&self, authority: &Authority) -> &str {
        self.key_of(authority).map_or("", |key| &key.id)
    }

    fn shown(&self, reference: &str) -> Result<Reply, Failure> {
        let authority = self.find(reference).map_err(not_found)?;
        let mut shown = json!(authority.settings);
        let templating = shown.as_object_mut().and_then(|it| it.remove("enable_templating"));
        shown["enable_aia_url_templating"] = json!(templating);
        shown["issuer_id"] = json!(authority.id);
        shown["key_id"] = json!(self.key_id(authority));
        shown["certificate"] = json!(authority.certificate);
        shown["ca_chain"] = self.chain(authority).iter().map(|it| format!("{it}\n")).collect();
        shown["manual_chain"] = Value::Null;
        Ok(Reply::Data(shown))
    }

    pub(super) fn shown_default(&self) -> Reply {
        Reply::Data(
            json!({ "default": self.default, "default_follows_latest_issuer": self.default_follows_latest }),
        )
    }
}

pub(super) async fn list(rows: &Rows) -> Result<Reply, Failure> {
    let authorities = load(rows).await?;
    let mut info = Map::new();
    for authority in &authorities.all {
        let fields = json!({
            "issuer_name": authority.settings.issuer_name,
            "is_default": authority.id == authorities.default,
            "key_id": authorities.key_id(authority),
            "serial_number": serial_in(&parse(&decode(&authority.certificate)?)?),
        });
        info.insert(authority.id.clone(), fields);
    }
    listed(info)
}

pub(super) async fn show(rows: &Rows, reference: &str) -> Result<Reply, Failure> {
    load(rows).await?.shown(reference)
}

pub(super) async fn update(
    rows: &Rows,
    reference: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    arguments.accept_text("issuer_ref", reference);
    rows.edit(&AUTHORITIES, &rows.mount, |authorities| {
        let id = authorities.find(reference)?.id.clone();
        authorities.configure(&id, arguments)?;
        authorities.shown(&id)
    })
    .await
}

/// Deletes an authority. Its key and its revocations stay, so its import undoes this.
pub(super) async fn delete(rows: &Rows, reference: &str) -> Result<Reply, Failure> {
    rows.edit(&AUTHORITIES, &rows.mount, |authorities| {
        let id = authorities.find(reference).map(|it| it.id.clone()).unwrap_or_default();
        authorities.all.retain(|it| it.id != id);
        if authorities.default == id {
            authorities.default.clear();
        }
        Ok(Reply::Done)
    })
    .await
}

/// Chooses the default authority: the argument `default`, or else `usual`.
pub(super) async fn set_default(
    rows: &Rows,
    usual: Option<&str>,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let reference = arguments.text("default")?.filter(|it| !it.is_empty()).or(usual);
    let follows = arguments.flag("default_follows_latest_issuer")?;
    rows.edit(&AUTHORITIES, &rows.mount, |authorities| {
        authorities.default_follows_latest = follows.unwrap_or(authorities.default_follows_latest);
        let Some(reference) = reference else { return Ok(authorities.shown_default()) };
        let new = authorities.find(reference)?;
        // A repeated import from Vault must not stop a mount that has got an authority of its own meanwhile.
        if authorities.key_of(new).is_none() && authorities.signing_default().is_some() {
            arguments.warn(format!(
                "the default issuer stays as it is: {} has no private key here",
                new.label()
            ));
        } else {
            authorities.default = new.id.clone();
        }
        Ok(authorities.shown_default())
    })
    .await
}

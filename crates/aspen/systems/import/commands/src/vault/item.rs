//! The things that move: how each is read from either side, compared, and written to the cluster.

use aspen_command::Failure;
use aspen_secrets_commands::secrets_call::Secrets;
use serde_json::{Value, json};

use super::side::{Side, field, fields, pick, text, write};
use super::{kv, pki, transit};

/// Kinds move in this order, since later ones need earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Mount,
    Policy,
    Issuer,
    Revocations,
    Settings,
    Role,
    AppRole,
    Key,
    PlainSecret,
    Secret,
    /// The settings of a KV mount. Before the secrets, they would give old versions an end.
    Retention,
}

impl Kind {
    /// Its row in the report.
    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Mount => "mounts",
            Self::Policy => "policies",
            Self::Issuer => "CA certificates",
            Self::Revocations => "revocation lists",
            Self::Settings | Self::Retention => "settings",
            Self::Role | Self::AppRole => "roles",
            Self::Key => "Transit keys",
            Self::PlainSecret | Self::Secret => "secrets",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub(super) kind: Kind,
    /// With a slash at its end, such as `secret/` or `auth/approle/`.
    pub(super) mount: String,
    pub(super) name: String,
}

impl Item {
    /// Its path in Vault's API.
    pub(super) fn path(&self) -> String {
        let Self { kind, mount, name } = self;
        match kind {
            Kind::Mount if mount.starts_with("auth/") => {
                format!("sys/{}", mount.trim_end_matches('/'))
            }
            Kind::Mount => format!("sys/mounts/{}", mount.trim_end_matches('/')),
            Kind::Secret => format!("{mount}metadata/{name}"),
            Kind::Key => format!("{mount}keys/{name}"),
            Kind::Issuer => format!("{mount}issuer/{name}"),
            _ => format!("{mount}{name}"),
        }
    }

    /// Whether the cluster has only what each new cluster or mount has.
    pub(super) fn is_untouched(&self, found: &Value) -> bool {
        let is_unset = |value| plain(value).is_null();
        match self.kind {
            _ if found.is_null() => true,
            Kind::Mount => {
                is_unset(&found["default_lease_ttl"]) && is_unset(&found["max_lease_ttl"])
            }
            Kind::Settings if self.name == "config/crl" => {
                plain(&found["expiry"]) == plain(&json!("72h"))
            }
            Kind::Settings | Kind::Retention => fields(found).all(|(_, value)| is_unset(value)),
            kind => kind == Kind::Policy && found == aspen_secrets::DEFAULT_POLICY,
        }
    }

    /// Whether an interrupted copy explains what the cluster has.
    pub(super) fn is_partial(&self, wanted: &Value, found: &Value) -> bool {
        match self.kind {
            Kind::Secret => kv::is_part(wanted, found),
            Kind::Issuer => true,
            Kind::Key | Kind::PlainSecret | Kind::Policy => wanted == found,
            _ => self.is_untouched(found),
        }
    }

    /// Reads it; `null` if it does not exist. The cluster finds an issuer by the certificate in `wanted`.
    pub(super) async fn read(&self, side: Side<'_>, wanted: &Value) -> Result<Value, Failure> {
        let Self { kind, mount, name } = self;
        let path = self.path();
        match kind {
            Kind::Mount => read_mount(side, mount).await,
            Kind::Policy => Ok(field(side.read(&path).await?, "policy")),
            Kind::Issuer => pki::read_issuer(side, mount, name, wanted).await,
            Kind::Revocations => pki::read_revocations(side, mount).await,
            Kind::Key => transit::read(side, mount, name).await,
            Kind::Secret => kv::read(side, mount, name).await,
            Kind::Settings | Kind::Retention | Kind::Role | Kind::PlainSecret => {
                side.read(&path).await
            }
            Kind::AppRole => {
                let mut role = side.read(&path).await?;
                if role.is_object() {
                    role["role_id"] =
                        field(side.read(&format!("{path}/role-id")).await?, "role_id");
                }
                Ok(role)
            }
        }
    }

    /// What differs, in words that tell no secret; `None` if the cluster has what the source has.
    pub(super) fn difference(&self, wanted: &Value, found: &Value) -> Option<String> {
        let contents = |is_same: bool| (!is_same).then(|| "its contents".to_owned());
        match self.kind {
            _ if found.is_null() => contents(false),
            Kind::Policy | Kind::PlainSecret | Kind::Key => contents(wanted == found),
            Kind::Revocations => contents(pki::missing(wanted, found).is_empty()),
            Kind::Secret => contents(kv::has_same_versions(wanted, found))
                .or_else(|| different_settings(&wanted["settings"], &found["settings"])),
            _ => different_settings(wanted, found),
        }
    }

    pub(super) async fn copy(
        &self,
        source: Side<'_>,
        cluster: &Secrets<'_>,
        wanted: &Value,
        found: &Value,
    ) -> Result<(), Failure> {
        let Self { kind, mount, name } = self;
        let path = self.path();
        match kind {
            Kind::Mount => copy_mount(cluster, &path, wanted, found).await,
            Kind::Policy => write(cluster, &path, json!({ "policy": wanted })).await,
            Kind::Issuer => pki::copy_issuer(cluster, mount, wanted).await,
            Kind::Revocations => pki::copy_revocations(source, cluster, mount, wanted).await,
            Kind::Key => transit::copy(cluster, mount, name, wanted, found).await,
            Kind::Secret => kv::copy(cluster, mount, name, wanted, found).await,
            Kind::Settings | Kind::Retention | Kind::Role | Kind::AppRole | Kind::PlainSecret => {
                write(cluster, &path, wanted.clone()).await
            }
        }
    }
}

const TUNING: [&str; 3] = ["description", "default_lease_ttl", "max_lease_ttl"];

/// The engine of a mount in Vault's list, and the version of a KV engine.
pub(super) fn engine(mount: &Value) -> (&str, Option<&str>) {
    match text(&mount["type"]).trim_start_matches("ns_") {
        "kv" | "generic" => {
            ("kv", Some(if mount["options"]["version"] == "2" { "2" } else { "1" }))
        }
        other => (other, None),
    }
}

async fn read_mount(side: Side<'_>, mount: &str) -> Result<Value, Failure> {
    let (list, name) =
        mount.strip_prefix("auth/").map_or(("sys/mounts", mount), |name| ("sys/auth", name));
    let found = field(side.read(list).await?, name);
    if found.is_null() {
        return Ok(found);
    }
    let mut times = pick(&found["config"], &TUNING);
    let is_pki = found["type"] == "pki";
    if matches!(side, Side::Source(_)) && (is_pki || mount.starts_with("auth/")) {
        // The list has 0 for a limit of the whole server. Here only tokens have that limit too.
        let effective = side.read(&format!("sys/mounts/{mount}tune")).await?;
        let longest = effective["max_lease_ttl"].as_u64().unwrap_or_default();
        for name in ["default_lease_ttl", "max_lease_ttl"] {
            if let Some(seconds) = effective[name].as_u64().filter(|it| is_pki || *it < 768 * 3_600)
            {
                times[name] = json!(seconds.min(longest));
            }
        }
    }
    let mut mount = times;
    mount["description"] = found["description"].clone();
    mount["type"] = json!(engine(&found).0);
    mount["options"] = pick(&found["options"], &["version"]);
    Ok(mount)
}

/// Whether the cluster has another engine at the path of a mount.
pub(super) fn is_other_engine(wanted: &Value, found: &Value) -> bool {
    !found.is_null() && engine(wanted) != engine(found)
}

async fn copy_mount(
    cluster: &Secrets<'_>,
    path: &str,
    wanted: &Value,
    found: &Value,
) -> Result<(), Failure> {
    if found.is_null() {
        write(cluster, path, pick(wanted, &["type", "options"])).await?;
    }
    write(cluster, &format!("{path}/tune"), pick(wanted, &TUNING)).await
}

/// The names of the settings that both sides show, with different values. The cluster rejects a restriction
/// that it does not know, so the others restrict nothing.
pub(super) fn different_settings(wanted: &Value, found: &Value) -> Option<String> {
    let differs = |(name, value): &(&String, &Value)| {
        found.get(name).is_some_and(|own| plain(own) != plain(value))
    };
    let names = Vec::from_iter(fields(wanted).filter(differs).map(|(name, _)| name.as_str()));
    (!names.is_empty()).then(|| names.join(", "))
}

/// One form for the spellings of a setting: lists have no order, and all empty values are the same.
fn plain(value: &Value) -> Value {
    match value {
        Value::Array(items) if !items.is_empty() => {
            let mut items = items.clone();
            items.sort_by_key(Value::to_string);
            Value::Array(items)
        }
        Value::Array(_) => Value::Null,
        _ if [json!(""), json!(0), json!(false), json!({})].contains(value) => Value::Null,
        Value::String(text) => text
            .parse::<jiff::SignedDuration>()
            .map_or(value.clone(), |it| plain(&json!(it.as_secs()))),
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_differ_by_their_meaning() {
        let wanted =
            json!({ "ttl": "1h", "policies": ["b", "a"], "cidrs": null, "label": "x", "uses": 3 });
        let found = json!({ "ttl": 3600, "policies": ["a", "b"], "cidrs": [], "uses": 0 });
        assert_eq!(different_settings(&wanted, &found).as_deref(), Some("uses"));
    }
}

//! The mounts of a cluster: which engine or login method answers which paths.
//!
//! Invariant: no mount is below another one. Exactly the login methods are below `auth/`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::failure::invalid;
use crate::limits::{MAX_MOUNT_PATH_BYTES, MAX_MOUNTS};
use crate::random::{hex_id, uuid};
use crate::{Failure, Lifetimes};

/// First parts of paths that belong to the system.
const RESERVED_PATHS: [&str; 4] = ["sys", "identity", "cubbyhole", "token"];

/// The start of the paths of login methods.
pub(crate) const AUTH: &str = "auth/";
/// The login method that each cluster has.
pub(crate) const TOKEN_MOUNT: &str = "auth/token/";
/// The types of login methods that can be enabled. `jwt` and `oidc` are two names for one method.
pub(crate) const LOGIN_KINDS: [&str; 4] = ["approle", "jwt", "kubernetes", "oidc"];

/// The mounts by their path, which ends with a slash.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Mounts {
    pub(crate) all: BTreeMap<String, Mount>,
    /// Ids of mounts that were removed and whose rows are to be deleted.
    pub(crate) removed: Vec<String>,
}

/// A mount.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Mount {
    /// The id under which its rows are stored.
    pub(crate) id: String,
    uuid: String,
    /// The type of its engine.
    pub(crate) kind: String,
    pub(crate) description: String,
    /// The options, which its engine knows.
    pub(crate) options: Map<String, Value>,
    /// What `tune` sets.
    pub(crate) config: Map<String, Value>,
    /// Flags of Vault without an effect here. Terraform would replace a mount that forgets them.
    pub(crate) local: bool,
    pub(crate) seal_wrap: bool,
}

impl Mount {
    pub(crate) fn new(kind: &str, description: &str, options: Map<String, Value>) -> Self {
        Self {
            id: hex_id(),
            uuid: uuid(),
            kind: kind.to_owned(),
            description: description.to_owned(),
            options,
            config: Map::new(),
            local: false,
            seal_wrap: false,
        }
    }

    pub(crate) fn is_login(&self) -> bool {
        self.kind == "token" || LOGIN_KINDS.contains(&self.kind.as_str())
    }

    /// The name by which templates know the mount.
    pub(crate) fn accessor(&self) -> String {
        let start = if self.is_login() { "auth_" } else { "" };
        format!("{start}{}_{}", self.kind, &self.id[..8.min(self.id.len())])
    }

    /// The limits that `tune` has set.
    pub(crate) fn lifetimes(&self) -> Lifetimes {
        let seconds = |name| self.config.get(name).and_then(Value::as_u64).unwrap_or_default();
        Lifetimes { usual: seconds("default_lease_ttl"), longest: seconds("max_lease_ttl") }
    }

    /// The mount as Vault shows it.
    pub(crate) fn shown(&self) -> Value {
        let options = if self.options.is_empty() { Value::Null } else { json!(self.options) };
        let mut config = Map::from_iter([
            ("default_lease_ttl".to_owned(), json!(0)),
            ("max_lease_ttl".to_owned(), json!(0)),
            ("force_no_cache".to_owned(), json!(false)),
        ]);
        if self.is_login() {
            config.insert("token_type".to_owned(), json!("default-service"));
        }
        config.extend(self.config.clone());
        json!({
            "accessor": self.accessor(),
            "config": config,
            "description": self.description,
            "external_entropy_access": false,
            "local": self.local,
            "options": options,
            "seal_wrap": self.seal_wrap,
            "type": self.kind,
            "uuid": self.uuid,
        })
    }
}

impl Mounts {
    /// The mounts of a new cluster.
    pub(crate) fn initial() -> Self {
        let versioned = Map::from_iter([("version".to_owned(), json!("2"))]);
        let all = [
            ("secret/", Mount::new("kv", "key/value secret storage", versioned)),
            ("transit/", Mount::new("transit", "encryption as a service", Map::new())),
            (TOKEN_MOUNT, Mount::new("token", "token based credentials", Map::new())),
            ("pki/", Mount::new("pki", "certificates", Map::new())),
        ];
        let all = all.into_iter().map(|(path, mount)| (path.to_owned(), mount));
        Self { all: all.collect(), ..Self::default() }
    }

    pub(crate) fn has_id(&self, id: &str) -> bool {
        self.all.values().any(|mount| mount.id == id)
    }

    /// The mount that answers a path, its own path, and the rest.
    pub(crate) fn find<'p>(&self, path: &'p str) -> Option<(&str, &Mount, &'p str)> {
        let ends = path.match_indices('/').map(|(at, _)| (&path[..at], &path[at + 1..]));
        ends.chain([(path, "")]).find_map(|(start, rest)| {
            let (path, mount) = self.all.get_key_value(&format!("{start}/"))?;
            Some((path.as_str(), mount, rest))
        })
    }

    /// Checks the path of a new mount, which ends with a slash.
    pub(crate) fn check_free(&self, path: &str) -> Result<(), Failure> {
        let first = path.split('/').next().unwrap_or_default();
        // Policies find the names of roles by the word before them.
        let hides_role = path.starts_with(AUTH) && path.split('/').skip(2).any(|it| it == "role");
        if first.is_empty() || RESERVED_PATHS.contains(&first) || hides_role {
            return Err(invalid(format!("cannot mount at {path:?}: choose another path")));
        }
        if path.trim_end_matches('/').len() > MAX_MOUNT_PATH_BYTES {
            return Err(invalid(format!(
                "a mount's path has at most {MAX_MOUNT_PATH_BYTES} bytes"
            )));
        }
        if let Some(other) =
            self.all.keys().find(|own| path.starts_with(*own) || own.starts_with(path))
        {
            return Err(invalid(format!("path is already in use at {other}")));
        }
        if self.all.len() >= MAX_MOUNTS {
            Err(invalid(format!("there are {MAX_MOUNTS} mounts; disable one first")))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_belongs_to_its_mount() {
        let mut mounts = Mounts::initial();
        mounts.all.insert("team/a/".to_owned(), Mount::new("kv", "", Map::new()));
        let find = |path| mounts.find(path).map(|(path, _, rest)| (path, rest));
        assert_eq!(find("secret/data/app"), Some(("secret/", "data/app")));
        assert_eq!(find("secret"), Some(("secret/", "")));
        assert_eq!(find("team/a/b/c"), Some(("team/a/", "b/c")));
        assert_eq!((find("secrets/a"), find("team"), find("")), (None, None, None));
        for taken in ["secret/", "secret/a/", "team/", "sys/a/", "/"] {
            assert!(mounts.check_free(taken).is_err(), "{taken}");
        }
        assert!(mounts.check_free("team/b/").is_ok());
    }
}

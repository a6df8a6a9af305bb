//! A plugin's manifest (`plugin.json`), and the fields that an installation adds.

use std::collections::BTreeSet;

use aspen_api::{Over, Prefix};
use aspen_wasm_guest_sdk::Request;
use semver::Version;
use serde::{Deserialize, Serialize};

use crate::limits::{
    MAX_PLUGIN_CALL_TIME, MAX_PLUGIN_DESCRIPTION_BYTES, MAX_PLUGIN_FUEL, MAX_PLUGIN_HANDLES,
    MAX_PLUGIN_INSTANCES, MAX_PLUGIN_LIST, MAX_PLUGIN_MEMORY_BYTES, MAX_PLUGIN_NAME_BYTES,
    MAX_PLUGIN_TAG_BYTES,
};
use crate::{BadSignature, Signature};

/// The services that a manifest can list for `service_execute`.
pub const SERVICES: [&str; 5] = ["counter", "lock", "queue", "ratelimit", "sequence"];
/// Stands in a manifest's services before each hook, or type of events, that the plugin may trigger.
pub const HOOK_SERVICE: &str = "hook:";

/// A plugin's `plugin.json`. Every field but `name` and `handles` may be absent.
///
/// Signatures cover this JSON. So a field that is added later is left out while it has its default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// 1 to 128 letters, digits, `_` and `-`; unique in the cluster.
    pub name: String,
    /// A semantic version.
    #[serde(default = "first_version")]
    pub version: String,
    /// The requests that the plugin answers: `Ping`, `ReadKey`, `WriteKey`, `DeleteKey`, `CompareAndSwapKey`,
    /// `CompareAndDeleteKey`, or `custom:NAME`.
    pub handles: Vec<String>,
    /// The order among plugins, 900 to 999.
    #[serde(default = "usual_priority")]
    pub priority: u32,
    /// The beginnings of the keys that are the plugin's own, each with `:` or `/` at its end. None means
    /// `__plugin:NAME:`.
    #[serde(default)]
    pub kv_prefixes: Vec<String>,
    /// The beginnings of the names of the documents that it may use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doc_prefixes: Vec<String>,
    /// What the plugin may do.
    #[serde(default)]
    pub permissions: Permissions,
    /// The [`SERVICES`] that it may use under its `kv_prefixes`, and `hook:NAME` for each hook that it may
    /// trigger.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// Units of fuel for each call; about one for each instruction.
    #[serde(default)]
    pub fuel_limit: Option<u64>,
    /// Bytes of memory of an instance.
    #[serde(default)]
    pub memory_limit: Option<u64>,
    /// Seconds for each call.
    #[serde(default)]
    pub execution_timeout_secs: Option<u64>,
    /// Instances on each node, which take as many calls at once.
    #[serde(default)]
    pub max_instances: Option<u32>,
    /// What the plugin is for.
    #[serde(default)]
    pub description: Option<String>,
    /// Who wrote it.
    #[serde(default)]
    pub author: Option<String>,
    /// Words to find it by.
    #[serde(default)]
    pub tags: Vec<String>,
    /// The lowest version of the host's functions that it can work with.
    #[serde(default)]
    pub min_api_version: Option<String>,
    /// The plugins that it needs.
    #[serde(default)]
    pub dependencies: Vec<Dependency>,
}

/// Another plugin that a plugin needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// Its name.
    pub name: String,
    /// Its lowest version.
    #[serde(default)]
    pub min_version: Option<String>,
    /// Whether the plugin also works without it.
    #[serde(default)]
    pub optional: bool,
}

macro_rules! permissions {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// What a plugin may do. Everything else is refused.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct Permissions {
            $($(#[$doc])* pub $name: bool,)*
        }

        impl Permissions {
            /// The names of all permissions.
            pub const NAMES: &'static [&'static str] = &[$(stringify!($name)),*];

            /// All permissions.
            pub fn all() -> Self {
                Self { $($name: true),* }
            }

            /// The permissions that both have.
            pub fn and(&self, other: &Self) -> Self {
                Self { $($name: self.$name && other.$name),* }
            }

            /// The permissions that either has.
            pub fn or(&self, other: &Self) -> Self {
                Self { $($name: self.$name || other.$name),* }
            }

            /// Whether a permission is given, by its name.
            pub fn has(&self, name: &str) -> bool {
                [$((stringify!($name), self.$name)),*].contains(&(name, true))
            }

            /// The names of the given permissions.
            pub fn names(&self) -> Vec<&'static str> {
                [$((stringify!($name), self.$name)),*]
                    .into_iter()
                    .filter_map(|(name, is_given)| is_given.then_some(name))
                    .collect()
            }
        }
    };
}

permissions! {
    /// Read keys under its prefixes.
    kv_read,
    /// Change keys under its prefixes.
    kv_write,
    /// Read any blob whose hash it knows.
    blob_read,
    /// Store blobs.
    blob_write,
    /// Know which node leads.
    cluster_info,
    /// Get random bytes.
    randomness,
    /// Sign with the key of the node.
    signing,
    /// Run timers.
    timers,
    /// Hear of events: the keys and small values of everyone. List hooks, and trigger the hooks in `services`.
    hooks,
    /// Read and list documents under its prefixes, with their history.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    doc_read,
    /// Create and change these documents.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    doc_write,
    /// Delete these documents with their history.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    doc_delete,
    /// Know the followed clusters, and which of them wrote a key that it may read.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    federation_info,
    /// Read keys under its prefixes with SQL.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    sql_query,
}

/// A manifest and what its installation has added, as nodes keep it under `plugins/handlers/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstalledManifest {
    /// What the author says.
    #[serde(flatten)]
    pub manifest: Manifest,
    /// BLAKE3 of the module, in hexadecimal digits.
    pub wasm_hash: String,
    /// The hash of the blob with the module.
    pub blob: String,
    /// Whether nodes run it.
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// The name in the module, if it was installed under another one.
    #[serde(default)]
    pub guest_name: Option<String>,
    /// Who vouches for it.
    #[serde(default)]
    pub signature: Option<Signature>,
}

/// What an administrator grants a plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// What it may do.
    pub permissions: Permissions,
    /// The beginnings of its keys.
    pub kv_prefixes: BTreeSet<String>,
    /// The beginnings of the names of its documents.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub doc_prefixes: BTreeSet<String>,
    /// Its services, and the hooks that it may trigger.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub services: BTreeSet<String>,
}

fn first_version() -> String {
    "0.1.0".into()
}

fn usual_priority() -> u32 {
    950
}

fn enabled() -> bool {
    true
}

/// The prefix of a plugin whose manifest names none.
pub fn default_prefix(name: &str) -> String {
    format!("__plugin:{name}:")
}

/// Whether a handle is that of a custom request.
pub fn is_custom(handle: &str) -> bool {
    handle.strip_prefix("custom:").is_some_and(|name| !name.is_empty())
}

fn is_name(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    (1..=MAX_PLUGIN_NAME_BYTES).contains(&text.len()) && text.bytes().all(is_letter)
}

impl Manifest {
    /// Reads a `plugin.json`. Also returns the names of fields that have no meaning.
    pub fn parse(json: &str) -> Result<(Self, Vec<String>), serde_json::Error> {
        let manifest: Self = serde_json::from_str(json)?;
        let written: serde_json::Value = serde_json::from_str(json)?;
        // With these values, no field is left out.
        let permissions = Permissions::all();
        let doc_prefixes = vec![String::new()];
        let services = vec![String::new()];
        let known =
            serde_json::to_value(Self { permissions, doc_prefixes, services, ..manifest.clone() })?;
        Ok((manifest, unknown_fields("", &written, &known)))
    }

    /// The beginnings of the plugin's keys; never none.
    pub fn prefixes(&self) -> Vec<String> {
        if self.kv_prefixes.is_empty() {
            vec![default_prefix(&self.name)]
        } else {
            self.kv_prefixes.clone()
        }
    }

    /// What the plugin asks for.
    pub fn rights(&self) -> Rights {
        let kv_prefixes = self.prefixes().into_iter().collect();
        let doc_prefixes = self.doc_prefixes.iter().cloned().collect();
        let services = self.services.iter().cloned().collect();
        Rights { permissions: self.permissions, kv_prefixes, doc_prefixes, services }
    }

    /// The declared prefixes that belong to services of the cluster. Only plugins of trusted authors may have
    /// them.
    pub fn reserved_prefixes(&self) -> Vec<&str> {
        let own = default_prefix(&self.name);
        let is_reserved = |text: &&str| {
            let range = text.parse::<Prefix>().map(aspen_api::KeyRange::from);
            let is_reserved =
                range.is_ok_and(|range| Over::Range(&range).reserved_prefix().is_some());
            is_reserved && **text != *own
        };
        self.kv_prefixes.iter().map(String::as_str).filter(is_reserved).collect()
    }

    /// Everything that is wrong, each with the name of its field.
    pub fn problems(&self) -> Vec<String> {
        let mut found = Vec::new();
        let mut check = |is_right: bool, text: String| found.extend((!is_right).then_some(text));
        check(is_name(&self.name), "name: use 1 to 128 letters, digits, _ and -".into());
        check(
            Version::parse(&self.version).is_ok(),
            format!("version: {:?} is no semantic version such as 1.2.3", self.version),
        );
        check(
            (900..=999).contains(&self.priority),
            format!("priority: {} is not between 900 and 999", self.priority),
        );
        let handles = self.handles.len();
        check(
            (1..=MAX_PLUGIN_HANDLES).contains(&handles),
            format!("handles: list 1 to {MAX_PLUGIN_HANDLES} requests, not {handles}"),
        );
        for handle in &self.handles {
            let is_known = Request::NAMES.contains(&handle.as_str()) || is_custom(handle);
            let names = Request::NAMES.join(", ");
            check(
                is_known,
                format!("handles: no request is called {handle:?}; use custom:NAME, {names}"),
            );
        }
        for prefix in &self.kv_prefixes {
            let is_right = prefix.ends_with([':', '/']) && prefix.parse::<Prefix>().is_ok();
            check(is_right, format!("kv_prefixes: {prefix:?} must end with : or /"));
        }
        self.check_documents(&mut check);
        self.check_services(&mut check);
        self.check_limits(&mut check);
        self.check_lists(&mut check);
        found
    }

    fn check_documents(&self, check: &mut impl FnMut(bool, String)) {
        for prefix in &self.doc_prefixes {
            let is_right = aspen_documents::check_name(prefix).is_ok();
            check(
                is_right,
                format!(
                    "doc_prefixes: {prefix:?} must have 1 to 256 letters, digits and / . _ - @"
                ),
            );
        }
        let Permissions { doc_read, doc_write, doc_delete, .. } = self.permissions;
        check(
            !(self.doc_prefixes.is_empty() && (doc_read || doc_write || doc_delete)),
            "doc_prefixes: permissions for documents need a prefix, such as \"notes/\"".into(),
        );
    }

    fn check_services(&self, check: &mut impl FnMut(bool, String)) {
        for service in &self.services {
            let hook = service.strip_prefix(HOOK_SERVICE);
            let is_hook = hook.is_some_and(|name| is_name(&name.replace('.', "_")));
            check(
                is_hook || SERVICES.contains(&service.as_str()),
                format!("services: {service:?} is unknown; use hook:NAME, {}", SERVICES.join(", ")),
            );
            check(
                !is_hook || self.permissions.hooks,
                format!("services: {service} needs the permission hooks"),
            );
        }
    }

    fn check_limits(&self, check: &mut impl FnMut(bool, String)) {
        for (name, asked, most) in [
            ("fuel_limit", self.fuel_limit, MAX_PLUGIN_FUEL),
            ("memory_limit", self.memory_limit, MAX_PLUGIN_MEMORY_BYTES),
            ("execution_timeout_secs", self.execution_timeout_secs, MAX_PLUGIN_CALL_TIME.as_secs()),
            ("max_instances", self.max_instances.map(u64::from), MAX_PLUGIN_INSTANCES.into()),
        ] {
            let is_right = asked.is_none_or(|asked| (1..=most).contains(&asked));
            check(is_right, format!("{name}: {} is not between 1 and {most}", asked.unwrap_or(0)));
        }
    }

    fn check_lists(&self, check: &mut impl FnMut(bool, String)) {
        for (name, len) in [
            ("kv_prefixes", self.kv_prefixes.len()),
            ("doc_prefixes", self.doc_prefixes.len()),
            ("services", self.services.len()),
            ("tags", self.tags.len()),
            ("dependencies", self.dependencies.len()),
        ] {
            check(
                len <= MAX_PLUGIN_LIST,
                format!("{name}: at most {MAX_PLUGIN_LIST} are possible"),
            );
        }
        let texts = [
            ("description", &self.description, MAX_PLUGIN_DESCRIPTION_BYTES),
            ("author", &self.author, MAX_PLUGIN_NAME_BYTES),
        ];
        for (name, text, most) in texts {
            let len = text.as_ref().map_or(0, String::len);
            check(len <= most, format!("{name}: {len} bytes are more than {most}"));
        }
        for tag in &self.tags {
            let is_right = (1..=MAX_PLUGIN_TAG_BYTES).contains(&tag.len());
            check(
                is_right,
                format!("tags: {tag:?} does not have 1 to {MAX_PLUGIN_TAG_BYTES} bytes"),
            );
        }
        let is_version =
            |text: &Option<String>| text.as_ref().is_none_or(|text| Version::parse(text).is_ok());
        check(is_version(&self.min_api_version), "min_api_version: no semantic version".into());
        for dependency in &self.dependencies {
            let name = &dependency.name;
            check(is_name(name), format!("dependencies: {name:?} is no name of a plugin"));
            check(name != &self.name, "dependencies: a plugin cannot need itself".into());
            let is_right = is_version(&dependency.min_version);
            check(is_right, format!("dependencies: min_version of {name} is no semantic version"));
        }
    }
}

impl InstalledManifest {
    /// Checks the signature, if there is one. It covers the name that the author has given.
    pub fn check_signature(&self) -> Result<(), BadSignature> {
        let Some(signature) = &self.signature else { return Ok(()) };
        let name = self.guest_name.as_ref().unwrap_or(&self.manifest.name).clone();
        signature.check(&self.wasm_hash, &Manifest { name, ..self.manifest.clone() })
    }
}

impl Rights {
    /// These rights and others together.
    pub fn with(&self, others: &Self) -> Self {
        let kv_prefixes = self.kv_prefixes.union(&others.kv_prefixes).cloned().collect();
        let doc_prefixes = self.doc_prefixes.union(&others.doc_prefixes).cloned().collect();
        let services = self.services.union(&others.services).cloned().collect();
        Self {
            permissions: self.permissions.or(&others.permissions),
            kv_prefixes,
            doc_prefixes,
            services,
        }
    }

    /// What `asked` has beyond these rights, as text for people.
    pub fn missing(&self, asked: &Self) -> Vec<String> {
        let own = self.permissions.names();
        let permissions = asked.permissions.names().into_iter().filter(|name| !own.contains(name));
        let mut missing: Vec<_> = permissions.map(str::to_owned).collect();
        for (items, own, asked) in [
            ("keys", &self.kv_prefixes, &asked.kv_prefixes),
            ("documents", &self.doc_prefixes, &asked.doc_prefixes),
        ] {
            let new = asked.iter().filter(|prefix| !own.iter().any(|own| prefix.starts_with(own)));
            missing.extend(new.map(|prefix| format!("{items} under {prefix}")));
        }
        let services = asked.services.difference(&self.services);
        missing.extend(services.map(|service| format!("service {service}")));
        missing
    }
}

/// The fields that were written but not understood, with their location.
fn unknown_fields(at: &str, written: &serde_json::Value, known: &serde_json::Value) -> Vec<String> {
    let (Some(written), Some(known)) = (written.as_object(), known.as_object()) else {
        return Vec::new();
    };
    let each = written.iter().flat_map(|(name, value)| match known.get(name) {
        None => vec![format!("{at}{name}")],
        Some(known) => unknown_fields(&format!("{at}{name}."), value, known),
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_short_manifest_has_defaults() {
        let (manifest, unknown) =
            Manifest::parse(r#"{"name":"a","handles":["Ping"],"permissions":{"kv_read":true}}"#)
                .unwrap();
        assert_eq!((manifest.problems(), unknown), (vec![], vec![]));
        assert_eq!((manifest.priority, &manifest.version[..]), (950, "0.1.0"));
        assert_eq!(manifest.prefixes(), ["__plugin:a:"]);
        assert_eq!(manifest.permissions.names(), ["kv_read"]);
        assert_eq!(manifest.reserved_prefixes(), Vec::<&str>::new());
    }

    #[test]
    fn all_problems_are_named_at_once() {
        let json = r#"{
            "name": "a b", "version": "1", "handles": ["ping", "custom:"], "priority": 5,
            "kv_prefixes": ["app", ""], "fuel_limit": 0, "max_instances": 33,
            "tags": [""], "min_api_version": "x", "color": 1, "permissions": { "http": true },
            "dependencies": [{ "name": "a b" }]
        }"#;
        let (manifest, unknown) = Manifest::parse(json).unwrap();
        assert_eq!(unknown, ["color", "permissions.http"]);
        let problems = manifest.problems();
        let fields: Vec<_> = problems.iter().map(|text| text.split(':').next().unwrap()).collect();
        let expected = [
            "name",
            "version",
            "priority",
            "handles",
            "handles",
            "kv_prefixes",
            "kv_prefixes",
            "fuel_limit",
            "max_instances",
            "tags",
            "min_api_version",
            "dependencies",
            "dependencies",
        ];
        assert_eq!(fields, expected, "{problems:#?}");
    }

    #[test]
    fn more_rights_are_found() {
        let rights = |permissions, prefixes: &[&str]| Rights {
            permissions,
            kv_prefixes: prefixes.iter().map(|text| text.to_string()).collect(),
            ..Rights::default()
        };
        let read = Permissions { kv_read: true, ..Permissions::default() };
        let own = rights(read, &["a:"]);
        assert_eq!(own.missing(&rights(read, &["a:b:"])), Vec::<String>::new());
        let more = rights(Permissions { kv_write: true, ..read }, &["a:", "b:"]);
        assert_eq!(own.missing(&more), ["kv_write", "keys under b:"]);
        assert_eq!(own.with(&more).missing(&more), Vec::<String>::new());
    }

    #[test]
    fn documents_are_more_rights_and_keep_older_signatures_valid() {
        let json =
            r#"{"name":"a","handles":["Ping"],"doc_prefixes":[],"permissions":{"doc_read":false}}"#;
        let (old, unknown) = Manifest::parse(json).unwrap();
        let signed = serde_json::to_string(&old).unwrap();
        assert!(unknown.is_empty() && !signed.contains("doc_") && !signed.contains("federation"));
        let mut new = old.clone();
        new.permissions.doc_read = true;
        for (prefixes, problems) in [(vec![], 1), (vec![""], 1), (vec!["notes/"], 0)] {
            new.doc_prefixes = prefixes.into_iter().map(String::from).collect();
            assert_eq!(new.problems().len(), problems);
        }
        assert_eq!(old.rights().missing(&new.rights()), ["doc_read", "documents under notes/"]);
        assert_eq!(old.rights().with(&new.rights()), new.rights());
    }

    #[test]
    fn services_are_more_rights_and_keep_older_signatures_valid() {
        let json = r#"{"name":"a","handles":["Ping"],"services":[],"permissions":{"hooks":true}}"#;
        let (old, unknown) = Manifest::parse(json).unwrap();
        let signed = serde_json::to_string(&old).unwrap();
        assert!(unknown.is_empty() && !signed.contains("services") && !signed.contains("sql"));
        let mut new = old.clone();
        for (service, problems) in
            [("Lock", 1), ("hook:", 1), ("hook:*", 1), ("lock", 0), ("hook:a.b", 0)]
        {
            new.services = vec![service.into()];
            assert_eq!(new.problems().len(), problems, "{service}");
        }
        assert_eq!(old.rights().missing(&new.rights()), ["service hook:a.b"]);
        assert_eq!(old.rights().with(&new.rights()), new.rights());
    }

    #[test]
    fn prefixes_of_services_are_reserved() {
        let json = r#"{"name":"a","handles":["Ping"],"kv_prefixes":["dns:","app:","__plugin:a:","_sys:x/"]}"#;
        let (manifest, _) = Manifest::parse(json).unwrap();
        assert_eq!(manifest.reserved_prefixes(), ["dns:", "_sys:x/"]);
    }
}

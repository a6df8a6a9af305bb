//! Reads the settings of a mount from the arguments of a call.

use serde_json::{Map, Value, json};

use crate::failure::invalid;
use crate::mounts::Mount;
use crate::{Arguments, Failure};

/// Maximum size in bytes of a description, and of each list in the settings.
const MAX_DESCRIPTION_BYTES: usize = 1 << 10;
/// Lists without an effect: the audit log has no values, and each endpoint knows its headers.
const IGNORED_LISTS: [&str; 4] = [
    "audit_non_hmac_request_keys",
    "audit_non_hmac_response_keys",
    "passthrough_request_headers",
    "allowed_response_headers",
];

/// The mount that the arguments describe.
pub(super) fn wanted(arguments: Arguments<'_>) -> Result<Mount, Failure> {
    let kind = arguments.text("type")?.filter(|kind| !kind.is_empty());
    let kind = kind.ok_or_else(|| invalid("backend type must be specified as a string"))?;
    let mut options = options(arguments)?;
    // The type may name the version of KV.
    let (kind, version) = match kind {
        "kv-v2" => ("kv", Some("2")),
        "kv-v1" | "generic" => ("kv", Some("1")),
        other => (other, None),
    };
    if let Some(version) = version
        && options.insert("version".to_owned(), json!(version)).is_some_and(|own| own != version)
    {
        return Err(invalid("type and options name different versions: use the type kv"));
    }
    let mut mount = Mount::new(kind, &description(arguments)?.unwrap_or_default(), options);
    arguments.ignore(&["local", "seal_wrap", "plugin_version"]);
    let flags = [(&mut mount.local, "local"), (&mut mount.seal_wrap, "seal_wrap")];
    arguments.assign(Arguments::flag, flags)?;
    if let Some(config) = arguments.object("config")? {
        mount.config = wanted_config(config)?;
        mount.config.retain(|_, seconds| *seconds != 0);
    }
    Ok(mount)
}

pub(super) fn description(arguments: Arguments<'_>) -> Result<Option<String>, Failure> {
    match arguments.text("description")? {
        Some(text) if text.len() > MAX_DESCRIPTION_BYTES => {
            Err(invalid(format!("a description has at most {MAX_DESCRIPTION_BYTES} bytes")))
        }
        text => Ok(text.map(str::to_owned)),
    }
}

/// The options of a mount. Only KV has one.
pub(super) fn options(arguments: Arguments<'_>) -> Result<Map<String, Value>, Failure> {
    let Some(options) = arguments.object("options")? else { return Ok(Map::new()) };
    match options.number("version")? {
        None | Some(0) => Ok(Map::new()),
        Some(version @ 1..=2) => {
            Ok(Map::from_iter([("version".to_owned(), json!(version.to_string()))]))
        }
        Some(_) => Err(invalid("options: version must be 1 or 2")),
    }
}

/// The times of a mount in seconds; 0 is the default. They limit certificates and tokens.
pub(super) fn wanted_config(arguments: Arguments<'_>) -> Result<Map<String, Value>, Failure> {
    let mut config = labels(arguments)?;
    for name in ["default_lease_ttl", "max_lease_ttl"] {
        let seconds = match arguments.value(name).and_then(Value::as_str) {
            // Vault's client sends it for a time that stays as it is.
            Some("") => None,
            Some("system") => Some(0),
            _ => arguments.seconds(name)?,
        };
        config.extend(seconds.map(|seconds| (name.to_owned(), json!(seconds))));
    }
    Ok(config)
}

/// The settings that change nothing here. A mount keeps them, since Terraform compares them.
fn labels(arguments: Arguments<'_>) -> Result<Map<String, Value>, Failure> {
    let mut config = Map::new();
    for (name, values) in [
        ("listing_visibility", ["hidden", "unauth"]),
        ("token_type", ["default-service", "service"]),
    ] {
        arguments.only(name, &values)?;
        let text = arguments.text(name)?.filter(|text| values.contains(text));
        config.extend(text.map(|text| (name.to_owned(), json!(text))));
    }
    if arguments.text("listing_visibility")? == Some("unauth") {
        arguments.ignore(&["listing_visibility"]);
    }
    // Rows are never cached.
    if arguments.flag("force_no_cache")? == Some(true) {
        config.insert("force_no_cache".to_owned(), json!(true));
    }
    arguments.ignore(&["plugin_version"]);
    for name in IGNORED_LISTS {
        let Some(items) = arguments.list(name)? else { continue };
        if items.join(",").len() > MAX_DESCRIPTION_BYTES {
            return Err(invalid(format!("{name} has at most {MAX_DESCRIPTION_BYTES} bytes")));
        }
        if !items.is_empty() {
            arguments.ignore(&[name]);
        }
        config.insert(name.to_owned(), json!(items));
    }
    Ok(config)
}

//! Installing a plugin, or a new version of it.

use aspen_api::{ApiError, ErrorCode};
use aspen_plugin_api::limits::{MAX_MANIFEST_BYTES, MAX_PLUGINS};
use aspen_plugin_api::requests::{InstallPlugin, PluginInstalled};
use aspen_plugin_api::{InstalledManifest, Manifest};

use super::rules::{asked, lines, refuse};
use crate::catalog::{Catalog, Plugin};

pub(super) fn install(
    catalog: &mut Catalog,
    request: &InstallPlugin,
) -> Result<PluginInstalled, ApiError> {
    let version = read(request)?;
    let old = catalog.clone();
    let manifest = version.manifest.clone();
    let name = &manifest.name;
    let present = old.plugins.get(name);
    if present.is_none() && old.plugins.len() >= MAX_PLUGINS {
        let text = format!("the cluster has {MAX_PLUGINS} plugins, which is the limit; remove one");
        return refuse(ErrorCode::Conflict, text);
    }
    catalog.check_prefixes(&version)?;
    let asked = present.map(|present| asked(present, &version)).unwrap_or_default();
    let must_wait = !asked.is_empty() && !request.is_approved;
    put(catalog, version, must_wait);
    let problems = if must_wait {
        // They are looked for again when the version is approved.
        Vec::new()
    } else {
        catalog.new_problems(&old, name)
    };
    if !problems.is_empty() && !request.is_forced {
        let text = format!("{}; install it, or use --force", problems.join("; "));
        return refuse(ErrorCode::Conflict, text);
    }
    let warnings = lines(problems.into_iter().chain(absent_optional(catalog, &manifest)));
    if request.is_check_only {
        *catalog = old;
    }
    let asked = if must_wait { lines(asked) } else { Vec::new() };
    Ok(PluginInstalled { asked, warnings })
}

/// The manifest of a request, if nothing is wrong with it.
fn read(request: &InstallPlugin) -> Result<InstalledManifest, ApiError> {
    let invalid = |text: String| ApiError::new(ErrorCode::InvalidRequest, text);
    let version: InstalledManifest = serde_json::from_str(&request.manifest)
        .map_err(|error| invalid(format!("the manifest cannot be read: {error}")))?;
    let mut problems = version.manifest.problems();
    let is_hash = |text: &str| text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit());
    if !request.is_check_only && !is_hash(&version.blob) {
        problems.push("blob: no hash of a blob".into());
    }
    if !is_hash(&version.wasm_hash) {
        problems.push("wasm_hash: no BLAKE3 hash with 64 hexadecimal digits".into());
    }
    // Defaults make the stored text longer than the received text.
    let len = serde_json::to_vec(&version).map_or(usize::MAX, |json| json.len());
    if len > MAX_MANIFEST_BYTES {
        problems.push(format!("the manifest has {len} bytes, more than {MAX_MANIFEST_BYTES}"));
    }
    if !problems.is_empty() {
        return Err(invalid(format!("invalid manifest: {}", problems.join("; "))));
    }
    version.check_signature().map_err(|error| invalid(error.to_string()))?;
    Ok(version)
}

/// Stores a version. Nothing changes if it is there already.
fn put(catalog: &mut Catalog, version: InstalledManifest, must_wait: bool) {
    let name = version.manifest.name.clone();
    let Some(present) = catalog.plugins.get_mut(&name) else {
        let grant = version.manifest.rights();
        let pending = None;
        let previous = Vec::new();
        let plugin = Plugin { installed: version, grant, reloads: 0, pending, previous };
        catalog.plugins.insert(name, plugin);
        return;
    };
    if must_wait {
        present.pending = Some(version);
        return;
    }
    present.pending = None;
    present.grant = present.grant.with(&version.manifest.rights());
    present.replace(version);
}

/// The plugins that a plugin would use and that are not there.
fn absent_optional(catalog: &Catalog, manifest: &Manifest) -> Vec<String> {
    let runs = |name: &str| catalog.plugins.get(name).is_some_and(|other| other.installed.enabled);
    let needed =
        manifest.dependencies.iter().filter(|needed| needed.optional && !runs(&needed.name));
    needed
        .map(|needed| {
            format!("{} works without {}, which is not installed", manifest.name, needed.name)
        })
        .collect()
}

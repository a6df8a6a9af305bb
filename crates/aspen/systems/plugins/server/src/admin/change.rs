//! Changing and listing installed plugins.

use aspen_api::{ApiError, ErrorCode};
use aspen_plugin_api::InstalledManifest;
use aspen_plugin_api::requests::{
    Change, ChangePlugin, PluginChanged, PluginDone, PluginEntry, PluginsListed,
};

use super::rules::{asked, lines, refuse, shared_prefix};
use crate::catalog::{Catalog, Plugin};

fn unknown(name: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("PLUGIN_NOT_FOUND: no plugin is called {name:?}"))
}

pub(super) fn change(
    catalog: &mut Catalog,
    request: &ChangePlugin,
) -> Result<PluginChanged, ApiError> {
    let old = catalog.clone();
    let name = request.name.as_str();
    let present = old.plugins.get(name).ok_or_else(|| unknown(name))?;
    // Whether problems of the order of plugins are told only.
    let is_forced = match request.change {
        Change::Enable {} => {
            run(catalog, InstalledManifest { enabled: true, ..present.installed.clone() })?;
            false
        }
        Change::Disable {} => {
            plugin(catalog, name)?.installed.enabled = false;
            true
        }
        Change::Approve {} => {
            let Some(version) = plugin(catalog, name)?.pending.take() else {
                let text = format!("no version of {name} waits for approval");
                return refuse(ErrorCode::Conflict, text);
            };
            let rights = version.manifest.rights();
            run(catalog, version)?;
            let plugin = plugin(catalog, name)?;
            plugin.grant = plugin.grant.with(&rights);
            true
        }
        Change::Rollback {} => {
            let Some(version) = plugin(catalog, name)?.previous.pop() else {
                return refuse(ErrorCode::Conflict, format!("{name} has no earlier version"));
            };
            let version = InstalledManifest { enabled: true, ..version };
            catalog.check_prefixes(&version)?;
            plugin(catalog, name)?.installed = version;
            true
        }
        Change::Remove { is_forced, should_purge } => {
            if should_purge {
                let prefixes = purged(&old, present)?;
                catalog.purges.entry(name.to_owned()).or_default().extend(prefixes);
            }
            catalog.plugins.remove(name);
            is_forced
        }
    };
    let problems = catalog.new_problems(&old, name);
    if !problems.is_empty() && !is_forced {
        let advice = match request.change {
            Change::Remove { .. } => "remove the plugins that need it first, or use --force",
            _ => "install what is missing",
        };
        return refuse(ErrorCode::Conflict, format!("{}; {advice}", problems.join("; ")));
    }
    let new = catalog.plugins.get(name);
    let version = new.unwrap_or(present).installed.manifest.version.clone();
    Ok(PluginChanged { version, warnings: lines(problems) })
}

fn plugin<'c>(catalog: &'c mut Catalog, name: &str) -> Result<&'c mut Plugin, ApiError> {
    catalog.plugins.get_mut(name).ok_or_else(|| unknown(name))
}

/// Has nodes run a version, if no other plugin has taken its keys meanwhile.
fn run(catalog: &mut Catalog, version: InstalledManifest) -> Result<(), ApiError> {
    catalog.check_prefixes(&version)?;
    plugin(catalog, &version.manifest.name)?.replace(version);
    Ok(())
}

/// The prefixes whose keys go with a plugin: its own, if they are nothing else's.
fn purged(catalog: &Catalog, plugin: &Plugin) -> Result<Vec<String>, ApiError> {
    let manifest = &plugin.installed.manifest;
    let others = catalog.plugins.values().map(|other| &other.installed.manifest);
    let (prefix, owner) =
        match (manifest.reserved_prefixes().first(), shared_prefix(manifest, others)) {
            (Some(prefix), _) => ((*prefix).to_owned(), "services of the cluster".to_owned()),
            (None, Some((prefix, owner))) => (prefix, format!("the plugin {owner}")),
            (None, None) => return Ok(manifest.prefixes()),
        };
    let text = format!(
        "PREFIX_CONFLICT: keys under {prefix} may also belong to {owner}; remove {} without its keys",
        manifest.name
    );
    refuse(ErrorCode::Conflict, text)
}

pub(super) fn reload(catalog: &mut Catalog, name: Option<&str>) -> Result<PluginDone, ApiError> {
    match name {
        Some(name) => plugin(catalog, name)?.reloads += 1,
        None => catalog.plugins.values_mut().for_each(|plugin| plugin.reloads += 1),
    }
    Ok(PluginDone {})
}

pub(super) fn list(catalog: &Catalog) -> Result<PluginsListed, ApiError> {
    let json = |installed: &InstalledManifest| {
        let json = serde_json::to_string(installed);
        json.map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))
    };
    let entry = |plugin: &Plugin| {
        let pending = plugin.pending.as_ref();
        let previous = plugin.previous.iter().map(|version| version.manifest.version.clone());
        Ok(PluginEntry {
            manifest: json(&plugin.installed)?,
            pending: pending.map(json).transpose()?,
            asked: lines(pending.map(|pending| asked(plugin, pending)).unwrap_or_default()),
            previous: lines(previous),
        })
    };
    let plugins = catalog.plugins.values().map(entry).collect::<Result<_, ApiError>>()?;
    Ok(PluginsListed { plugins, revision: catalog.changed.0 })
}

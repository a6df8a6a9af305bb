//! Validates a plugin version before nodes run it.

use std::collections::BTreeSet;

use aspen_api::limits::MAX_ERROR_MESSAGE_BYTES;
use aspen_api::{ApiError, ErrorCode};
use aspen_plugin_api::limits::MAX_PLUGIN_HANDLES;
use aspen_plugin_api::requests::Line;
use aspen_plugin_api::{InstalledManifest, Manifest, Rights, default_prefix, resolve};

use crate::catalog::{Catalog, Plugin};

/// Texts as a reply carries them: as many and as long as fit.
pub(super) fn lines(texts: impl IntoIterator<Item = String>) -> Vec<Line> {
    let line = |mut text: String| {
        text.truncate(text.floor_char_boundary(MAX_ERROR_MESSAGE_BYTES));
        Line { text }
    };
    texts.into_iter().take(MAX_PLUGIN_HANDLES).map(line).collect()
}

pub(super) fn refuse<T>(code: ErrorCode, text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(code, text))
}

impl Catalog {
    /// Whether a trusted author has signed a plugin.
    pub(crate) fn is_trusted(&self, installed: &InstalledManifest) -> bool {
        let author = installed.signature.as_ref().map(|signature| &signature.author_pubkey);
        author.is_some_and(|author| self.authors.contains_key(author))
            && installed.check_signature().is_ok()
    }

    fn enabled(&self) -> impl Iterator<Item = &Manifest> {
        let plugins = self.plugins.values().map(|plugin| &plugin.installed);
        plugins.filter(|installed| installed.enabled).map(|installed| &installed.manifest)
    }

    /// Checks that a plugin may have the keys that it asks for. No order overrides this.
    pub(super) fn check_prefixes(&self, installed: &InstalledManifest) -> Result<(), ApiError> {
        let manifest = &installed.manifest;
        let reserved = manifest.reserved_prefixes();
        if !reserved.is_empty() && !self.is_trusted(installed) {
            let text = format!(
                "PREFIX_RESERVED: keys under {} belong to services of the cluster; use another prefix, or have an \
                 author sign the plugin whom the cluster trusts (aspen plugin key)",
                reserved.join(", ")
            );
            return refuse(ErrorCode::Forbidden, text);
        }
        let own = manifest.prefixes();
        let deleted = self.purges.iter().find(|(_, deleted)| first_shared(&own, deleted).is_some());
        if let Some((name, _)) = deleted {
            let text =
                format!("keys of the removed plugin {name} are still being deleted; try again");
            return refuse(ErrorCode::ServiceUnavailable, text);
        }
        match shared_prefix(manifest, self.enabled()) {
            Some((prefix, owner)) => {
                let text = format!(
                    "PREFIX_CONFLICT: keys under {prefix} belong to the plugin {owner}; use another prefix, or \
                     disable or remove {owner}"
                );
                refuse(ErrorCode::Conflict, text)
            }
            None => Ok(()),
        }
    }

    /// The problems in the start order of plugins that the change of `name` caused. Each text starts with its
    /// code.
    pub(super) fn new_problems(&self, old: &Self, name: &str) -> Vec<String> {
        let before = resolve(old.enabled()).problems;
        let after = resolve(self.enabled()).problems;
        let mut found = Vec::new();
        for (of, problems) in after {
            let known = before.get(&of).filter(|_| of != name);
            let is_new = |text: &String| known.is_none_or(|known| !known.contains(text));
            found.extend(problems.into_iter().filter(is_new).map(
                |text| match text.split_once(": ") {
                    Some((code, text)) => format!("{code}: {of}: {text}"),
                    None => text,
                },
            ));
        }
        found
    }
}

/// A prefix of a plugin that has keys of another one, and that one's name.
pub(super) fn shared_prefix<'a>(
    manifest: &Manifest,
    others: impl Iterator<Item = &'a Manifest>,
) -> Option<(String, &'a str)> {
    let own = manifest.prefixes();
    others.filter(|other| other.name != manifest.name).find_map(|other| {
        let prefix = first_shared(&own, &other.prefixes())?;
        Some((prefix, other.name.as_str()))
    })
}

/// The first prefix that has keys of others.
fn first_shared(own: &[String], others: &[String]) -> Option<String> {
    let overlaps = |own: &&String| {
        others.iter().any(|other| other.starts_with(*own) || own.starts_with(other))
    };
    own.iter().find(overlaps).cloned()
}

/// What a version needs an administrator's consent for, beyond what was granted.
pub(super) fn asked(present: &Plugin, version: &InstalledManifest) -> Vec<String> {
    let author = |version: &InstalledManifest| {
        version.signature.as_ref().map(|signature| signature.author_pubkey.clone())
    };
    // The usual prefix is the plugin's own in any case.
    let own = BTreeSet::from([default_prefix(&version.manifest.name)]);
    let own = Rights { kv_prefixes: own, ..Rights::default() };
    let mut asked = present.grant.with(&own).missing(&version.manifest.rights());
    // A grant to one author does not cover everyone who sends a plugin of this name.
    if let Some(old) = author(&present.installed)
        && author(version).as_ref() != Some(&old)
    {
        asked.push(match author(version) {
            Some(new) => format!("another author: {new} instead of {old}"),
            None => format!("to run without the signature of {old}"),
        });
    }
    asked
}

//! The output of commands that show plugins.

use aspen_api::cluster::GetMembers;
use aspen_client::Client;
use aspen_command::values::shown_value;
use aspen_command::{Exit, Failure, Outcome, Text};
use aspen_plugin_api::requests::{
    GetPluginStates, ListAuthors, ListPlugins, PluginEntry, PluginStatus,
};
use aspen_plugin_api::{InstalledManifest, Manifest, resolve};
use serde_json::{Map, Value, json};

use super::nodes::{self, ask_all};
use super::{plugins, texts};

/// A plugin of the cluster.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    installed: InstalledManifest,
    /// A version that waits for permissions, and these.
    pending: Option<(InstalledManifest, Vec<String>)>,
    previous: Vec<String>,
}

impl TryFrom<&PluginEntry> for Listed {
    type Error = Failure;

    fn try_from(entry: &PluginEntry) -> Result<Self, Failure> {
        let read = |text: &String| {
            serde_json::from_str(text).map_err(|error| {
                let message = format!("the cluster gives a manifest that cannot be read: {error}");
                Failure { exit: Exit::Failed, code: "INTERNAL_ERROR", message }
            })
        };
        let owned = |lines| texts(lines).into_iter().map(str::to_owned).collect::<Vec<_>>();
        let pending = entry.pending.as_ref().map(read).transpose()?;
        Ok(Self {
            installed: read(&entry.manifest)?,
            pending: pending.map(|pending| (pending, owned(&entry.asked))),
            previous: owned(&entry.previous),
        })
    }
}

impl Listed {
    pub(super) fn manifest(&self) -> &Manifest {
        &self.installed.manifest
    }

    fn json(&self) -> Value {
        let manifest = self.manifest();
        json!({
            "name": manifest.name,
            "version": manifest.version,
            "enabled": self.installed.enabled,
            "priority": manifest.priority,
            "handles": manifest.handles,
            "description": manifest.description,
            "author": manifest.author,
            "tags": manifest.tags,
            "dependencies": manifest.dependencies,
            "pending_version": self.pending.as_ref().map(|(pending, _)| &pending.manifest.version),
        })
    }

    fn line(&self) -> String {
        let manifest = self.manifest();
        let state = if self.installed.enabled { "enabled" } else { "disabled" };
        let waits = self
            .pending
            .as_ref()
            .map(|(pending, _)| format!(", {} waits for approval", pending.manifest.version));
        let description = shown_value(manifest.description.as_deref().unwrap_or("").as_bytes());
        let waits = waits.unwrap_or_default();
        format!("{}\t{}\t{state}{waits}\t{description}", manifest.name, manifest.version)
    }
}

fn enabled(plugins: &[Listed]) -> impl Iterator<Item = &Manifest> {
    plugins.iter().filter(|plugin| plugin.installed.enabled).map(Listed::manifest)
}

pub(super) fn enabled_names(entries: &[PluginEntry]) -> Result<Vec<String>, Failure> {
    let plugins = entries.iter().map(Listed::try_from).collect::<Result<Vec<_>, _>>()?;
    Ok(enabled(&plugins).map(|manifest| manifest.name.clone()).collect())
}

fn find<'p>(plugins: &'p [Listed], name: &str) -> Result<&'p Listed, Failure> {
    let found = plugins.iter().find(|plugin| plugin.manifest().name == name);
    found.ok_or_else(|| Failure {
        exit: Exit::NotFound,
        code: "PLUGIN_NOT_FOUND",
        message: format!("no plugin is called {name}; see \"aspen plugin ls\""),
    })
}

pub(super) fn list<'p>(plugins: impl IntoIterator<Item = &'p Listed>) -> Outcome {
    let (shown, lines): (Vec<_>, Vec<_>) =
        plugins.into_iter().map(|plugin| (plugin.json(), plugin.line())).unzip();
    let outcome = Outcome::new(json!({ "count": shown.len(), "plugins": shown }), "");
    Outcome { text: Text::lines(&lines), ..outcome }
}

pub(super) fn search(plugins: &[Listed], query: &str, tag: Option<&str>) -> Outcome {
    let query = query.to_lowercase();
    let has = |text: &str| text.to_lowercase().contains(&query);
    list(plugins.iter().filter(|plugin| {
        let manifest = plugin.manifest();
        (has(&manifest.name) || manifest.description.as_deref().is_some_and(has))
            && tag.is_none_or(|tag| manifest.tags.iter().any(|own| own == tag))
    }))
}

fn dependents<'p>(plugins: &'p [Listed], name: &str) -> Vec<&'p str> {
    let needs = |manifest: &&Manifest| manifest.dependencies.iter().any(|one| one.name == name);
    let all = plugins.iter().map(Listed::manifest).filter(needs);
    all.map(|manifest| manifest.name.as_str()).collect()
}

pub(super) fn dependencies(
    plugins: &[Listed],
    name: Option<&str>,
    is_reverse: bool,
) -> Result<Outcome, Failure> {
    let Some(name) = name else {
        let order = resolve(enabled(plugins)).order;
        let outcome = Outcome::new(json!({ "load_order": order }), "");
        return Ok(Outcome { text: Text::lines(&order), ..outcome });
    };
    let plugin = find(plugins, name)?;
    if is_reverse {
        let names = dependents(plugins, name);
        let outcome = Outcome::new(json!({ "name": name, "dependents": names }), "");
        let lines: Vec<_> = names.into_iter().map(str::to_owned).collect();
        return Ok(Outcome { text: Text::lines(&lines), ..outcome });
    }
    let each = plugin.manifest().dependencies.iter().map(|needed| {
        let is_satisfied = enabled(plugins).any(|other| needed.accepts(other));
        let json = json!({
            "name": needed.name,
            "min_version": needed.min_version,
            "optional": needed.optional,
            "is_satisfied": is_satisfied,
        });
        let state = match (is_satisfied, needed.optional) {
            (true, _) => "ok",
            (false, true) => "missing, but optional",
            (false, false) => "missing",
        };
        let floor = needed.min_version.as_deref().unwrap_or("any version");
        (json, format!("{}\t{floor}\t{state}", needed.name))
    });
    let (shown, lines): (Vec<_>, Vec<_>) = each.unzip();
    let outcome = Outcome::new(json!({ "name": name, "dependencies": shown }), "");
    Ok(Outcome { text: Text::lines(&lines), ..outcome })
}

pub(super) fn check(plugins: &[Listed]) -> Outcome {
    let problems = resolve(enabled(plugins)).problems;
    let each = problems
        .iter()
        .flat_map(|(name, texts)| texts.iter().map(move |text| format!("{name}: {text}")));
    let errors: Vec<String> = each.collect();
    let json = json!({ "is_valid": errors.is_empty(), "errors": errors });
    if errors.is_empty() {
        Outcome::new(json, "all plugins find what they need")
    } else {
        Outcome::new(json, errors.join("\n")).negative()
    }
}

/// Everything about a plugin.
pub(super) async fn info(client: &Client, name: &str) -> Result<Outcome, Failure> {
    let all = plugins(client).await?;
    let plugin = find(&all, name)?;
    let states = nodes::states(client, &[name.to_owned()], 0).await?;
    let signer = match &plugin.installed.signature {
        None => None,
        Some(signature) => {
            let authors = client.send(ListAuthors {}).await?.authors;
            let known = authors.into_iter().find(|author| author.key == signature.author_pubkey);
            Some((signature.author_pubkey.clone(), known.map(|author| author.name)))
        }
    };
    let mut json = serde_json::to_value(&plugin.installed).unwrap_or_default();
    json["kv_prefixes"] = json!(plugin.manifest().prefixes());
    json["dependents"] = json!(dependents(&all, name));
    json["previous_versions"] = json!(plugin.previous);
    json["is_signer_trusted"] = json!(signer.as_ref().is_some_and(|(_, known)| known.is_some()));
    json["pending"] = json!(plugin.pending.as_ref().map(|(pending, asked)| {
        json!({ "version": pending.manifest.version, "asked": asked })
    }));
    json["nodes"] = states.iter().map(nodes::NodeState::json).collect();
    let mut lines = described(plugin, signer);
    let dependents = dependents(&all, name);
    lines.extend((!dependents.is_empty()).then(|| format!("needed by\t{}", dependents.join(", "))));
    lines.extend(states.iter().map(nodes::NodeState::line));
    Ok(Outcome::new(json, lines.join("\n")))
}

/// A plugin's manifest in lines, without what is empty.
fn described(plugin: &Listed, signer: Option<(String, Option<String>)>) -> Vec<String> {
    let installed = &plugin.installed;
    let manifest = plugin.manifest();
    let number = |number: Option<u64>| number.map_or(String::new(), |number| number.to_string());
    let signed = signer.map(|(key, known)| match known {
        Some(name) => format!("{name}, {key}"),
        None => format!("{key}, whom the cluster does not trust"),
    });
    let needs = manifest.dependencies.iter().map(|needed| needed.name.as_str());
    let pending = plugin.pending.as_ref().map(|(pending, asked)| {
        format!("{}: asks for {}", pending.manifest.version, asked.join(", "))
    });
    let rows = [
        ("name", manifest.name.clone()),
        ("version", manifest.version.clone()),
        ("state", if installed.enabled { "enabled" } else { "disabled" }.to_owned()),
        ("description", manifest.description.clone().unwrap_or_default()),
        ("author", manifest.author.clone().unwrap_or_default()),
        ("signed by", signed.unwrap_or_default()),
        ("handles", manifest.handles.join(", ")),
        ("priority", manifest.priority.to_string()),
        ("keys under", manifest.prefixes().join(", ")),
        ("documents under", manifest.doc_prefixes.join(", ")),
        ("permissions", manifest.permissions.names().join(", ")),
        ("services", manifest.services.join(", ")),
        ("tags", manifest.tags.join(", ")),
        ("needs", needs.collect::<Vec<_>>().join(", ")),
        ("needs host API", manifest.min_api_version.clone().unwrap_or_default()),
        ("fuel limit", number(manifest.fuel_limit)),
        ("memory limit", number(manifest.memory_limit)),
        ("timeout in s", number(manifest.execution_timeout_secs)),
        ("instances", number(manifest.max_instances.map(u64::from))),
        ("module", installed.wasm_hash.clone()),
        ("earlier versions", plugin.previous.join(", ")),
        ("waits for approval", pending.unwrap_or_default()),
    ];
    let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
    rows.map(|(name, value)| format!("{name}\t{}", shown_value(value.as_bytes()))).collect()
}

/// What every node has counted.
pub(super) async fn metrics(client: &Client, name: Option<&str>) -> Result<Outcome, Failure> {
    if let Some(name) = name {
        let listed = client.send(ListPlugins {}).await?.plugins;
        find(&listed.iter().map(Listed::try_from).collect::<Result<Vec<_>, _>>()?, name)?;
    }
    let members = client.send(GetMembers { asker: None }).await?;
    let mut shown = Vec::new();
    let mut lines = Vec::new();
    let mut silent = Vec::new();
    for (node, answer) in ask_all(client, |_| GetPluginStates {}).await? {
        let Ok(states) = answer else {
            silent.push(members.name(node));
            continue;
        };
        let is_wanted = |status: &&PluginStatus| name.is_none_or(|name| status.name == name);
        for status in states.plugins.iter().filter(is_wanted) {
            let counts = status.counts.iter().map(|count| (count.name.clone(), count.value.into()));
            let counts: Map<String, Value> = counts.collect();
            lines.extend(status.counts.iter().map(|count| {
                format!("{}\t{}\t{}\t{}", status.name, members.name(node), count.name, count.value)
            }));
            shown.push(json!({ "name": status.name, "node_id": node.0, "counts": counts }));
        }
    }
    let outcome = Outcome::new(json!({ "plugins": shown, "silent_nodes": silent }), "");
    let outcome = Outcome { text: Text::lines(&lines), ..outcome };
    Ok(if silent.is_empty() {
        outcome
    } else {
        outcome.with_note(format!("no answer from {}", silent.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn plugin(json: Value) -> Listed {
        let (manifest, unknown) = Manifest::parse(&json.to_string()).unwrap();
        assert!(unknown.is_empty());
        let guest_name = None;
        let signature = None;
        let wasm_hash = String::new();
        let blob = String::new();
        let installed =
            InstalledManifest { manifest, wasm_hash, blob, enabled: true, guest_name, signature };
        Listed { installed, pending: None, previous: vec![] }
    }

    fn some() -> Vec<Listed> {
        vec![
            plugin(json!({ "name": "base", "handles": ["Ping"], "tags": ["x"] })),
            plugin(json!({
                "name": "user", "handles": ["Ping"], "description": "Uses the Base",
                "dependencies": [{ "name": "base", "min_version": "0.1.0" }, { "name": "gone", "optional": true }],
            })),
        ]
    }

    #[test]
    fn plugins_are_found_by_name_description_and_tag() {
        for (query, tag, count) in
            [("BASE", None, 2), ("", Some("x"), 1), ("use", Some("x"), 0), ("", None, 2)]
        {
            assert_eq!(search(&some(), query, tag).json["count"], count, "{query} {tag:?}");
        }
    }

    #[test]
    fn dependencies_are_told_in_both_directions() {
        let all = some();
        let order = dependencies(&all, None, false).unwrap().json;
        assert_eq!(order, json!({ "load_order": ["base", "user"] }));
        let found = dependencies(&all, Some("user"), false).unwrap().json;
        let satisfied = |at: usize| found["dependencies"][at]["is_satisfied"].clone();
        assert_eq!((satisfied(0), satisfied(1)), (json!(true), json!(false)));
        let reverse = dependencies(&all, Some("base"), true).unwrap().json;
        assert_eq!(reverse["dependents"], json!(["user"]));
        assert_eq!(dependencies(&all, Some("x"), false).unwrap_err().exit, Exit::NotFound);
    }

    #[test]
    fn a_plugin_without_what_it_needs_fails_the_check() {
        let mut all = some();
        assert_eq!(check(&all).exit, Exit::Done);
        all[0].installed.enabled = false;
        let checked = check(&all);
        assert_eq!((checked.exit, &checked.json["is_valid"]), (Exit::Failed, &json!(false)));
    }
}

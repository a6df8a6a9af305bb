//! Formats the output of the `aspen plugin` commands.

use aspen_api::cluster::GetMembers;
use aspen_client::Client;
use aspen_command::{Columns, Exit, Failure, Outcome, Text, columns};
use aspen_plugin_api::requests::{GetPluginStates, ListAuthors, PluginEntry, PluginStatus};
use aspen_plugin_api::{Dependency, InstalledManifest, Manifest, resolve};
use net_commands::list_json;
use serde_json::{Map, Value, json};

use super::nodes::{self, NodeState, ask_all};
use super::{plugins, texts};

const PLUGIN: Columns<Listed> = columns!(|it| {
    name: it.manifest().name,
    enabled: it.installed.enabled,
    version: it.manifest().version,
    pending_version "AWAITS APPROVAL": it.pending.as_ref().map(|(new, _)| &new.manifest.version),
    description: it.manifest().description;
    asks_for: it.pending.as_ref().map(|(_, asked)| asked),
    author: it.manifest().author,
    handles: it.manifest().handles,
    priority: it.manifest().priority,
    kv_prefixes: it.manifest().prefixes(),
    doc_prefixes: it.manifest().doc_prefixes,
    permissions: it.manifest().permissions.names(),
    services: it.manifest().services,
    tags: it.manifest().tags,
    dependencies: it.manifest().dependencies,
    min_api_version: it.manifest().min_api_version,
    fuel_limit: it.manifest().fuel_limit,
    memory_limit: it.manifest().memory_limit,
    execution_timeout_secs: it.manifest().execution_timeout_secs,
    max_instances: it.manifest().max_instances,
    wasm_hash: it.installed.wasm_hash,
    previous_versions: it.previous,
});

/// A dependency, and whether an enabled plugin satisfies it.
const DEPENDENCY: Columns<(Dependency, bool)> = columns!(|(needed, is_satisfied)| {
    name: needed.name,
    is_satisfied: is_satisfied,
    min_version: needed.min_version,
    optional: needed.optional,
});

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
    Outcome::list(&PLUGIN, plugins, "no plugins")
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

fn dependents(plugins: &[Listed], name: &str) -> Vec<String> {
    let needs = |manifest: &&Manifest| manifest.dependencies.iter().any(|one| one.name == name);
    let all = plugins.iter().map(Listed::manifest).filter(needs);
    all.map(|manifest| manifest.name.clone()).collect()
}

pub(super) fn dependencies(
    plugins: &[Listed],
    name: Option<&str>,
    is_reverse: bool,
) -> Result<Outcome, Failure> {
    let Some(name) = name else {
        return Ok(Outcome::plain_list("name", &resolve(enabled(plugins)).order, "no plugins"));
    };
    let plugin = find(plugins, name)?;
    if is_reverse {
        return Ok(Outcome::plain_list("name", &dependents(plugins, name), "no plugin needs it"));
    }
    let each = plugin.manifest().dependencies.iter();
    let each = each.map(|it| (it.clone(), enabled(plugins).any(|other| it.accepts(other))));
    Ok(Outcome::list(&DEPENDENCY, each, "it needs no other plugin"))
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
    let mut lines = Vec::new();
    let mut is_trusted = false;
    if let Some(key) = plugin.installed.signature.as_ref().map(|it| &it.author_pubkey) {
        let authors = client.send(ListAuthors {}).await?.authors;
        let known = authors.iter().find(|author| author.key == *key);
        is_trusted = known.is_some();
        lines.push(match known {
            Some(author) => format!("signed by  {}, {key}", author.name.escape_debug()),
            None => format!("signed by  {key}, whom the cluster does not trust"),
        });
    }
    let needs: Vec<_> = plugin.manifest().dependencies.iter().map(|it| it.name.as_str()).collect();
    let dependents = dependents(&all, name);
    lines.extend((!needs.is_empty()).then(|| format!("needs      {}", needs.join(" "))));
    lines.extend((!dependents.is_empty()).then(|| format!("needed by  {}", dependents.join(" "))));
    let nodes: Vec<_> = states.iter().map(NodeState::line).collect();
    Ok(Outcome::record(&PLUGIN, plugin)
        .with_sections(&["dependencies"], [lines.join("\n"), nodes.join("\n")])
        .with("signature", &plugin.installed.signature)
        .with("is_signer_trusted", is_trusted)
        .with("blob", &plugin.installed.blob)
        .with("dependents", dependents)
        .with("nodes", Vec::from_iter(states.iter().map(NodeState::json))))
}

/// What every node has counted.
pub(super) async fn metrics(client: &Client, name: Option<&str>) -> Result<Outcome, Failure> {
    if let Some(name) = name {
        find(&plugins(client).await?, name)?;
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
    let outcome = Outcome::new(list_json(shown), "").with("silent_nodes", &silent);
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
        assert_eq!(order["items"], json!([{ "name": "base" }, { "name": "user" }]));
        let found = dependencies(&all, Some("user"), false).unwrap().json;
        let satisfied = |at: usize| found["items"][at]["is_satisfied"].clone();
        assert_eq!((satisfied(0), satisfied(1)), (json!(true), json!(false)));
        let reverse = dependencies(&all, Some("base"), true).unwrap().json;
        assert_eq!(reverse["items"], json!([{ "name": "user" }]));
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

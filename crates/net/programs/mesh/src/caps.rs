//! The `aspen mesh cap` command, for the capabilities of nodes: `ls`, `find`, `explain`, `announce` and
//! `admit`.
//!
//! A file holds the tags that an operator gives to a node, one in a line, so they survive a restart. `announce`
//! changes the file and tells the node to read it again. A user who can write the file can set the tags.

use data_encoding::BASE64URL_NOPAD;
use net_commands::Mesh;
use net_commands::paths::{Paths, read_lines, write_lines};
use net_host::questions::Query;
use net_node::caps::{Amount, CapabilitySet, Gpu, Predicate, SERVICE, TOOL, Tag};
use net_node::{Group, PermissionToken, Scope, TokenChain, TokenTerms};
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};

use crate::args::{Admit, CapCommand};
use crate::failure::{Exit, Failure};
use crate::print::{Column, Printer};

const COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("STATE", "state"),
    ("CORES", "cores"),
    ("MEMORY GB", "memory_gb"),
    ("GPUS", "gpus"),
    ("SERVICES", "services"),
    ("TOOLS", "tools"),
    ("OTHER TAGS", "other_tags"),
];
/// The set of a row.
pub(crate) fn set_of(row: &Value) -> CapabilitySet {
    let tags = row["tags"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let set = tags.filter_map(|tag| Tag::parse(tag).ok());
    let set = set.fold(CapabilitySet::builder(), |set, tag| set.own_tag(tag));
    let metadata = row["metadata"].as_object().into_iter().flatten();
    let set = metadata
        .fold(set, |set, (key, value)| set.metadata(key, value.as_str().unwrap_or_default()));
    // It was within its limits at the node that said it.
    set.build().unwrap_or_default()
}

fn gpu(gpu: &Gpu) -> String {
    let count = gpu.count.filter(|count| *count != 1).map(|count| format!("{count}x "));
    let memory = match gpu.vram_gb {
        Some(Amount::Known(gb)) => format!(" {gb} GB"),
        Some(Amount::Unknown) | None => String::new(),
    };
    let name = [&gpu.vendor, &gpu.model].into_iter().filter(|word| !word.is_empty());
    format!("{}{}{memory}", count.unwrap_or_default(), name.cloned().collect::<Vec<_>>().join(" "))
}

/// Adds what people look for first.
fn summarize(mut row: Value) -> Value {
    let set = set_of(&row);
    let hardware = set.hardware();
    row["cores"] = json!(hardware.cpu_cores);
    row["memory_gb"] = json!(hardware.memory_gb);
    row["gpus"] = hardware.gpus.iter().map(gpu).collect();
    row["services"] = set.values(SERVICE).collect();
    row["tools"] = set.values(TOOL).collect();
    let others = set.tags().filter(|tag| tag.axis().is_none() && !tag.is_reserved());
    row["other_tags"] = others.map(|tag| tag.to_string()).collect();
    row
}

/// The nodes whose id or identity begins with a text; all without one.
fn named(rows: Vec<Value>, node: Option<&str>) -> Result<Vec<Value>, Failure> {
    let Some(node) = node else { return Ok(rows) };
    let begins = |row: &Value| {
        let ids = ["node", "identity"].into_iter().filter_map(|key| row[key].as_str());
        ids.into_iter().any(|id| id.starts_with(&node.to_lowercase()))
    };
    let rows: Vec<Value> = rows.into_iter().filter(begins).collect();
    if rows.is_empty() {
        let message = format!(
            "no node {node:?} announces capabilities. List the nodes with `aspen mesh cap ls`"
        );
        return Err(Failure::new(Exit::NotFound, message));
    }
    Ok(rows)
}

pub(crate) async fn run(
    paths: &Paths,
    mesh: &Mesh,
    command: &CapCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    match command {
        CapCommand::Ls { target: None } => {
            let rows = mesh.offers(None).await?.into_iter().map(summarize).collect();
            printer.table(&rows, COLUMNS)
        }
        CapCommand::Ls { target } => {
            for row in named(mesh.offers(None).await?, target.as_deref())? {
                printer.record(&row)?;
            }
            Ok(())
        }
        CapCommand::Find { only } => {
            let rows = mesh.offers(Some(only)).await?.into_iter().map(summarize);
            printer.table(&rows.collect(), COLUMNS)
        }
        CapCommand::Explain { only, target } => {
            let predicate: Predicate =
                only.parse().map_err(|error: net_node::caps::BadPredicate| {
                    Failure::usage(error.in_text(only))
                })?;
            for row in named(mesh.offers(None).await?, target.as_deref())? {
                let explanation = predicate.explain(&set_of(&row));
                let id = row["node"].as_str().unwrap_or_default();
                let holds = explanation.0.first().is_some_and(|line| line.holds);
                let lines = explanation.0.iter().map(|line| {
                    json!({ "depth": line.depth, "text": line.text, "holds": line.holds,
                            "reason": line.reason.to_string() })
                });
                let value =
                    json!({ "node": id, "holds": holds, "parts": lines.collect::<Vec<_>>() });
                let text = format!("{id}\n{explanation}");
                printer.event(text.trim_end().as_bytes(), &value)?;
            }
            Ok(())
        }
        // These ask no node.
        CapCommand::Detect | CapCommand::Admit(_) => Ok(()),
        CapCommand::Announce { tags, remove } => announce(paths, mesh, tags, remove, printer).await,
    }
}

/// Signs that an identity is a member of a group.
pub(crate) fn admit(paths: &Paths, terms: &Admit, printer: &Printer) -> Result<(), Failure> {
    if paths.check_identity(&paths.identity).is_err() {
        let name = &paths.identity;
        printer.note(&format!("created the identity {name:?}. No service admits its groups yet"));
    }
    let authority = paths.load_identity(&paths.identity)?.keypair;
    let group = format!("{}/{}", authority.entity_id(), terms.group);
    let name = group.parse::<Group>().map_err(|error| Failure::usage(error.to_string()))?.name;
    let terms = TokenTerms {
        subject: terms.member,
        scope: Scope::MEMBER,
        channel: Some(name),
        generation: terms.generation,
        ttl_secs: terms.ttl.as_secs(),
        depth: 0,
    };
    let unix = net_clock::now().seconds();
    let token = PermissionToken::try_issue(&authority, &terms, unix, OsRng.next_u64());
    let token = token.map_err(|error| Failure::usage(error.to_string()))?;
    let mut bytes = Vec::new();
    TokenChain::from(token).encode(&mut bytes);
    let member = terms.subject.to_string();
    let token = BASE64URL_NOPAD.encode(&bytes);
    printer.record(&json!({ "group": group, "member": member, "token": token }))
}

async fn announce(
    paths: &Paths,
    mesh: &Mesh,
    add: &[String],
    remove: &[String],
    printer: &Printer,
) -> Result<(), Failure> {
    let running =
        paths.running().into_iter().find(|node| node.identity.node_id() == mesh.gate.node());
    let Some(name) = running.map(|node| node.name) else {
        let message = "the node runs on another machine. Set its tags there";
        return Err(Failure::new(Exit::NotFound, message));
    };
    let path = paths.tags_file(&name);
    let mut tags = read_lines(&path)?;
    for text in add {
        let tag = Tag::parse_user(text).map_err(|e| Failure::usage(format!("{text:?}: {e}")))?;
        let set = CapabilitySet::builder().tag(text).build();
        let wrong = set.ok().and_then(|set| set.validate().errors.into_iter().next());
        if let Some(wrong) = wrong {
            return Err(Failure::usage(wrong.to_string()));
        }
        tags.retain(|line| !Tag::parse(line).is_ok_and(|other| tag.replaces(other)));
        tags.insert(tag.to_string());
    }
    for text in remove {
        let tag = Tag::parse(text).map_or_else(|_| text.clone(), |tag| tag.to_string());
        if !tags.remove(&tag) {
            let message = format!("no tag {text:?} in {}", path.display());
            return Err(Failure::new(Exit::NotFound, message));
        }
    }
    if !add.is_empty() || !remove.is_empty() {
        write_lines(&path, &tags)?;
        mesh.ask(Query::ReadTags).await?;
    }
    printer.record(&json!({ "node": mesh.gate.node().to_string(), "tags": tags }))
}

//! The `aspen rpc ls` and `aspen rpc show` commands: the methods that nodes announce.

use std::collections::BTreeMap;

use net_node::caps::CapabilitySet;
use net_node::{CallOptions, Description, MethodSummary, Verb, parse_condition};
use serde_json::{Value, json};

use super::args::{Filter, Search, Target};
use super::{at_any, whole_name};
use crate::{Column, Exit, Failure, Mesh, Printer, Text};

const COLUMNS: &[Column] = &[
    ("SERVICE", "service"),
    ("SHAPE", "shape"),
    ("VERSION", "version"),
    ("SCHEMA", "schema"),
    ("NODES", "nodes"),
    ("CALLERS", "callers"),
];

/// The rows of the nodes that announce the same about a method.
type Methods<'a> = BTreeMap<(&'a str, MethodSummary), Vec<&'a Value>>;

/// The methods in a row of offers.
pub(super) fn names(row: &Value) -> impl Iterator<Item = &str> {
    let tags = row["tags"].as_array().into_iter().flatten().filter_map(Value::as_str);
    // Nodes offer some services to each other alone.
    tags.filter_map(|tag| tag.strip_prefix("nrpc:")).filter(|name| !name.starts_with("net."))
}

impl Filter {
    /// `--version` as a condition.
    pub(super) fn version_condition(&self, method: &str) -> Option<String> {
        Some(format!("metadata.{} ~ {}", MethodSummary::key(method), self.compatible.as_ref()?))
    }

    fn methods<'a>(&self, rows: &'a [Value]) -> Methods<'a> {
        let mut methods = Methods::new();
        for (row, name) in rows.iter().flat_map(|row| names(row).map(move |name| (row, name))) {
            let key = MethodSummary::key(name);
            let announced = row["metadata"][&key].as_str();
            let is_compatible = self.version_condition(name).is_none_or(|condition| {
                let set = CapabilitySet::builder().metadata(&key, announced.unwrap_or("-")).build();
                parse_condition(&condition).is_ok_and(|it| it.matches(&set.unwrap_or_default()))
            });
            if is_compatible {
                methods.entry((name, MethodSummary::read(announced))).or_default().push(row);
            }
        }
        methods
    }
}

fn row(name: &str, summary: &MethodSummary, rows: &[&Value]) -> Value {
    let are_open = rows.iter().all(|row| row["callers"][name].is_null());
    json!({
        "service": name,
        "shape": summary.shape,
        "version": summary.version,
        "schema": summary.schema_hash,
        "nodes": rows.iter().map(|row| &row["node"]).collect::<Vec<_>>(),
        "callers": if are_open { "all" } else { "some" },
    })
}

/// Fetches the schemas that some nodes announce.
async fn schemas(
    mesh: &Mesh,
    name: &str,
    summary: &MethodSummary,
    rows: &[&Value],
) -> Result<Description, Failure> {
    if summary.schema_hash.is_none() {
        return Ok(Description::default());
    }
    let options = CallOptions::with_deadline(mesh.timeout);
    let nodes = rows.iter().filter_map(|row| row["node"].as_str()).collect();
    let found =
        at_any(mesh, name, nodes, |peer| mesh.node.description(peer, name, &options)).await?;
    if found.schema_hash() != summary.schema_hash {
        return Err(Failure::other(format!(
            "the schemas of {name} differ from their announcement. Try again"
        )));
    }
    Ok(found)
}

/// Whether a schema has a property with this name at any depth. The parser of JSON has limited the depth.
fn has_field(schema: &Value, name: &str) -> bool {
    match schema {
        Value::Object(keys) => {
            schema["properties"].get(name).is_some() || keys.values().any(|it| has_field(it, name))
        }
        Value::Array(items) => items.iter().any(|it| has_field(it, name)),
        _ => false,
    }
}

pub(super) async fn ls(mesh: &Mesh, search: &Search, printer: &Printer) -> Result<(), Failure> {
    let offers = mesh.offers(search.filter.only.as_deref()).await?;
    let mut found = Vec::new();
    for ((name, summary), rows) in search.filter.methods(&offers) {
        let has_hash =
            |start: &String| summary.schema_hash.as_ref().is_some_and(|it| it.starts_with(start));
        let is_wanted = name.starts_with(search.prefix.as_deref().unwrap_or_default())
            && search.schema.as_ref().is_none_or(has_hash)
            && [Verb::Call, Verb::Serve]
                .iter()
                .any(|verb| mesh.node.check_right(*verb, name).is_ok());
        if !is_wanted {
            continue;
        }
        if let Some(field) = &search.field {
            match schemas(mesh, name, &summary, &rows).await {
                Ok(it) if has_field(&it.request, field) || has_field(&it.response, field) => {}
                Err(failure) if failure.exit != Exit::Denied => {
                    let message = format!("cannot read the schemas of {name}: {failure}");
                    return Err(Failure { message, ..failure });
                }
                _ => continue,
            }
        }
        found.push(row(name, &summary, &rows));
    }
    printer.table(&found.into(), COLUMNS)
}

/// Prints each variant of a method: nodes may serve different versions.
pub(super) async fn show(mesh: &Mesh, target: &Target, printer: &Printer) -> Result<(), Failure> {
    let name = whole_name(mesh, &target.method).await?;
    let mut offers = mesh.offers(target.filter.only.as_deref()).await?;
    if let Some(node) = &target.on {
        let node = mesh.resolve(node).await?.entity_id.node_id().to_string();
        offers.retain(|row| row["node"] == node);
    }
    let mut variants = Vec::new();
    let mut texts = Vec::new();
    for ((_, summary), rows) in
        target.filter.methods(&offers).iter().filter(|((it, _), _)| *it == name)
    {
        let Description { request, response, .. } = schemas(mesh, &name, summary, rows).await?;
        let shape = &summary.shape;
        let version = summary.version.as_deref().unwrap_or("none");
        texts.push(format!(
            "{name}: {shape}, version {version}\nrequest: {request:#}\nresponse: {response:#}"
        ));
        let mut variant = row(&name, summary, rows);
        (variant["request"], variant["response"]) = (request, response);
        variants.push(variant);
    }
    if variants.is_empty() {
        return Err(super::not_served(&name, target.filter.only.as_deref()));
    }
    printer.result(&crate::list_json(variants), &Text::lines(&texts))
}

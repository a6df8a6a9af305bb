//! The `aspen mesh aggregator` command: the summaries that aggregators make of subnets.

use net_aggregator::{Change, Group, Listing, Summary, kinds};
use net_commands::Mesh;
use net_node::{Client, RpcError, Status};
use serde_json::{Value, json};

use crate::args::AggregatorCommand;
use crate::failure::{Exit, Failure};
use crate::print::{Column, Printer};

const COLUMNS: &[Column] = &[
    ("GROUP", "group"),
    ("TEMPLATE", "template"),
    ("AGGREGATORS", "aggregators"),
    ("FAULTS", "faults"),
];

fn failed(error: RpcError) -> Failure {
    let RpcError::ServerError { status, kind, detail, .. } = &error else { return error.into() };
    let exit = match kind.as_str() {
        kinds::UNKNOWN_TEMPLATE | kinds::UNKNOWN_GROUP => Exit::NotFound,
        kinds::DUPLICATE_GROUP => Exit::Exists,
        _ => match *status {
            Status::CAPABILITY_DENIED => Exit::Denied,
            Status::NOT_FOUND => {
                let message =
                    "the node is not an aggregator. Connect to one with --node ID@HOST:PORT";
                return Failure::new(Exit::NotFound, message);
            }
            _ => Exit::Failed,
        },
    };
    Failure::new(exit, detail.clone())
}

fn row(group: &Group) -> Value {
    let faults = group.replicas.values().filter_map(|replica| replica.fault.as_ref());
    json!({
        "group": group.name,
        "template": group.template,
        "aggregators": group.replicas.keys().collect::<Vec<_>>(),
        "faults": faults.collect::<Vec<_>>(),
    })
}

pub(crate) async fn run(
    mesh: &Mesh,
    command: &AggregatorCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let client = |service: &str| -> Client {
        let client = mesh.node.client(service).at(mesh.gate.node());
        client.deadline(mesh.timeout)
    };
    let control = client("aggregator-control");
    match command {
        AggregatorCommand::Ls => {
            let listing = client("aggregator").call::<(), Listing>("groups", &()).await;
            let Listing { groups, refused } = listing.map_err(failed)?;
            if refused > 0 {
                printer.note(&format!(
                    "{refused} other aggregators are ignored: they are not listed in the settings of this one"
                ));
            }
            printer.table(&groups.iter().map(row).collect(), COLUMNS)
        }
        AggregatorCommand::Show { group } => {
            let summary = client("aggregator").call::<String, Summary>("summary", group).await;
            let Summary { at, values } = summary.map_err(failed)?;
            let mut value = json!({ "group": group, "unix_millis": at });
            values.iter().for_each(|(key, sum)| value[key] = json!(sum));
            printer.record(&value)
        }
        AggregatorCommand::Create { group, template, replicas } => {
            let group = group.clone();
            let template = template.clone();
            let change = Change { group, template, replicas: *replicas };
            let group: Group = control.call("spawn", &change).await.map_err(failed)?;
            printer.record(&row(&group))
        }
        AggregatorCommand::Scale { group, replicas } => {
            let group = group.clone();
            let template = String::new();
            let change = Change { group, template, replicas: *replicas };
            let group: Group = control.call("scale", &change).await.map_err(failed)?;
            printer.record(&row(&group))
        }
        AggregatorCommand::Rm { group } => {
            control.call::<String, ()>("remove", group).await.map_err(failed)?;
            printer.record(&json!({ "group": group, "removed": true }))
        }
    }
}

//! The tools that the user of this machine has approved for AI agents.
//!
//! The file has one line for each tool of a node, with a hash of its description. A tool that changes has
//! another hash and needs a new approval.

use std::collections::BTreeSet;
use std::time::Duration;

use net_commands::Mesh;
use net_commands::paths::{Paths, read_lines, write_lines};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::failure::{Exit, Failure};
use crate::print::{Column, Printer};
use crate::tools::{owners, tools};

/// The approvals as the file has them.
pub(crate) type Approved = watch::Receiver<BTreeSet<String>>;

/// Time between two looks at the file.
const INTERVAL: Duration = Duration::from_secs(1);
const COLUMNS: &[Column] = &[("TOOL", "tool"), ("NODE", "node")];

/// Reads the file, and again whenever it changes.
pub(crate) fn follow(paths: &Paths) -> Result<Approved, Failure> {
    let path = paths.approved_file();
    let (tell, approved) = watch::channel(read_lines(&path)?);
    net_task::spawn(async move {
        while !tell.is_closed() {
            tokio::time::sleep(INTERVAL).await;
            // A file that cannot be read approves nothing.
            let now = read_lines(&path).unwrap_or_default();
            tell.send_if_modified(|approved| {
                let is_new = *approved != now;
                *approved = now;
                is_new
            });
        }
    });
    Ok(approved)
}

/// Approves tools as they are now, and takes back the approvals of others.
pub(crate) async fn change(
    paths: &Paths,
    mesh: &Mesh,
    add: &[String],
    remove: &[String],
    from: &[String],
    printer: &Printer,
) -> Result<(), Failure> {
    let path = paths.approved_file();
    let mut approved = read_lines(&path)?;
    if !add.is_empty() {
        let offered = tools(mesh, from, None, Duration::MAX).await?;
        for name in add {
            let lines = offered.host.approvals(&offered.find(name).await?);
            if from.is_empty() && lines.len() > 1 {
                // One of them may be a copy that another owner made.
                let nodes = owners(&lines).join(" --from ");
                return Err(Failure::usage(format!(
                    "several nodes offer {name}. Approve the nodes that you trust: aspen mesh tool approve {name} --from \
                     {nodes}"
                )));
            }
            approved.extend(lines);
        }
    }
    for name in remove {
        let before = approved.len();
        approved.retain(|line| line.split(' ').nth(1) != Some(name));
        if approved.len() == before {
            let message = format!(
                "no approved tool {name:?}. List the approved tools with `aspen mesh tool approve`"
            );
            return Err(Failure::new(Exit::NotFound, message));
        }
    }
    if !add.is_empty() || !remove.is_empty() {
        write_lines(&path, &approved)?;
    }
    let row = |line: &String| -> Value {
        let mut parts = line.split(' ');
        let mut next = || parts.next().unwrap_or_default();
        let node = next();
        let tool = next();
        let hash = next();
        json!({ "tool": tool, "node": node, "hash": hash })
    };
    printer.table(&approved.iter().map(row).collect(), COLUMNS)
}

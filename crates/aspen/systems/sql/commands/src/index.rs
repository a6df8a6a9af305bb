//! The `aspen sql index` command: indexes on keys, for SQL.

use std::time::Duration;

use aspen_api::Prefix;
use aspen_api::cluster::GetMembers;
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_sql::{
    CreateIndex, IndexColumn, IndexSpec, IndexState, IndexStatus, Indexed, ListIndexes, RemoveIndex,
};
use clap::{ArgGroup, Subcommand};
use net_commands::Printer;
use net_console::Number;
use serde_json::json;

/// Time between two looks at an index that is being built.
const LOOK: Duration = Duration::from_millis(100);
/// Looks between two lines about its progress.
const LOOKS_PER_LINE: u64 = 20;

const INDEX: Columns<IndexStatus> = columns!(|it| {
    name: it.spec.name,
    state: it.state.name(),
    prefix: it.spec.prefix.to_string(),
    on: it.spec.on.to_string(),
    keys: it.keys,
    memory_bytes: it.bytes,
});

#[derive(Debug, Subcommand)]
pub(crate) enum IndexCommand {
    /// Create an index, and wait until the members have built it. Writes go on meanwhile.
    #[command(group = ArgGroup::new("on").required(true), after_help = "\
Examples:
  aspen sql index create owner --prefix app/ --field owner
  aspen sql index create leases --column lease_id")]
    Create {
        /// The index's name.
        name: String,
        /// Only keys with this prefix. A query must stay within it to use the index.
        #[arg(long, default_value = "")]
        prefix: Prefix,
        /// A field at the top of JSON values, for conditions on value->>'FIELD'.
        #[arg(long, group = "on")]
        field: Option<String>,
        /// create_revision, mod_revision, expires_at or lease_id.
        #[arg(long, group = "on", value_parser = column)]
        column: Option<IndexColumn>,
        /// Not supported.
        #[arg(long, hide = true)]
        unique: bool,
    },
    /// List the indexes.
    #[command(after_help = "Example:\n  aspen sql index ls")]
    Ls,
    /// Show an index.
    #[command(after_help = "Example:\n  aspen sql index show owner")]
    Show {
        /// The index's name.
        name: String,
    },
    /// Remove an index. Its keys stay.
    #[command(after_help = "Example:\n  aspen sql index rm owner")]
    Rm {
        /// The index's name.
        name: String,
    },
}

fn column(text: &str) -> Result<IndexColumn, &'static str> {
    let known = IndexColumn::ALL.iter().find(|column| column.name() == text);
    known.copied().ok_or("use create_revision, mod_revision, expires_at or lease_id")
}

pub(super) async fn run(client: &Client, command: IndexCommand) -> Result<Outcome, Failure> {
    match command {
        IndexCommand::Create { unique: true, .. } => Err(Failure::usage(
            "unique indexes are not supported. Put the unique value into a key, and create that with `kv cas`",
        )),
        IndexCommand::Create { name, prefix, field, column, .. } => {
            let field = || Indexed::Field { name: field.unwrap_or_default() };
            let spec = IndexSpec {
                name,
                prefix,
                on: column.map_or_else(field, |column| Indexed::Column { column }),
            };
            client.send(CreateIndex { spec: spec.clone() }).await?;
            let slow = |_| {
                Failure::new(
                    net_commands::Exit::Timeout,
                    "the members still build the index. See: aspen sql index ls",
                )
            };
            let status = tokio::time::timeout(client.deadline(), built(client, &spec))
                .await
                .map_err(slow)??;
            Ok(Outcome::new(
                INDEX.json(&status),
                format!("the index {} is ready; keys: {}", spec.name, Number(status.keys)),
            ))
        }
        IndexCommand::Ls => {
            Ok(Outcome::list(&INDEX, client.send(ListIndexes {}).await?.indexes, "no indexes"))
        }
        IndexCommand::Show { name } => {
            let indexes = client.send(ListIndexes {}).await?.indexes;
            let index = indexes.iter().find(|index| index.spec.name == name);
            let missing =
                || Failure::not_found(format!("no index {name:?}. See: aspen sql index ls"));
            Ok(Outcome::record(&INDEX, index.ok_or_else(missing)?))
        }
        IndexCommand::Rm { name } => {
            client.send(RemoveIndex { name: name.clone() }).await?;
            Ok(Outcome::new(json!({ "name": name }), format!("removed the index {name}")))
        }
    }
}

/// Waits for each voter that answers. The others build the index when they return.
async fn built(client: &Client, spec: &IndexSpec) -> Result<IndexStatus, Failure> {
    let mut ready =
        Err(Failure::not_connected("the index is defined, but no member tells its state"));
    let members = client.send(GetMembers { asker: None }).await?;
    for member in members.state.nodes.iter().filter(|it| it.is_voter) {
        for look in 1.. {
            let list = client.send_to(&member.addr, ListIndexes {});
            let Some(Ok(list)) =
                client.node().while_alive(member.addr.entity_id.node_id(), list).await
            else {
                break;
            };
            let status = list.indexes.into_iter().find(|status| status.spec == *spec);
            let status = status.ok_or_else(|| Failure::other("the index was removed meanwhile"))?;
            match status.state {
                IndexState::Ready => {
                    ready = Ok(status);
                    break;
                }
                IndexState::TooLarge => {
                    let advice =
                        "Remove it with `aspen sql index rm`, and choose a longer --prefix";
                    return Err(Failure::other(format!(
                        "the index does not fit into the memory for indexes. {advice}"
                    )));
                }
                IndexState::Building if look % LOOKS_PER_LINE == 0 => {
                    Printer::new(false).progress(&format!(
                        "{}: {} keys so far",
                        members.name(member.node_id),
                        Number(status.keys)
                    ));
                }
                IndexState::Building => tokio::time::sleep(LOOK).await,
            }
        }
    }
    ready
}

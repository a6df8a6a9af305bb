//! The client's side of a SQL query: sends the query and reads the rows.
//!
//! Invariant: a result ends without an error only if the node has reported that it is complete.

use bytes::Bytes;
use net_node::{MeshNode, NodeId, RpcStream};
use net_sql_wire::{ErrorKind, Notice, Output, Query, QueryError, QueryResult};
use net_types::{Exit, Failure};
use serde_json::Value;

use crate::SERVICE;

/// Pages that may be under way.
const WINDOW: u32 = 4;

/// The rows of a query, as they arrive. Dropping it cancels the query.
pub struct Answer {
    /// The name and PostgreSQL's type of each column.
    pub columns: Vec<(String, String)>,
    /// The data that a partial answer lacks. It is known after the last row.
    pub missing: Vec<String>,
    /// Other remarks, also known after the last row.
    pub warnings: Vec<String>,
    node: MeshNode,
    peer: NodeId,
    parts: RpcStream<QueryResult<Output>>,
}

/// The exit code and the text for a failed query.
fn failure(error: QueryError) -> Failure {
    let exit = match error.kind {
        ErrorKind::Invalid | ErrorKind::ReadOnly => Exit::Usage,
        ErrorKind::NotFound => Exit::NotFound,
        ErrorKind::Denied => Exit::Denied,
        ErrorKind::Unavailable => Exit::NotConnected,
        ErrorKind::Unsupported => Exit::Unavailable,
        ErrorKind::Interrupted => Exit::Timeout,
        ErrorKind::TooLarge | ErrorKind::Failed => Exit::Failed,
    };
    Failure::new(exit, error.message)
}

fn invalid() -> Failure {
    Failure::other("invalid answer from the node")
}

impl Answer {
    /// Sends a query to a node, and waits until that has planned it.
    #[net_task::boxed]
    pub async fn ask(
        node: &MeshNode,
        peer: NodeId,
        token: Option<&Bytes>,
        query: &Query,
    ) -> Result<Self, Failure> {
        let parts = node
            .client(SERVICE)
            .at(peer)
            .window(WINDOW)
            .server_stream("run", &(token, query))
            .await?;
        let (columns, missing, warnings) = Default::default();
        let mut answer = Self { columns, missing, warnings, node: node.clone(), peer, parts };
        match answer.next_part().await? {
            Output::Columns(columns) => Ok(Self { columns, ..answer }),
            _ => Err(invalid()),
        }
    }

    async fn next_part(&mut self) -> Result<Output, Failure> {
        match self.node.while_alive(self.peer, self.parts.next()).await.flatten() {
            Some(part) => part?.map_err(failure),
            None => Err(Failure::not_connected(format!(
                "node {} was lost during the query. Run it again",
                self.peer
            ))),
        }
    }

    /// The next rows, each with a value for each column. `None` after the last row; ask no further then.
    #[net_task::boxed]
    pub async fn next_rows(&mut self) -> Result<Option<Vec<Vec<Value>>>, Failure> {
        match self.next_part().await? {
            Output::Rows(rows) => serde_json::from_str(&rows).map_err(|_| invalid()),
            Output::End(notices) => {
                for notice in notices {
                    match notice {
                        Notice::Missing(what) => self.missing.push(what),
                        Notice::Warning(text) => self.warnings.push(text),
                    }
                }
                Ok(None)
            }
            Output::Columns(_) | Output::Batches(_) => Err(invalid()),
        }
    }
}

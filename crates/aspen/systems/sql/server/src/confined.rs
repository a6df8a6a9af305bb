//! Queries for foreign code in a node, such as plugins.
//!
//! Invariant: the engine gets the table `kv` with the keys under the request's prefixes, and nothing else.

use std::sync::Arc;

use aspen_api::kv::Consistency;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, team};
use aspen_sql::limits::MAX_KEY_QUERY_RESULT_BYTES;
use aspen_sql::{KeyQueryResult, QueryKeys};
use async_trait::async_trait;
use net_query::wire::{
    ErrorKind, Notice, Output, Query, QueryError, QueryResult, Range, RangeSet, Scan, TableSchema,
};
use net_query::{Catalog, Credentials, Cursor, Resource, View};
use net_types::NodeId;
use serde_json::{Value, json};
use tokio::sync::{OnceCell, mpsc};
use tokio::time::Instant;

use crate::keys;
use crate::service::Sql;
use crate::snapshot::Snapshot;
use crate::view::Cluster;

#[derive(Clone)]
struct Confined {
    cluster: Cluster,
    keys: RangeSet,
    team: Option<String>,
    consistency: Consistency,
    snapshot: OnceCell<Arc<Snapshot>>,
}

#[async_trait]
impl Catalog for Confined {
    async fn view(&self, _: &Credentials) -> QueryResult<Arc<dyn View>> {
        Ok(Arc::new(self.clone()))
    }

    fn is_member(&self, _: NodeId) -> bool {
        false
    }
}

#[async_trait]
impl View for Confined {
    fn team(&self) -> Option<String> {
        self.team.clone()
    }

    fn may_read(&self, _: Resource<'_>) -> bool {
        false
    }

    fn has_mesh_tables(&self) -> bool {
        false
    }

    fn tables(&self) -> Vec<TableSchema> {
        vec![TableSchema::new("kv", keys::COLUMNS)]
    }

    async fn open(self: Arc<Self>, scan: &Scan) -> QueryResult<Vec<Box<dyn Cursor>>> {
        if scan.table != "kv" {
            return Ok(Vec::new());
        }
        let take = async || Snapshot::take(&self.cluster, self.consistency).await.map(Arc::new);
        let snapshot = self.snapshot.get_or_try_init(take).await?.clone();
        let wanted = scan.conditions.texts("key").and(&self.keys);
        Ok(vec![keys::open(snapshot, &wanted, &self.keys, scan).await?])
    }
}

pub(crate) async fn query(
    sql: Arc<Sql>,
    _: Caller,
    request: QueryKeys,
) -> Result<KeyQueryResult, ApiError> {
    let QueryKeys { prefixes, text, parameters, consistency, max_rows, timeout_ms } = request;
    let catalog = Arc::new(Confined {
        cluster: sql.cluster.clone(),
        keys: prefixes.iter().map(|prefix| Range::prefix(prefix.as_bytes())).collect(),
        team: team::current().map(|team| team.to_string()),
        consistency,
        snapshot: OnceCell::new(),
    });
    let query = Query { sql: text, parameters, allows_partial: false, timeout_ms };
    let queries = sql.started()?;
    let (output, parts) = mpsc::channel(1);
    let run = async move {
        // The sender lives until the error is known, so that `collect` does not end first.
        queries.run_over(catalog, query, output.clone()).await
    };
    let json = tokio::select! {
        biased;
        Err(error) = run => Err(error),
        json = collect(parts, max_rows as usize) => json,
    };
    json.map(|json| KeyQueryResult { json }).map_err(api_error)
}

/// Reads an answer until it ends, or has more than `max_rows`.
async fn collect(
    mut parts: mpsc::Receiver<QueryResult<Output>>,
    max_rows: usize,
) -> QueryResult<String> {
    let invalid = || ErrorKind::Unavailable.error("the SQL engine gave an invalid answer; retry");
    let begun = Instant::now();
    let mut bytes = 0;
    let mut columns = Vec::new();
    let mut rows = Vec::<Value>::new();
    let mut warnings = Vec::new();
    while rows.len() <= max_rows {
        match parts.recv().await.ok_or_else(invalid)?? {
            Output::Columns(all) => columns = all,
            Output::Rows(page) => {
                bytes += page.len();
                check_size(bytes)?;
                rows.append(&mut serde_json::from_str(&page).map_err(|_| invalid())?);
            }
            Output::End(notices) => {
                let text = |(Notice::Missing(text) | Notice::Warning(text)): Notice| text;
                warnings.extend(notices.into_iter().map(text));
                break;
            }
            Output::Batches(_) => return Err(invalid()),
        }
    }
    let is_truncated = rows.len() > max_rows;
    rows.truncate(max_rows);
    let (names, types): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
    let mut json = json!({
        "columns": names,
        "column_types": types,
        "row_count": rows.len(),
        "is_truncated": is_truncated,
        "warnings": warnings,
        "execution_time_ms": begun.elapsed().as_millis() as u64,
    });
    json["rows"] = Value::Array(rows);
    let json = json.to_string();
    check_size(json.len()).map(|()| json)
}

fn check_size(bytes: usize) -> QueryResult<()> {
    if bytes <= MAX_KEY_QUERY_RESULT_BYTES {
        return Ok(());
    }
    let most = MAX_KEY_QUERY_RESULT_BYTES >> 20;
    let text = format!("the result has more than {most} MiB; select fewer rows or columns");
    Err(ErrorKind::TooLarge.error(text))
}

fn api_error(error: QueryError) -> ApiError {
    let code = match error.kind {
        ErrorKind::Invalid | ErrorKind::ReadOnly | ErrorKind::Failed => ErrorCode::InvalidRequest,
        ErrorKind::NotFound => ErrorCode::NotFound,
        ErrorKind::Denied => ErrorCode::Forbidden,
        ErrorKind::Unavailable => ErrorCode::ServiceUnavailable,
        ErrorKind::Unsupported => ErrorCode::CapabilityUnavailable,
        ErrorKind::TooLarge => ErrorCode::TooLarge,
        ErrorKind::Interrupted => ErrorCode::Timeout,
    };
    ApiError::new(code, error.message)
}

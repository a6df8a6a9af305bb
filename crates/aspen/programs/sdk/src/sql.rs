//! Runs SQL queries for the SDKs.

use std::time::Duration;

use aspen_sql::Query;
use net_sdk::{Error, ErrorKind, Json};
use net_types::{Exit, Failure};
use serde_json::{Value, json};

use crate::Cluster;

/// Maximum size in bytes of the rows of one answer, which a program gets all at once.
const MAX_ANSWER_BYTES: usize = 256 << 20;

impl Cluster {
    /// Gives an object with `columns`, `rows`, `missing` and `warnings`. `parameters` is an array.
    pub(crate) async fn sql(
        &self,
        sql: String,
        parameters: &Json,
        allows_partial: bool,
        timeout: Option<Duration>,
    ) -> Result<Json, Error> {
        let timeout_ms =
            timeout.unwrap_or(self.client().deadline()).as_millis().try_into().unwrap_or(u64::MAX);
        let parameters = String::from_utf8_lossy(&parameters.0).into_owned();
        let query = Query { sql, parameters, allows_partial, timeout_ms };
        self.unless_closed(self.all_rows(&query)).await?.map_err(
            |Failure { exit, code, message }| {
                let kind = match exit {
                    Exit::NotFound => ErrorKind::NotFound,
                    Exit::Denied => ErrorKind::Denied,
                    Exit::Timeout => ErrorKind::TimedOut,
                    Exit::NotConnected | Exit::Unavailable => ErrorKind::Unavailable,
                    _ => ErrorKind::InvalidArgument,
                };
                Error::new(kind, message).with_code(code)
            },
        )
    }

    async fn all_rows(&self, query: &Query) -> Result<Json, Failure> {
        let mut answer = aspen_sql::query(self.client(), query).await?;
        let mut rows = String::new();
        let columns: Vec<String> = answer.columns.iter().map(|(name, _)| name.clone()).collect();
        while let Some(page) = answer.next_rows().await? {
            page.into_iter().for_each(|row| rows += &format!("{},", Value::Array(row)));
            if rows.len() > MAX_ANSWER_BYTES {
                let most = MAX_ANSWER_BYTES >> 20;
                return Err(Failure::usage(format!(
                    "the answer exceeds {most} MiB. Add a LIMIT, or use the SQL port"
                )));
            }
        }
        rows.pop();
        let [columns, missing, warnings] =
            [columns, answer.missing, answer.warnings].map(|texts| json!(texts));
        Ok(Json(format!(r#"{{"columns":{columns},"rows":[{rows}],"missing":{missing},"warnings":{warnings}}}"#).into()))
    }
}

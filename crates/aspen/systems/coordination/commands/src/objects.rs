//! Code that the CLI commands of all coordination objects share: `ls`, and the outcome of a conflict.

use aspen_api::{ApiError, Key, KeyRange, Prefix};
use aspen_client::Client;
use aspen_command::rights::without_protected;
use aspen_command::values::json_value;
use aspen_command::{Columns, Failure, Outcome, Text};
use aspen_coordination::objects::{ListObjects, ObjectKind};
use clap::Args;
use serde_json::Value;

/// The options of `ls`.
#[derive(Debug, Args)]
pub(crate) struct ListOptions {
    /// Only names with this prefix. A token needs the right to read the prefix.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: Prefix,
    /// Maximum number of rows.
    #[arg(long, default_value_t = 100, value_name = "N")]
    limit: usize,
}

impl ListOptions {
    /// Lists objects with their states. `state` returns `None` for an object that has ended.
    pub(crate) async fn list<T>(
        &self,
        client: &Client,
        kind: ObjectKind,
        columns: &Columns<'_, (Key, T)>,
        state: impl AsyncFn(Key) -> Result<Option<T>, ApiError>,
    ) -> Result<Outcome, Failure> {
        let mut found = Vec::new();
        let mut is_truncated = false;
        // As with `kv ls`, only a prefix within the reserved keys reaches them.
        'parts: for range in
            without_protected(client, KeyRange::from(&self.prefix).visible_parts()).await?
        {
            let mut pages = client.pages(ListObjects { range, kind, after: None });
            while let Some(page) = pages.next().await {
                for name in page?.names {
                    let Some(state) = state(name.clone()).await? else { continue };
                    is_truncated = found.len() == self.limit;
                    if is_truncated {
                        break 'parts;
                    }
                    found.push((name, state));
                }
            }
        }
        Ok(Outcome::list(columns, found, &format!("no {}s", kind.name()))
            .with_truncation(is_truncated))
    }
}

/// The name of an object in JSON.
pub(crate) fn json_name(name: &Key) -> Value {
    json_value(name.as_bytes())
}

/// Adds the field `status`. After a conflict the exit code is 1, and people get only the note `why`.
pub(crate) fn judged(outcome: Outcome, is_success: bool, why: &str) -> Outcome {
    if is_success {
        return outcome.with("status", "success");
    }
    Outcome { text: Text::Nothing, ..outcome }.with("status", "conflict").negative().with_note(why)
}

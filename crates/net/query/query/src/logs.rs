//! Finds the logs of a query, and has their replicas compute its steps.

use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use futures_util::stream::iter;
use futures_util::{FutureExt, StreamExt};
use net_node::NodeId;
use net_redex::{LogSummary, LogsError};
use net_sql_wire::limits::MAX_QUERY_TIME;
use net_sql_wire::{
    ErrorKind, Extent, Notice, Output, QueryResult, RangeSet, Reply, Step, StepResult, Task,
};
use net_types::lock;
use tokio::sync::mpsc;

use crate::events::EventCursor;
use crate::session::Session;
use crate::{Credentials, Queries, Resource, SERVICE, View, query_error};

/// Logs that are asked for their ends at once.
const ASKED_AT_ONCE: usize = 128;

/// Whether a name fits a pattern in which `*` stands for any text. The logs of the mesh and of daemons fit only
/// a pattern that names their folder.
fn matches(pattern: &str, name: &str) -> bool {
    if ["sys/", "daemon/"].iter().any(|own| name.starts_with(own) && !pattern.starts_with(own)) {
        return false;
    }
    let mut pieces = pattern.split('*');
    let (Some(first), Some(last)) = (pieces.next(), pieces.next_back()) else {
        return pattern == name;
    };
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    pieces.fold(middle, |rest, piece| Some(rest?.split_once(piece)?.1)).is_some()
}

fn check_right(view: &dyn View, log: &str) -> QueryResult<()> {
    let denied = || {
        ErrorKind::Denied
            .error(format!("the token does not allow this caller to read the log {log}"))
    };
    view.may_read(Resource::Log(log)).then_some(()).ok_or_else(denied)
}

impl Queries {
    pub(crate) async fn find_logs(
        &self,
        view: &dyn View,
        pattern: &str,
        names: &RangeSet,
    ) -> QueryResult<Reply> {
        let pattern = pattern.to_ascii_lowercase();
        let mut notices = Vec::new();
        let mut logs = if pattern.contains('*') {
            self.list_logs(&mut |notice| notices.push(notice)).await?
        } else {
            check_right(view, &pattern)?;
            match self.logs.status(&pattern).await {
                Ok(report) => vec![report.log],
                Err(LogsError::NotFound { .. } | LogsError::Name(_)) => Vec::new(),
                Err(error) => {
                    notices.push(Notice::Missing(format!("the log {pattern}: {error}")));
                    Vec::new()
                }
            }
        };
        logs.retain(|log| {
            matches(&pattern, &log.manifest.name)
                && view.may_read(Resource::Log(&log.manifest.name))
        });
        if logs.is_empty() && notices.is_empty() {
            let text = format!(
                "no log matches {pattern:?}. List the logs that you may read: SELECT name FROM logs"
            );
            return Err(ErrorKind::NotFound.error(text));
        }
        logs.retain(|log| names.contains(log.manifest.name.as_bytes()));
        let mut found = iter(logs).map(|log| self.extent(log)).buffered(ASKED_AT_ONCE);
        let mut extents = Vec::new();
        while let Some(extent) = found.next().await {
            extent.map_or_else(|missing| notices.push(missing), |extent| extents.push(extent));
        }
        Ok(Reply::Extents(extents, notices))
    }

    /// All logs with names. Without a majority, these are the logs that this node knows, and a notice.
    pub(crate) async fn list_logs(
        &self,
        note: &mut (dyn FnMut(Notice) + Send),
    ) -> QueryResult<Vec<LogSummary>> {
        let (mut logs, _) = match self.logs.list().await {
            Ok(listed) => listed,
            Err(error) => {
                note(Notice::Missing(format!("logs that this node has not heard of: {error}")));
                self.logs.list_known().await.map_err(query_error)?
            }
        };
        logs.retain(|log| !log.is_nameless);
        Ok(logs)
    }

    /// Fixes the end of a log. Only its leader knows that no later event was confirmed.
    async fn extent(
        &self,
        LogSummary { manifest, leader, first, .. }: LogSummary,
    ) -> Result<Extent, Notice> {
        let end = async { self.logs.open(&manifest.name).await?.end().await };
        let end = end
            .await
            .map_err(|error| Notice::Missing(format!("the log {}: {error}", manifest.name)))?;
        let mut replicas = manifest.members;
        replicas.sort_by_key(|node| Some(*node) != leader);
        Ok(Extent { log: manifest.name, id: manifest.id, events: first..end, replicas })
    }

    /// Asks one replica after the other. If none computes the step, this node fetches the events and does it.
    pub(crate) async fn send_step(
        &self,
        caller: &Credentials,
        step: Step,
    ) -> QueryResult<StepResult> {
        for replica in step.extent.replicas.iter().copied().map(NodeId) {
            if replica == self.node.node_id() {
                break;
            } else if !self.catalog.is_member(replica)
                || !self.node.members().iter().any(|(id, _)| *id == replica)
            {
                continue;
            }
            let client = self.node.client(SERVICE).at(replica).deadline(MAX_QUERY_TIME);
            let request = (caller, &step);
            let call = client.call::<_, QueryResult<StepResult>>("step", &request);
            match self.node.while_alive(replica, call).await {
                Some(Ok(Err(error)))
                    if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Unsupported) => {}
                Some(Ok(result)) => return result,
                Some(Err(_)) | None => {}
            }
        }
        self.clone().run_step(caller.clone(), step).await
    }

    /// Computes a step here.
    pub(crate) fn run_step(
        self,
        caller: Credentials,
        step: Step,
    ) -> BoxFuture<'static, QueryResult<StepResult>> {
        let work = async move {
            let view = self.catalog.view(&caller).await?;
            let log = self.logs.open(&step.extent.log).await.map_err(query_error)?;
            check_right(&*view, log.name())?;
            if log.id() != step.extent.id {
                return Err(ErrorKind::Unavailable.error("it was replaced during the query"));
            }
            let slot = self.steps.acquire(view.team().as_deref()).await;
            let progress = Arc::default();
            let (output, mut outputs) = mpsc::channel(1);
            let mut session = Session::new(&self, caller, &slot);
            session.output = Some(output);
            session.events = Some(Mutex::new(vec![Box::new(EventCursor::new(
                log,
                &step,
                Arc::clone(&progress),
            ))]));
            let output = tokio::select! {
                biased;
                Some(output) = outputs.recv() => Some(output?),
                ended = session.run(Task::Fragment(step.fragment), None) => ended.map(|()| None)?,
            };
            match output {
                Some(Output::Batches(batches)) => {
                    Ok(StepResult { batches, ..lock(&progress).clone() })
                }
                _ => Err(ErrorKind::Failed.error("the SQL engine gave no result")),
            }
        };
        work.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_star_stands_for_any_text_but_finds_no_internal_log() {
        for (pattern, name) in
            [("a", "a"), ("a/*", "a/b/c"), ("*/b/*c", "a/b/c"), ("sys/*", "sys/notes")]
        {
            assert!(matches(pattern, name), "{pattern}");
        }
        for (pattern, name) in
            [("a", "ab"), ("a*a", "a"), ("*b*a*", "ab"), ("*", "daemon/a"), ("s*", "sys/a")]
        {
            assert!(!matches(pattern, name), "{pattern}");
        }
    }
}

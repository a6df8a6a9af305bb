//! Serves a client's requests for any log, and forwards them to the nodes that hold the log.
//!
//! So a short-lived client, such as a command, needs to know only this node.

use std::time::SystemTime;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use net_node::{RpcFailure, RpcSender, spans};
use net_wire::envelope;

use crate::names::NAMES;
use crate::protocol::{Append, Follow, LogsResult, Page};
use crate::store::{Reader, Store};
use crate::tail::Pages;
use crate::{Appended, Logs};

pub(crate) async fn append(store: &Store, logs: &Logs, append: Append) -> LogsResult<Appended> {
    if append.is_routed {
        logs.append(append).await
    } else {
        append_here(store, logs, append).await
    }
}

/// Appends to a log that this node leads.
pub(crate) async fn append_here(
    store: &Store,
    logs: &Logs,
    append: Append,
) -> LogsResult<Appended> {
    let held = store.find(&append.log, &append.log_id)?;
    let handle = held.running()?;
    if handle.leads() && handle.manifest().name == NAMES {
        check_closing(logs, &append.events).await?;
    }
    if !spans::is_enabled() || !handle.leads() {
        return handle.append(append).await;
    }
    let mut traced: Vec<_> =
        append.events.iter().filter_map(|it| envelope::open(it.clone()).0).collect();
    traced.dedup();
    let start = SystemTime::now();
    let appended = handle.append(append).await;
    for parent in traced.iter().filter_map(|metadata| metadata.header("traceparent")) {
        let error = appended.as_ref().err().map(ToString::to_string);
        spans::record(parent, format!("store {}", handle.manifest().name), start, error);
    }
    appended
}

/// The future is boxed because the check itself asks the list of names.
fn check_closing<'a>(logs: &'a Logs, events: &'a [Bytes]) -> BoxFuture<'a, LogsResult<()>> {
    Box::pin(logs.check_closing(events))
}

/// Where events for a reader come from.
enum Source {
    Here(Reader),
    Elsewhere(Box<Pages>),
}

impl Source {
    async fn next(&mut self, logs: &Logs, follow: &Follow) -> LogsResult<Option<Page>> {
        match self {
            Self::Here(reader) => tokio::select! {
                biased;
                page = reader.next() => page,
                error = logs.replaced(follow) => Err(error),
            },
            Self::Elsewhere(pages) => pages.next().await,
        }
    }
}

/// Time between two checks of a reader that waits.
const CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_secs(2);

/// Sends events until there are no more, the reader leaves, or `check` fails.
pub(crate) async fn follow(
    store: &Store,
    logs: &Logs,
    follow: Follow,
    mut pages: RpcSender<LogsResult<Page>>,
    check: impl Fn() -> LogsResult<()>,
) -> Result<(), RpcFailure> {
    let source = if follow.is_routed {
        Ok(Source::Elsewhere(Box::new(Pages::new(logs.clone(), follow.clone()))))
    } else {
        read(store, &follow).await.map(Source::Here)
    };
    let mut source = match source {
        Ok(source) => source,
        Err(error) => return pages.send(&Err(error)).await.map_err(RpcFailure::internal),
    };
    let check = &check;
    // A reader of a quiet log must not stay for ever after it has lost its right.
    let refusal = || async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            check()?;
        }
    };
    loop {
        let next = tokio::select! {
            biased;
            next = source.next(logs, &follow) => next,
            refusal = refusal() => refusal,
        };
        let Some(page) = next.transpose() else { break };
        let page = page.and_then(|page| check().map(|()| page));
        pages.send(&page).await.map_err(RpcFailure::internal)?;
        if page.is_err() {
            break;
        }
    }
    Ok(())
}

/// Reads a log that this node holds.
pub(crate) async fn read(store: &Store, follow: &Follow) -> LogsResult<Reader> {
    let held = store.find(&follow.log, &follow.log_id)?;
    held.running()?.read(follow.from, follow.until).await
}

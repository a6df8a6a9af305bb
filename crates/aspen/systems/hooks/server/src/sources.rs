//! The sources of events. Each knows where a new hook begins, and how to continue from a cursor.

mod blobs;
pub(crate) mod history;
mod log;
mod members;
mod repos;

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use aspen_hooks::Source;
use aspen_part::Site;
use tokio::time::Instant;

use crate::feed::Feed;
use crate::rows::{SourcePosition, Stored};
use crate::supervisor::Health;
use crate::{ApiResult, BACKOFF};

/// Time without a failure after which the next pause is short again.
const BACKOFF_RESET_TIME: Duration = Duration::from_secs(10);

/// The present end of a source, where a new hook begins.
pub(crate) async fn end(site: &Site, source: &Source) -> ApiResult<SourcePosition> {
    match source {
        Source::Manual | Source::Keys(_) | Source::Jobs(_) | Source::Repos(_) => {
            Ok(SourcePosition::History { revision: None })
        }
        Source::Members => members::end(site).await,
        Source::Blobs(names) => blobs::end(site, names).await,
        Source::Log(name) => log::end(site, name).await,
    }
}

/// Submits the events of a hook until it is dropped. After a failure it continues at the stored cursor.
pub(crate) async fn run(site: Site, stored: Arc<Stored>, health: Arc<Health>) {
    let mut backoff = BACKOFF;
    loop {
        let started = Instant::now();
        let Err(error) = follow(&site, &stored, &health).await;
        health.set_problem(Some(error.message));
        if started.elapsed() >= BACKOFF_RESET_TIME {
            backoff = BACKOFF;
        }
        tokio::time::sleep(backoff.pause()).await;
    }
}

async fn follow(site: &Site, stored: &Arc<Stored>, health: &Arc<Health>) -> ApiResult<Infallible> {
    let feed = Feed::load(site, stored.clone(), health.clone());
    match &stored.hook.source {
        Source::Manual => pending().await,
        Source::Keys(keys) => history::follow_keys(feed.await?, keys).await,
        Source::Jobs(types) => history::follow_jobs(feed.await?, types).await,
        Source::Repos(names) => repos::follow(feed.await?, names).await,
        Source::Members => members::follow(feed.await?).await,
        Source::Blobs(names) => blobs::follow(feed.await?, names).await,
        Source::Log(name) => log::follow(feed.await?, name).await,
    }
}

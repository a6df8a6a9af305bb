//! Watches for the SDKs: a stream of changes of keys.

use std::collections::VecDeque;
use std::iter::repeat;

use aspen_api::Revision;
use aspen_api::kv::{Change as ApiChange, Consistency, Item, ReadChanges, ScanKeys};
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_client::Pages;
use bytes::Bytes;
use net_sdk::{Error, ErrorKind};

use crate::Cluster;
use crate::cluster::prefix;

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The revision that made it.
    pub revision: u64,
    /// `set`, `deleted`, `expired` or `revoked`.
    pub kind: &'static str,
    /// The key. Bytes that are no text are shown as `\xNN`.
    pub key: String,
    /// The value that was set. `None` if the key is gone, and for a large value that was replaced long ago.
    pub value: Option<Bytes>,
    /// What the key held before, if the watch asks for it. `None` if it was absent, or is no longer kept.
    pub previous: Option<Bytes>,
}

/// The changes of the keys with a prefix, in the order in which they were made.
#[derive(Debug)]
pub struct Watch {
    cluster: Cluster,
    pages: Pages<ReadChanges>,
    read: VecDeque<(ApiChange, Option<Item>)>,
}

impl Cluster {
    /// Watches the keys with a prefix from a revision on, or else for what happens after this call. Changes say
    /// what the keys held before if `has_previous`.
    #[net_task::boxed]
    pub async fn watch(
        &self,
        start: &str,
        since: Option<u64>,
        has_previous: bool,
    ) -> Result<Watch, Error> {
        let range = prefix(start)?;
        let from = match since {
            Some(since) => since,
            None => {
                // Any scan tells the newest revision, but a token may allow only the watched keys.
                let keys = ScanKeys::newest(range.clone());
                let newest =
                    self.client().send(ScanKeys { is_keys_only: true, limit: Some(1), ..keys });
                self.answer(newest).await?.revision.0 + 1
            }
        };
        let pages = self.client().pages(ReadChanges {
            consistency: Consistency::Linearizable,
            should_include_previous: has_previous,
            wait_ms: MAX_WATCH_WAIT.as_millis() as u64,
            ..ReadChanges::visible(range, Revision(from))
        });
        Ok(Watch { cluster: self.clone(), pages, read: VecDeque::new() })
    }
}

impl Watch {
    /// The value that was set. A large value that was replaced may be gone a day after it was stored, or an
    /// hour if a node is short of disk space.
    async fn value(&self, item: Option<&Item>) -> Result<Option<Bytes>, Error> {
        let Some(item) = item else { return Ok(None) };
        match self.cluster.loaded(item.value.clone()).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
            loaded => loaded.map(Some),
        }
    }

    /// The next change; `None` when the connection is closed. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Result<Option<Change>, Error> {
        loop {
            if let Some((change, before)) = self.read.front() {
                let value = self.value(change.item.as_ref()).await?;
                let previous = self.value(before.as_ref()).await?;
                let kind = change.kind.name();
                let key = change.key.to_string();
                let change = Change { revision: change.revision.0, kind, key, value, previous };
                self.read.pop_front();
                return Ok(Some(change));
            }
            let page = async { self.pages.next().await.transpose() };
            match self.cluster.answer(page).await {
                Ok(Some(page)) => {
                    let previous = page.previous.into_iter().chain(repeat(None));
                    self.read.extend(page.changes.into_iter().zip(previous));
                }
                Ok(None) => return Ok(None),
                Err(error) if error.kind == ErrorKind::Closed => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }
}

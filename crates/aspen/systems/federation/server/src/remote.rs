//! The source of keys: a trait for tests, and its implementation over a link.

use std::sync::Arc;

use aspen_api::service::BoxFuture;
use aspen_api::{Key, Revision};
use aspen_blobs::Hold;
use aspen_blobs::large::Reference;
use aspen_federation::ItemKind;

use crate::download::Downloader;
use crate::large::{self, Transfer};
use crate::progress::{Backlog, Progress};
use crate::protocol::{Page, Question, Read};
use crate::{Result, rows};

/// The source, as far as its keys are concerned.
pub(crate) trait Remote: Sync {
    fn read(
        &self,
        generation: Option<u64>,
        read: Read,
    ) -> impl Future<Output = Result<Page>> + Send;

    /// Copies the blob of a large value. `None` if the source cannot ever give it.
    fn copy_blob(
        &self,
        key: Key,
        blob: Reference,
        transfer: Arc<Transfer>,
    ) -> BoxFuture<'static, Option<Hold>>;

    /// Hears what has yet to arrive, and the source's newest revision.
    fn report(&self, backlog: Backlog, newest: Revision);

    fn now_ms(&self) -> u64;
}

/// The source behind a link.
pub(crate) struct Linked<'l> {
    pub(crate) downloader: &'l Downloader,
    pub(crate) progress: &'l Progress,
}

impl Remote for Linked<'_> {
    async fn read(&self, generation: Option<u64>, read: Read) -> Result<Page> {
        let link = &self.downloader.link;
        let items = rows::of_kind(&link.invitation.items, ItemKind::Keys);
        let page: Page = link.ask(Question::Keys { items, generation, read }).await?;
        link.saw(page.point());
        Ok(page)
    }

    fn copy_blob(
        &self,
        key: Key,
        blob: Reference,
        transfer: Arc<Transfer>,
    ) -> BoxFuture<'static, Option<Hold>> {
        Box::pin(large::copy(self.downloader.clone(), key, blob, transfer))
    }

    fn report(&self, backlog: Backlog, newest: Revision) {
        self.progress.set_keys(backlog, newest);
    }

    fn now_ms(&self) -> u64 {
        self.progress.now_ms()
    }
}

//! The requests that only read, and calls that go to other clusters.

use std::sync::Arc;

use aspen_api::kv::ReadKey;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_federation::limits::{MAX_LINE_BYTES, MAX_LISTED_CONFLICTS};
use aspen_federation::{
    ConflictList, FederationStatus, ForwardCall, GetFederation, GetKeyOrigin, Item, ItemKind,
    KeyOrigin, ListConflicts, ShareStatus, SourceState, SourceStatus, Standing,
};
use aspen_plugin_api::requests::PluginReply;
use net_types::lock;

use crate::limits::{CALL_TIME, MAX_FORWARDS, MAX_REPORT_AGE};
use crate::progress::Progress;
use crate::protocol::{Question, printable, unavailable};
use crate::rows::{self, CONFLICTS, HEARD, POSITIONS, SHARES, ShareRow, SourceRow, no_source};
use crate::service::Federation;
use crate::{Result, receipts};

impl Federation {
    /// The progress of the task that runs with a source's current settings.
    pub(crate) fn progress_of(&self, source: &SourceRow) -> Option<Arc<Progress>> {
        let (revision, progress) = lock(&self.progress).get(&source.key).cloned()?;
        progress.upgrade().filter(|_| revision == source.revision)
    }

    pub(crate) async fn status(
        self: Arc<Self>,
        _: Caller,
        _: GetFederation,
    ) -> Result<FederationStatus> {
        let identity = self.identity().await?;
        let (sources, shares) = self.peers().await?;
        Ok(FederationStatus {
            key: identity.keypair().entity_id(),
            name: identity.name,
            announcement: self.announcement().await?,
            now_ms: self.site.member.wall().0,
            sources,
            shares,
        })
    }

    pub(crate) async fn peers(&self) -> Result<(Vec<SourceStatus>, Vec<ShareStatus>)> {
        let now_ms = self.site.member.wall().0;
        let rows = rows::sources(&self.site.store, None).await?;
        let mut shares = Vec::new();
        for row in SHARES.scan().all(&self.site.store).await?.complete()? {
            let withheld = row.value.withheld(&rows)?;
            let is_fresh = |at: u64| now_ms.abs_diff(at) < MAX_REPORT_AGE.as_millis() as u64;
            let standing = if row.value.contact_ms.is_some_and(is_fresh) {
                receipts::standing(&self.site, &row.value).await?
            } else {
                None
            };
            let ShareRow { items, expires_ms, follower: key, contact_ms, announcement, .. } =
                row.value;
            shares.push(ShareStatus {
                name: row.key,
                key,
                items,
                is_expired: key.is_none() && expires_ms <= now_ms,
                contact_ms,
                standing,
                withheld,
                announcement,
            });
        }
        let mut sources = Vec::new();
        for source in rows {
            match self.status_of(source).await {
                Err(removed) if removed.code == ErrorCode::NotFound => {}
                status => sources.push(status?),
            }
        }
        Ok((sources, shares))
    }

    pub(crate) async fn status_of(&self, row: SourceRow) -> Result<SourceStatus> {
        let store = &self.site.store;
        let source = &row.value;
        // First the task, so that the rows below are at least as new as its state.
        let live = self.progress_of(&row).map(|it| it.summary()).unwrap_or_default();
        let heard = HEARD.get(store, &row.key).await?.ok_or_else(|| no_source(&row.key))?.value;
        let position = POSITIONS.get(store, &row.key).await?.map(|it| it.value).unwrap_or_default();
        let state = match (source.leaving, live.state.unwrap_or(SourceState::Connecting)) {
            (Some(_), _) => SourceState::Leaving,
            _ if source.is_paused || self.site.is_quiet().await? => SourceState::Paused,
            (_, SourceState::Current) if position.skipped + live.left_out > 0 => {
                SourceState::Incomplete
            }
            (_, state) => state,
        };
        let conflicts = position.conflicts + live.left_out;
        let age = |date: u64| self.site.member.wall().0.saturating_sub(date);
        let (lag_revisions, lag_bytes, lag_ms) = match state {
            SourceState::Current | SourceState::Incomplete => (Some(0), Some(0), Some(0)),
            _ => {
                (live.lag_revisions, live.lag_bytes, live.complete_ms.or(heard.current_ms).map(age))
            }
        };
        let line = |text: String| printable(&text[..text.floor_char_boundary(MAX_LINE_BYTES)]);
        Ok(SourceStatus {
            name: row.key.clone(),
            key: source.invitation.key,
            items: source.invitation.items.clone(),
            under: source.under.clone(),
            priority: source.priority,
            forwards: source.forwards,
            standing: Standing { state, lag_revisions, lag_bytes, lag_ms, conflicts },
            error: live.error.map(line),
            contact_ms: live.contact_ms.unwrap_or(heard.contact_ms),
            revision: position.revision.unwrap_or_default(),
            keys: position.keys,
            skipped: position.skipped,
            split: position.split,
            withheld: heard.withheld,
            announcement: heard.announcement,
        })
    }

    pub(crate) async fn conflicts(
        self: Arc<Self>,
        _: Caller,
        request: ListConflicts,
    ) -> Result<ConflictList> {
        let store = &self.site.store;
        let mut conflicts = ConflictList::default();
        let all = rows::sources(store, None).await?;
        if let Some(name) =
            request.source.as_ref().filter(|name| !all.iter().any(|it| it.key == **name))
        {
            return Err(no_source(name));
        }
        for source in &all {
            if conflicts.is_truncated || request.source.as_ref().is_some_and(|it| *it != source.key)
            {
                continue;
            }
            if let Some(progress) = self.progress_of(source) {
                progress.list_conflicts(&source.key, &mut conflicts);
            }
            for (source, key) in
                CONFLICTS.scan().under(&source.key).keys(store, MAX_LISTED_CONFLICTS + 1).await?
            {
                let what = format!("key {key}");
                let why = match self.origin_among(&all, ReadKey::newest(key)).await? {
                    Some(KeyOrigin { source: Some(winner) }) => {
                        format!("the value of {winner} wins")
                    }
                    Some(KeyOrigin { source: None }) => "the local value wins".to_owned(),
                    None => "it was deleted here, and waits for the source's value".to_owned(),
                };
                conflicts.add(&source, &what, &why);
            }
        }
        Ok(conflicts)
    }

    async fn origin_among(
        &self,
        sources: &[SourceRow],
        read: ReadKey,
    ) -> Result<Option<KeyOrigin>> {
        let found = self.site.store.read(read.clone()).await?;
        let written = [(read.key, found.item.as_ref().map(|it| it.mod_revision))];
        let origin = rows::origins(&self.site.store, sources, &written, Some(found.revision))
            .await?
            .pop()
            .flatten();
        Ok(found.item.map(|_| KeyOrigin { source: origin.map(|it| it.key.clone()) }))
    }

    pub(crate) async fn origin(
        self: Arc<Self>,
        _: Caller,
        GetKeyOrigin { key, revision }: GetKeyOrigin,
    ) -> Result<KeyOrigin> {
        let sources = rows::sources(&self.site.store, revision).await?;
        let origin =
            self.origin_among(&sources, ReadKey { revision, ..ReadKey::newest(key) }).await?;
        origin.ok_or_else(|| ApiError::new(ErrorCode::NotFound, "the key does not exist"))
    }

    /// Asks the next source only if the last one surely has not run the call.
    pub(crate) async fn forward(
        self: Arc<Self>,
        _: Caller,
        ForwardCall { call }: ForwardCall,
    ) -> Result<PluginReply> {
        let item = Item { kind: ItemKind::Plugin, name: call.plugin.to_string() };
        let mut sources = rows::sources(&self.site.store, None).await?;
        sources.retain(|it| it.value.forwards && it.value.invitation.items.contains(&item));
        sources.sort_by_key(|it| it.value.priority);
        let mut failure =
            ApiError::new(ErrorCode::NotFound, format!("no other cluster offers the {item}"));
        for source in sources.iter().take(MAX_FORWARDS) {
            let explain = |code, why: &str| {
                ApiError::new(code, format!("the {item} runs in the cluster {}: {why}", source.key))
            };
            let Some(link) = self.progress_of(source).and_then(|it| it.link()) else {
                failure = explain(
                    ErrorCode::CapabilityUnavailable,
                    "it is paused or not connected. See: aspen federation status",
                );
                continue;
            };
            let answer =
                tokio::time::timeout(CALL_TIME, link.ask(Question::Call { call: call.clone() }))
                    .await;
            match answer.unwrap_or(Err(unavailable("it has not answered in time"))) {
                Ok(reply) => return Ok(reply),
                Err(error) if error.code == ErrorCode::NotFound => {}
                Err(error) if error.code == ErrorCode::Unauthorized => {
                    failure = explain(ErrorCode::CapabilityUnavailable, &error.message);
                }
                // With any other of these codes, the client would send the call again.
                Err(error) if error.code.is_retryable() => {
                    return Err(explain(ErrorCode::Timeout, &error.message));
                }
                Err(error) => return Err(explain(error.code, &error.message)),
            }
        }
        Err(failure)
    }
}

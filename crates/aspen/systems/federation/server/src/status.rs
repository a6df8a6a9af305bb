//! The requests that only read, and calls that go to other clusters.

use std::sync::Arc;

use aspen_api::kv::ReadKey;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_federation::limits::{MAX_LINE_BYTES, MAX_LISTED_CONFLICTS};
use aspen_federation::{
    Conflict, ConflictList, FederationStatus, ForwardCall, GetFederation, GetKeyOrigin, Item,
    ItemKind, KeyOrigin, ListConflicts, ShareStatus, SourceState, SourceStatus,
};
use aspen_plugin_api::requests::PluginReply;
use net_types::lock;

use crate::Result;
use crate::limits::{CALL_TIME, MAX_FORWARDS};
use crate::progress::{Progress, State};
use crate::protocol::{Question, printable, unavailable};
use crate::rows::{self, CONFLICTS, HEARD, POSITIONS, SHARES, ShareRow, SourceRow, no_source};
use crate::service::Federation;

impl Federation {
    /// Reads the progress of the task that runs with a source's current settings.
    fn progress_of<T>(&self, source: &SourceRow, read: impl FnOnce(&State) -> T) -> Option<T> {
        let (revision, progress) = lock(&self.progress).get(&source.key).cloned()?;
        progress
            .upgrade()
            .filter(|_| revision == source.revision)
            .map(|it| Progress::read(&it, read))
    }

    pub(crate) async fn status(
        self: Arc<Self>,
        _: Caller,
        _: GetFederation,
    ) -> Result<FederationStatus> {
        let identity = self.identity().await?;
        let now_ms = self.site.member.wall().0;
        let mut sources = Vec::new();
        for source in rows::sources(&self.site.store, None).await? {
            match self.status_of(source).await {
                Err(removed) if removed.code == ErrorCode::NotFound => {}
                status => sources.push(status?),
            }
        }
        let announcement = self.announcement().await?;
        let shares =
            SHARES.scan().all(&self.site.store).await?.complete()?.into_iter().map(|row| {
                let ShareRow { items, expires_ms, follower: key, contact_ms, announcement, .. } =
                    row.value;
                ShareStatus {
                    name: row.key,
                    key,
                    items,
                    is_expired: key.is_none() && expires_ms <= now_ms,
                    contact_ms,
                    announcement,
                }
            });
        Ok(FederationStatus {
            key: identity.keypair().entity_id(),
            name: identity.name,
            announcement,
            now_ms,
            sources,
            shares: shares.collect(),
        })
    }

    pub(crate) async fn status_of(&self, row: SourceRow) -> Result<SourceStatus> {
        let store = &self.site.store;
        let source = &row.value;
        let live =
            self.progress_of(&row, |it| (it.summary(), it.error(), it.contact_ms, it.current_ms));
        let (state, error, contact_ms, current_ms) =
            live.unwrap_or((SourceState::Connecting, None, None, None));
        let heard = HEARD.get(store, &row.key).await?.ok_or_else(|| no_source(&row.key))?.value;
        let position = POSITIONS.get(store, &row.key).await?.map(|it| it.value).unwrap_or_default();
        let state = match source.leaving {
            Some(_) => SourceState::Leaving,
            None if source.is_paused || self.site.is_quiet().await? => SourceState::Paused,
            None => state,
        };
        let lag = |at| {
            if state == SourceState::Current {
                0
            } else {
                self.site.member.wall().0.saturating_sub(at)
            }
        };
        Ok(SourceStatus {
            name: row.key.clone(),
            key: source.invitation.key,
            items: source.invitation.items.clone(),
            under: source.under.clone(),
            priority: source.priority,
            forwards: source.forwards,
            state,
            error: error.as_deref().map(printable),
            lag_ms: current_ms.or(heard.current_ms).map(lag),
            contact_ms: contact_ms.unwrap_or(heard.contact_ms),
            revision: position.revision.unwrap_or_default(),
            keys: position.keys,
            conflicts: position.conflicts + self.conflicts_of_items(&row).len() as u64,
            skipped: position.skipped,
            split: position.split,
            announcement: heard.announcement,
        })
    }

    fn conflicts_of_items(&self, source: &SourceRow) -> Vec<Conflict> {
        let outcomes = self.progress_of(source, |it| it.outcomes.clone()).unwrap_or_default();
        let all = outcomes
            .iter()
            .flat_map(|(what, outcome)| outcome.iter().flatten().map(move |why| (what, why)));
        let conflict = |(what, why): (&String, &String)| Conflict {
            source: source.key.clone(),
            what: what.clone(),
            why: printable(&why[..why.floor_char_boundary(MAX_LINE_BYTES)]),
        };
        all.map(conflict).collect()
    }

    pub(crate) async fn conflicts(
        self: Arc<Self>,
        _: Caller,
        request: ListConflicts,
    ) -> Result<ConflictList> {
        let store = &self.site.store;
        let mut conflicts = Vec::new();
        let all = rows::sources(store, None).await?;
        if let Some(name) =
            request.source.as_ref().filter(|name| !all.iter().any(|it| it.key == **name))
        {
            return Err(no_source(name));
        }
        for source in &all {
            if conflicts.len() > MAX_LISTED_CONFLICTS
                || request.source.as_ref().is_some_and(|it| *it != source.key)
            {
                continue;
            }
            conflicts.extend(self.conflicts_of_items(source));
            for (source, key) in
                CONFLICTS.scan().under(&source.key).keys(store, MAX_LISTED_CONFLICTS + 1).await?
            {
                let what = printable(&format!("key {key}"));
                let why = match self.origin_among(&all, ReadKey::newest(key)).await? {
                    Some(KeyOrigin { source: Some(winner) }) => {
                        format!("the value of {winner} wins")
                    }
                    Some(KeyOrigin { source: None }) => "the local value wins".to_owned(),
                    None => "it was deleted here, and waits for the source's value".to_owned(),
                };
                conflicts.push(Conflict { source, what, why });
            }
        }
        let is_truncated = conflicts.len() > MAX_LISTED_CONFLICTS;
        conflicts.truncate(MAX_LISTED_CONFLICTS);
        Ok(ConflictList { conflicts, is_truncated })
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
            let Some(link) = self.progress_of(source, |it| it.link.upgrade()).flatten() else {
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

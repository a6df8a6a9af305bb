//! Watches the keys of a bucket: first their values in the order of their revisions, then each change.

use std::collections::VecDeque;
use std::sync::Arc;

use aspen_api::kv::{BatchRead, Change, ChangeKind, Consistency, ReadChanges};
use aspen_api::{ErrorCode, Key, Revision};
use bytes::Bytes;
use net_node::SubjectFilter;

use super::{Batch, Demand, first_deliveries};
use crate::jetstream::buckets::{Bucket, ask, written_at};
use crate::jetstream::consumer_config::{ConsumerConfig, DeliverPolicy};
use crate::jetstream::error::{JsError, JsResult};
use crate::jetstream::reads::Stored;
use crate::jetstream::stream::Stream;
use crate::message::Headers;
use crate::session::Session;

/// Values that are read at once, and so many that the largest values fit into an answer.
const VALUES_AT_ONCE: [usize; 2] = [128, 8];

pub(in crate::jetstream) struct KeyReader {
    session: Arc<Session>,
    bucket: Bucket,
    filter: SubjectFilter,
    needs_dates: bool,
    reports_expiry: bool,
    /// The keys whose values at the revision `listed_at` come first.
    listed: VecDeque<Key>,
    listed_at: Revision,
    /// The request for the next changes.
    changes: ReadChanges,
    ready: Vec<Stored>,
    deliveries: u64,
}

impl KeyReader {
    /// A reader, and the number of its first messages.
    pub(in crate::jetstream) async fn new(
        session: &Arc<Session>,
        stream: &Stream,
        bucket: Bucket,
        config: &ConsumerConfig,
    ) -> JsResult<(Self, u64)> {
        let filter = config.filter()?;
        let mut reader = Self {
            session: session.clone(),
            changes: ReadChanges::since(bucket.range(&filter)?, Revision(config.opt_start_seq)),
            bucket,
            filter,
            // A list of keys needs none, and each date costs a read.
            needs_dates: !config.headers_only,
            reports_expiry: stream.config.subject_delete_marker_ttl > 0,
            listed: VecDeque::new(),
            listed_at: Revision(0),
            ready: Vec::new(),
            deliveries: 0,
        };
        match config.deliver_policy {
            // A client that has had some messages continues after them.
            DeliverPolicy::ByStartSequence if config.opt_start_seq > 1 => {
                reader.follow(0, Consistency::Linearizable).await?;
            }
            DeliverPolicy::All | DeliverPolicy::LastPerSubject | DeliverPolicy::ByStartSequence => {
                reader.list().await?;
            }
            DeliverPolicy::Last => {
                reader.list().await?;
                reader.listed.drain(..reader.listed.len().saturating_sub(1));
            }
            DeliverPolicy::New => {
                let first = aspen_api::kv::ScanKeys::newest(reader.changes.range.clone());
                let now = ask(
                    session,
                    &aspen_api::kv::ScanKeys { limit: Some(1), is_keys_only: true, ..first },
                )
                .await?;
                reader.changes.from = Revision(now.revision.0 + 1);
            }
            DeliverPolicy::ByStartTime => {
                return Err(JsError::unsupported("a start time in a bucket"));
            }
        }
        let pending = (reader.listed.len() + reader.ready.len()) as u64;
        Ok((reader, pending))
    }

    /// The revision from which it follows changes.
    pub(in crate::jetstream) fn next_revision(&self) -> u64 {
        self.changes.from.0
    }

    /// Lists the keys that were written since the next revision to report.
    async fn list(&mut self) -> JsResult<()> {
        let (mut keys, revision) = self.bucket.list(&self.session, &self.filter).await?;
        keys.retain(|(revision, _)| *revision >= self.changes.from);
        keys.sort_unstable();
        self.listed = keys.into_iter().map(|(_, key)| key).collect();
        self.listed_at = revision;
        self.changes.from = Revision(revision.0 + 1);
        Ok(())
    }

    pub(super) async fn take(&mut self, demand: Demand) -> JsResult<Batch> {
        if self.ready.is_empty() && self.listed.is_empty() {
            let wait_ms = if demand.is_immediate { 0 } else { demand.wait.as_millis() as u64 };
            self.follow(wait_ms, Consistency::Stale).await?;
        }
        if self.ready.is_empty() && !self.listed.is_empty() {
            self.read_values().await?;
        }
        Ok(first_deliveries(
            std::mem::take(&mut self.ready),
            &mut self.deliveries,
            self.listed.len() as u64,
        ))
    }

    async fn read_values(&mut self) -> JsResult<()> {
        let read = async |count: usize| {
            let keys = self.listed.iter().take(count).cloned().collect();
            let read = BatchRead {
                keys,
                consistency: Consistency::Linearizable,
                revision: Some(self.listed_at),
            };
            ask(&self.session, &read).await
        };
        let items = match read(VALUES_AT_ONCE[0]).await {
            Err(error) if error.code == ErrorCode::TooLarge => read(VALUES_AT_ONCE[1]).await?.items,
            // The client creates its consumer again, and continues after its last message.
            Err(error) if error.code == ErrorCode::Compacted => return Err(JsError::no_consumer()),
            read => read?.items,
        };
        for (item, key) in items.into_iter().zip(std::iter::from_fn(|| self.listed.pop_front())) {
            let Some(item) = item else { continue };
            let time_ms = if self.needs_dates {
                written_at(&self.session.server, &key, item.mod_revision).await
            } else {
                0
            };
            self.ready.extend(self.bucket.entry(&key, item, time_ms));
        }
        Ok(())
    }

    /// Reads the next changes. If the store has discarded them, it lists the keys that were written since.
    async fn follow(&mut self, wait_ms: u64, consistency: Consistency) -> JsResult<()> {
        let page =
            match ask(&self.session, &ReadChanges { wait_ms, consistency, ..self.changes.clone() })
                .await
            {
                Err(error) if error.code == ErrorCode::Compacted => return self.list().await,
                page => page?,
            };
        self.changes.advance(&page);
        self.ready = page.changes.into_iter().filter_map(|change| self.message(change)).collect();
        Ok(())
    }

    fn message(
        &self,
        Change { revision, committed_at_ms, kind, key, item }: Change,
    ) -> Option<Stored> {
        let subject =
            self.bucket.subject(&key).filter(|subject| self.filter.matches_subject(subject))?;
        let headers = match kind {
            ChangeKind::Set => Headers::default(),
            ChangeKind::Deleted | ChangeKind::Revoked => {
                Headers::default().with("KV-Operation", "DEL")
            }
            ChangeKind::Expired if self.reports_expiry => {
                Headers::default().with("Nats-Marker-Reason", "MaxAge")
            }
            ChangeKind::Expired => return None,
        };
        let payload = item.map_or_else(Bytes::new, |item| item.value);
        Some(Stored { seq: revision.0, time_ms: committed_at_ms, subject, headers, payload })
    }
}

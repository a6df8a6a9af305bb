//! [`Stream`]: a stream as one server has it, with its log and with what it has learned by reading that log.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};

use aspen_api::{Action, Needs, Role, Scope};
use net_node::SubjectFilter;
use net_redex::consumers::GroupStatus;
use net_redex::{Event, Log, LogSummary, Position};
use net_types::lock;

use super::backlog::Backlog;
use super::buckets::Bucket;
use super::catalog::StreamRow;
use super::error::{INSUFFICIENT_RESOURCES, JsError, JsResult};
use super::stream_config::StreamConfig;
use crate::access::Access;
use crate::limits::MAX_INDEXED_SUBJECTS;
use crate::server::Server;

/// The subjects in all [`LastEvents`] of this process.
static INDEXED_SUBJECTS: AtomicUsize = AtomicUsize::new(0);

pub(crate) struct Stream {
    pub(super) config: StreamConfig,
    pub(super) created_ms: u64,
    pub(super) log_name: String,
    opened: Mutex<Option<Arc<Opened>>>,
}

/// The log of a stream, and what was read from it.
pub(super) struct Opened {
    pub(super) log: Log,
    last_events: tokio::sync::Mutex<LastEvents>,
    /// By the names of consumers.
    backlogs: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Backlog>>>>,
    is_used: AtomicBool,
}

/// The last event of each subject before `next`. A log has no index of its subjects, so a server reads it once
/// when a client first asks, and then only the new events.
#[derive(Default)]
struct LastEvents {
    next: u64,
    by_subject: HashMap<Box<str>, u64>,
}

impl Drop for LastEvents {
    fn drop(&mut self) {
        INDEXED_SUBJECTS.fetch_sub(self.by_subject.len(), Relaxed);
    }
}

/// The events that a stream has now. A log drops old events only every ten seconds, and clients must not see
/// them meanwhile.
pub(super) struct Extent {
    pub(super) first: u64,
    pub(super) end: u64,
    pub(super) log: LogSummary,
}

impl Extent {
    pub(super) fn count(&self) -> u64 {
        // A recovery leaves numbers unused.
        (self.end - self.first).min(self.log.events + self.end.saturating_sub(self.log.next))
    }
}

impl Stream {
    pub(super) fn new(StreamRow { config, created_ms }: StreamRow) -> Self {
        Self {
            log_name: config.name.to_ascii_lowercase(),
            config,
            created_ms,
            opened: Mutex::default(),
        }
    }

    pub(super) fn bucket(&self) -> Option<Bucket> {
        self.config.bucket().map(Bucket::new)
    }

    /// Fails unless a client has a role for the log, or the matching right for all keys of the bucket.
    pub(super) fn check(&self, access: &Access, role: Role) -> JsResult<()> {
        let action = match role {
            Role::Read => Action::Read,
            Role::Write => Action::Write,
            Role::Admin => Action::Delete,
        };
        match self.bucket() {
            Some(bucket) => bucket.check(access, action),
            None => self.check_name(access, role, Scope::Logs),
        }
    }

    /// Fails unless a client may see the settings and the size of the stream.
    pub(super) fn check_visible(&self, access: &Access) -> JsResult<()> {
        if self.bucket().is_some_and(|bucket| bucket.is_partly_open_to(access)) {
            return Ok(());
        }
        self.check(access, Role::Write).or_else(|_| self.check(access, Role::Read))
    }

    /// Fails unless a client may take and acknowledge events in a consumer group.
    pub(super) fn check_consume(&self, access: &Access) -> JsResult<()> {
        self.check(access, Role::Read)?;
        self.check_name(access, Role::Admin, Scope::Consume)
    }

    /// A right is a prefix, and the name of a stream cannot have a slash that would end it. So `orders$`, which
    /// begins the name of no log, stands for the stream `ORDERS` alone.
    fn check_name(&self, access: &Access, role: Role, scope: Scope) -> JsResult<()> {
        let check = |name: &str| access.check(&Needs::role(role, scope, name));
        Ok(check(&self.log_name)
            .or_else(|denied| check(&format!("{}$", self.log_name)).map_err(|_| denied))?)
    }

    pub(super) async fn open(&self, server: &Server) -> JsResult<Arc<Opened>> {
        let known = lock(&self.opened).clone().filter(|it| !it.log.is_replaced());
        if let Some(opened) = known {
            opened.is_used.store(true, Relaxed);
            return Ok(opened);
        }
        let opened = Arc::new(Opened {
            log: server.site.logs.wait().await.open(&self.log_name).await?,
            last_events: tokio::sync::Mutex::default(),
            backlogs: Mutex::default(),
            is_used: AtomicBool::new(true),
        });
        *lock(&self.opened) = Some(opened.clone());
        Ok(opened)
    }

    /// Forgets what was read from the log, unless it was used since the last call.
    pub(super) fn drop_unused_memory(&self) {
        let mut opened = lock(&self.opened);
        opened.take_if(|it| !it.is_used.swap(false, Relaxed));
        if let Some(opened) = &*opened {
            lock(&opened.backlogs).retain(|_, backlog| Arc::strong_count(backlog) > 1);
        }
    }

    pub(super) async fn group(&self, server: &Server, name: &str) -> JsResult<GroupStatus> {
        if self.bucket().is_some() || name.is_empty() {
            return Err(JsError::no_consumer());
        }
        let groups = self.open(server).await?.log.group_states(Some(name)).await?;
        groups.into_iter().next().ok_or_else(JsError::no_consumer)
    }
}

impl Opened {
    /// The subject of an event. Programs may append events without one, which get the name of the log.
    pub(super) fn subject_of<'a>(&'a self, event: &'a Event) -> &'a str {
        let own = event.metadata.as_ref().map(|it| &*it.subject).filter(|it| !it.is_empty());
        own.unwrap_or(self.log.name())
    }

    pub(super) async fn extent(&self, server: &Server) -> JsResult<Extent> {
        let end = self.log.end().await?;
        let log = self.log.summary().await?;
        let settings = &log.manifest.settings;
        let mut first = log.first;
        if settings.keep_events > 0 {
            first = first.max(end.saturating_sub(settings.keep_events));
        }
        if settings.keep_ms > 0 && first < end {
            let oldest = server.site.member.wall().0.saturating_sub(settings.keep_ms);
            first = first.max(self.log.sequence_at(Position::Time(oldest)).await?);
        }
        Ok(Extent { first: first.min(end), end, log })
    }

    pub(super) async fn event(&self, sequence: u64) -> JsResult<Option<Event>> {
        Ok(self.log.events_at(&[sequence]).await?.pop())
    }

    /// Calls `visit` with each event of `from..end`, until it returns false.
    pub(super) async fn scan(
        &self,
        from: u64,
        end: u64,
        mut visit: impl FnMut(Event) -> JsResult<bool>,
    ) -> JsResult<()> {
        let mut events = self.log.read_until(Position::Event(from), end);
        while from < end
            && let Some(batch) = events.next_batch().await
        {
            for event in batch?.into_iter().take_while(|event| event.seq < end) {
                if !visit(event)? {
                    return Ok(());
                }
            }
            // Events in memory are always ready.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// The last event of each subject that matches a filter, in their order.
    pub(super) async fn last_events(
        &self,
        filter: &SubjectFilter,
        extent: &Extent,
    ) -> JsResult<Vec<u64>> {
        let last = &mut *self.last_events.lock().await;
        let scanned = self.scan(last.next.max(extent.first), extent.end, |event| {
            let subject = self.subject_of(&event);
            if let Some(known) = last.by_subject.get_mut(subject) {
                *known = event.seq;
            } else if INDEXED_SUBJECTS.load(Relaxed) < MAX_INDEXED_SUBJECTS {
                INDEXED_SUBJECTS.fetch_add(1, Relaxed);
                last.by_subject.insert(subject.into(), event.seq);
            } else {
                let text = format!(
                    "a server finds the last messages of at most {MAX_INDEXED_SUBJECTS} subjects"
                );
                return Err(JsError::new(INSUFFICIENT_RESOURCES, text));
            }
            last.next = event.seq + 1;
            Ok(true)
        });
        if let Err(error) = scanned.await {
            let dropped =
                last.by_subject.extract_if(|_, sequence| *sequence < extent.first).count();
            INDEXED_SUBJECTS.fetch_sub(dropped, Relaxed);
            return Err(error);
        }
        let text = filter.as_str();
        let mut found: Vec<u64> = if text.is_empty() || text.contains(['*', '>', ' ']) {
            let matching =
                last.by_subject.iter().filter(|(subject, _)| filter.matches_subject(subject));
            matching.map(|(_, sequence)| *sequence).collect()
        } else {
            last.by_subject.get(text).copied().into_iter().collect()
        };
        found.retain(|sequence| *sequence >= extent.first);
        found.sort_unstable();
        Ok(found)
    }

    /// The last event that matches a filter.
    pub(super) async fn last_event(
        &self,
        filter: &SubjectFilter,
        extent: &Extent,
    ) -> JsResult<Option<u64>> {
        if filter.as_str().is_empty() {
            return Ok((extent.count() > 0).then(|| extent.end - 1));
        }
        Ok(self.last_events(filter, extent).await?.pop())
    }

    /// The counter of a consumer's pending events.
    pub(super) fn backlog(&self, consumer: &str) -> Arc<tokio::sync::Mutex<Backlog>> {
        lock(&self.backlogs).entry(consumer.to_owned()).or_default().clone()
    }
}

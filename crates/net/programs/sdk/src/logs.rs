//! The SDK's operations for logs. A handle is only a name: its log is opened, or created, when it is used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use net_node::{ChannelName, Metadata, SubjectFilter};
use net_redex::consumers::{ConsumeOptions, GroupOptions};
use net_redex::{Log, LogsError, Position, Settings, Tail};
use net_types::QuotaExceeded;

use crate::collections::seconds;
use crate::consumers::OpenConsumer;
use crate::limits::MAX_OPEN_LOGS;
use crate::{Error, ErrorKind, Items, Json, Node, Record, Value, metadata, operations};

/// Time between two attempts of a reader that starts during an outage.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const NO_STORAGE: &str = "TOO_FEW_NODES";

/// The logs that a node has opened, by name and by the retention that was asked for.
pub(crate) type OpenLogs = BTreeMap<(String, u64), Log>;

/// An event, and the number of events before it that were trimmed unread.
pub(crate) struct LogEvent(pub(crate) net_redex::Event, pub(crate) u64);

impl Record for LogEvent {
    const NAME: &str = "LogEvent";
    const FIELDS: &[&str] = &["sequence", "time", "data", "lost", "subject", "headers", "key"];
}

impl From<LogEvent> for Value {
    fn from(LogEvent(event, lost): LogEvent) -> Self {
        let mut fields =
            vec![event.seq.into(), seconds(event.time.0).into(), event.data.into(), lost.into()];
        fields.extend(metadata::fields(event.metadata.as_deref()));
        Self::Record(LogEvent::NAME, fields)
    }
}

impl From<LogsError> for Error {
    fn from(error: LogsError) -> Self {
        let (kind, hint) = match &error {
            LogsError::Name(_) | LogsError::Settings(_) | LogsError::TooLarge { .. } => {
                (ErrorKind::InvalidArgument, "")
            }
            LogsError::NotFound { .. } | LogsError::NoGroup { .. } => (ErrorKind::NotFound, ""),
            LogsError::Denied(text) if text.contains(" may not ") => (
                ErrorKind::Denied,
                "Check the token: it needs log-read:NAME, log-write:NAME or log-full:NAME, and consume:NAME for groups",
            ),
            LogsError::Denied(_) => (ErrorKind::Denied, ""),
            LogsError::Exists { .. }
            | LogsError::Moved { .. }
            | LogsError::Lost { .. }
            | LogsError::Replaced { .. } => (ErrorKind::Conflict, ""),
            LogsError::Timeout(_) | LogsError::Uncertain(_) => (
                ErrorKind::TimedOut,
                "The events may have been appended. Give them an id, which makes a retry safe",
            ),
            LogsError::TooFewNodes { .. } => {
                let hint = "`aspen mesh start` starts a node that stores logs, and so does a program that gives a storage folder";
                return Self::new(ErrorKind::Unavailable, error.to_string())
                    .with_code(NO_STORAGE)
                    .with_hint(hint);
            }
            LogsError::Storage(_) => (ErrorKind::Internal, ""),
            LogsError::QuotaExceeded(text) => {
                return Self::new(ErrorKind::Denied, text).with_code(QuotaExceeded::CODE);
            }
            LogsError::UnderReplicated { .. }
            | LogsError::NotLeader { .. }
            | LogsError::DiskFull
            | LogsError::Unreachable(_)
            | LogsError::Stopping => (ErrorKind::Unavailable, "Try again later"),
        };
        // The text of the error may say what to do already.
        Self::new(kind, error.to_string().trim_end_matches('.')).with_hint(hint)
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Where a reader begins: at an event, so many before the end, at a Unix time, or at the first that is kept.
fn position(
    since: Option<u64>,
    last: Option<u64>,
    time: Option<Duration>,
) -> Result<Position, Error> {
    match (since, last, time) {
        (Some(since), None, None) => Ok(Position::Event(since)),
        (None, Some(last), None) => Ok(Position::Last(last)),
        (None, None, Some(time)) => Ok(Position::Time(millis(time))),
        (None, None, None) => Ok(Position::Start),
        _ => Err(Error::new(ErrorKind::InvalidArgument, "give only one of since and last")),
    }
}

/// A log, as languages hold it.
pub(crate) struct OpenLog {
    node: Node,
    name: String,
    settings: Settings,
}

type LogWork<'a, T> = BoxFuture<'a, Result<T, LogsError>>;

impl OpenLog {
    pub(crate) fn new(
        node: &Node,
        name: &str,
        replicas: Option<usize>,
        keep: Option<Duration>,
    ) -> Result<Self, Error> {
        let name = ChannelName::new(name).map_err(LogsError::from)?.to_string();
        let settings =
            keep.into_iter().fold(Settings::replicas(replicas.unwrap_or(0)), Settings::keep);
        Ok(Self { node: node.clone(), name, settings })
    }

    /// Does something with the log; again if another log has its name by now.
    async fn with<'a, T>(&self, work: impl Fn(Log) -> LogWork<'a, T>) -> Result<T, Error> {
        let log = self.node.log_with(&self.name, &self.settings).await?;
        match work(log.clone()).await {
            // A member knows no rights for the id of a removed log.
            Err(
                error @ (LogsError::NotFound { .. }
                | LogsError::Replaced { .. }
                | LogsError::Denied(_)),
            ) => {
                self.node.open_logs().retain(|_, known| known.id() != log.id());
                let new = self.node.log_with(&self.name, &self.settings).await?;
                Ok(if new.id() == log.id() { Err(error) } else { work(new).await }?)
            }
            done => Ok(done?),
        }
    }

    /// The same for a reader, which waits for the end of an outage.
    async fn waiting<'a, T>(&self, work: impl Fn(Log) -> LogWork<'a, T>) -> Result<T, Error> {
        loop {
            match self.with(&work).await {
                // A mesh without any storage is no outage.
                Err(error)
                    if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::TimedOut)
                        && error.code != NO_STORAGE => {}
                done => return done,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn existing(&self) -> Result<Log, Error> {
        Ok(self.node.logs().await?.open(&self.name).await?)
    }

    async fn append(
        &self,
        events: Vec<Bytes>,
        metadata: &Metadata,
        id: Option<&str>,
    ) -> Result<u64, Error> {
        let events = &events;
        Ok(self
            .with(|log| async move { log.append_with(metadata, id, events.clone()).await }.boxed())
            .await?
            .first)
    }

    /// The events of a reader that expects the event `next`.
    fn items(&self, tail: Tail, mut next: Option<u64>, filter: SubjectFilter) -> Arc<Items> {
        let mut lost = 0;
        let events = tail.err_into().try_filter_map(move |event| {
            lost +=
                next.replace(event.seq + 1).map_or(0, |next| event.follows.saturating_sub(next));
            let is_wanted = filter.matches(event.metadata.as_deref());
            ready(Ok(is_wanted.then(|| LogEvent(event, std::mem::take(&mut lost)))))
        });
        Items::new(events.take_until(self.node.closed()))
    }
}

operations! {
    "Log": OpenLog as own {
        append(event: Bytes, metadata: Metadata, id: Option<String>) => {
            own.append(vec![event], &metadata, id.as_deref()).await
        };
        append_many(events: Vec<Bytes>, metadata: Metadata, id: Option<String>) => {
            own.append(events, &metadata, id.as_deref()).await
        };
        read(since: Option<u64>, last: Option<u64>, time: Option<Duration>, subject: Option<String>) => {
            let filter = subject.unwrap_or_default().parse()?;
            let from = position(since, last, time)?;
            let tail = own.with(|log| async move { log.read(from).await }.boxed()).await?;
            Ok(own.items(tail, since, filter))
        };
        tail(since: Option<u64>, last: Option<u64>, time: Option<Duration>, subject: Option<String>) => {
            let filter = subject.unwrap_or_default().parse()?;
            let from = position(since, last, time)?;
            // A fixed number makes sure that a new connection skips no event.
            let from = if since.is_some() { Position::Last(0) } else { from };
            let open = |log: Log| async move { Ok((log.sequence_at(from).await?, log)) }.boxed();
            let (found, log) = own.waiting(open).await?;
            let next = since.unwrap_or(found);
            Ok(own.items(log.tail_through_outages(next), Some(next), filter))
        };
        end() => own.with(|log| async move { log.end().await }.boxed()).await;
        trim(before: u64) => Ok(own.existing().await?.trim(before).await?);
        consume(
            group: String,
            since: Option<u64>,
            last: Option<u64>,
            time: Option<Duration>,
            subject: Option<String>,
            ack_timeout: Option<Duration>,
            max_attempts: Option<u32>,
            backoff: Option<Duration>,
            max_backoff: Option<Duration>,
        ) => {
            let [backoff_ms, max_backoff_ms] = [backoff, max_backoff].map(|it| it.map(millis));
            // A program without a filter expects all events.
            let subject = Some(subject.unwrap_or_default());
            let options = &ConsumeOptions {
                group: GroupOptions {
                    subject, max_attempts, backoff_ms, max_backoff_ms, ..GroupOptions::default()
                },
                start: position(since, last, time)?,
                ack_timeout: ack_timeout.unwrap_or(ConsumeOptions::default().ack_timeout),
            };
            let group = &group;
            let join = |log: Log| async move { log.consume(group, options.clone()).await }.boxed();
            Ok(OpenConsumer::new(&own.node, own.waiting(join).await?))
        };
        consumers() => Ok(Json::from(&serde_json::json!(own.existing().await?.groups().await?)));
        reset_group(group: String, since: Option<u64>, time: Option<Duration>) => {
            Ok(own.existing().await?.reset_group(&group, position(since, None, time)?).await?)
        };
        remove_group(group: String) => Ok(own.existing().await?.remove_group(&group).await?);
        dead_letters(group: String) => {
            Ok(Json::from(&serde_json::json!(own.existing().await?.dead_letters(&group).await?)))
        };
        retry_dead_letters(group: String, sequence: Option<u64>) => {
            Ok(own.existing().await?.retry_dead_letters(&group, sequence).await?)
        };
    }
}

impl Node {
    /// A log by its name. It is created if it is missing.
    #[net_task::boxed]
    pub async fn log(&self, name: &str) -> Result<Log, Error> {
        self.log_with(name, &Settings::default()).await
    }

    #[net_task::boxed]
    async fn log_with(&self, name: &str, settings: &Settings) -> Result<Log, Error> {
        let logs = self.logs().await?;
        let key = (name.to_owned(), settings.keep_ms);
        if let Some(known) = self.open_logs().get(&key) {
            return Ok(known.clone());
        }
        let log = match logs.open(name).await {
            Err(missing @ LogsError::NotFound { .. }) => {
                match logs.open_or_create(name, settings.clone()).await {
                    // A token that only reads.
                    Err(LogsError::Denied(_)) => Err(missing),
                    created => created,
                }
            }
            found => found,
        }?;
        if settings.keep_ms > 0
            && let Ok(status) = log.status().await
            && status.log.manifest.settings.keep_ms != settings.keep_ms
        {
            let age_ms = Some(settings.keep_ms);
            logs.set_retention(name, net_redex::Retention { age_ms, ..Default::default() }).await?;
        }
        let mut open = self.open_logs();
        if open.len() >= MAX_OPEN_LOGS {
            open.pop_first();
        }
        Ok(open.entry(key).or_insert(log).clone())
    }
}

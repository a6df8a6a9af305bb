//! One etcd client's watch stream, which multiplexes many watches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::GetLeader;
use aspen_api::kv::{Consistency, ReadChanges};
use aspen_api::{KeyRange, Revision};
use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Interval, interval};

use super::events::EventFilter;
use super::watcher::{ProgressTarget, WatchMessage, Watcher};
use crate::answer::{Disconnected, ResponseSender};
use crate::limits::MAX_ETCD_WATCHES;
use crate::proto::{FilterType, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::routes::End;
use crate::session::{Session, revision};
use crate::span::{Span, bounds};
use crate::status::{Code, Status};
use crate::wire::Messages;

/// The watch id in answers to the whole stream.
const NO_WATCH: i64 = -1;
/// Time between two checks for a leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Failed checks after which a stream that needs a leader ends.
const MAX_LEADERLESS_POLLS: u32 = 3;

/// A running watch.
struct Entry {
    serial: u64,
    /// The first revision that the client wants.
    start: Revision,
    task: AbortHandle,
}

/// A progress notice that waits for the events of every watch.
struct Notice {
    goal: ProgressTarget,
    /// Serial numbers of the watches that still have events to send.
    missing: BTreeSet<u64>,
}

struct Stream {
    session: Session,
    answers: Arc<ResponseSender>,
    watches: BTreeMap<i64, Entry>,
    /// The tasks of the watches. They end with the stream.
    tasks: JoinSet<()>,
    serial: u64,
    news: mpsc::Sender<(u64, WatchMessage)>,
    goal: watch::Sender<ProgressTarget>,
    notice: Option<Notice>,
    /// Whether the client requested another notice meanwhile.
    wants_notice: bool,
    /// The highest revision that the client has heard of. No notice is below it.
    sent: Revision,
}

/// Serves the watches of one stream.
pub(crate) async fn watch(
    session: Session,
    mut requests: Messages<WatchRequest>,
    answers: Arc<ResponseSender>,
) -> Result<(), End> {
    // With one slot, a client that does not read holds back all watches of its stream.
    let (news, mut told) = mpsc::channel(1);
    let mut stream = Stream {
        session,
        answers,
        watches: BTreeMap::new(),
        tasks: JoinSet::new(),
        serial: 0,
        news,
        goal: watch::Sender::default(),
        notice: None,
        wants_notice: false,
        sent: Revision(0),
    };
    let mut is_open = true;
    let mut polls = interval(LEADER_POLL_INTERVAL);
    let mut silent = 0;
    loop {
        tokio::select! {
            // A client that has no more requests may still want the events.
            request = requests.next(), if is_open => match request? {
                Some(request) => stream.take(request).await?,
                None => is_open = false,
            },
            Some((serial, news)) = told.recv() => stream.tell(serial, news).await?,
            Some(_) = stream.tasks.join_next() => {}
            is_led = poll_leader(&stream.session, &mut polls), if stream.session.needs_leader => {
                silent = if is_led { 0 } else { silent + 1 };
                if silent >= MAX_LEADERLESS_POLLS {
                    return Err(Status::NO_LEADER.into());
                }
            }
        }
    }
}

async fn poll_leader(session: &Session, polls: &mut Interval) -> bool {
    polls.tick().await;
    let answer = session.node.own.call(None, GetLeader {}).await;
    answer.is_ok_and(|answer| answer.leader.is_some())
}

impl Stream {
    async fn send(&self, answer: WatchResponse) -> Result<(), Disconnected> {
        self.answers.send(&answer).await
    }

    async fn take(&mut self, request: WatchRequest) -> Result<(), End> {
        if let Some(create) = request.create_request {
            self.create(create).await?;
        } else if let Some(cancel) = request.cancel_request {
            self.cancel(cancel.watch_id).await?;
        } else if request.progress_request.is_some() {
            self.wants_notice = true;
            self.notify().await?;
        }
        Ok(())
    }

    /// The newest revision, if the caller may watch a range.
    async fn now(&self, range: &KeyRange) -> Result<Revision, Status> {
        let newest = ReadChanges {
            consistency: Consistency::Linearizable,
            ..ReadChanges::since(range.clone(), Revision(u64::MAX))
        };
        Ok(self.session.ask(&newest).await?.revision)
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<(), End> {
        let key =
            if request.key.is_empty() { Bytes::from_static(&[0]) } else { request.key.clone() };
        let named = Span::new(&key, &request.range_end)
            .and_then(|span| Ok((span, bounds(&key, &request.range_end)?)));
        let (span, range) = match named {
            Ok(named) => named,
            Err(status) => return self.refuse(NO_WATCH, status.message.into()).await,
        };
        let refusal = if request.start_revision < 0 {
            Some("etcdserver: mvcc: required revision has been compacted")
        } else if span == Span::Ranges(Vec::new()) {
            Some("mvcc: watcher range is empty")
        } else if request.watch_id != 0 && self.watches.contains_key(&request.watch_id) {
            Some("mvcc: duplicate watch ID provided on the WatchStream")
        } else if self.watches.len() >= MAX_ETCD_WATCHES {
            Some("aspen: this stream has as many watches as it may; open another one")
        } else {
            None
        };
        if let Some(reason) = refusal {
            return self.refuse(NO_WATCH, reason.into()).await;
        }
        let now = match self.now(&range).await {
            Ok(now) => now,
            Err(status) if status.code == Code::Unavailable => return Err(status.into()),
            Err(status) => return self.refuse(request.watch_id, status.with_code()).await,
        };
        let id = match request.watch_id {
            0 => (0..).find(|id| !self.watches.contains_key(id)).unwrap_or(0),
            id => id,
        };
        let header = self.session.header(now).await;
        self.send(WatchResponse { header, watch_id: id, created: true, ..Default::default() })
            .await?;
        let next = match request.start_revision {
            0 => Revision(now.0 + 1),
            start => revision(start),
        };
        self.start(id, (range, span), next, request);
        self.note_sent(now).await
    }

    fn start(
        &mut self,
        id: i64,
        (range, span): (KeyRange, Span),
        next: Revision,
        request: WatchCreateRequest,
    ) {
        self.serial += 1;
        if let Some(notice) = &mut self.notice {
            notice.missing.insert(self.serial);
        }
        let watcher = Watcher {
            id,
            session: self.session.clone(),
            range,
            wanted: EventFilter {
                span,
                puts: !request.filters.contains(&(FilterType::NoPut as i32)),
                deletions: !request.filters.contains(&(FilterType::NoDelete as i32)),
                previous: request.prev_kv,
                fragment: request.fragment,
            },
            notifies: request.progress_notify,
            next,
            news: self.news.clone(),
            serial: self.serial,
            goal: self.goal.subscribe(),
        };
        let task = self.tasks.spawn(watcher.run());
        self.watches.insert(id, Entry { serial: self.serial, start: next, task });
    }

    /// Rejects a new watch.
    async fn refuse(&self, watch_id: i64, cancel_reason: String) -> Result<(), End> {
        let header = self.session.newest_header().await;
        let refused = WatchResponse {
            header,
            watch_id,
            created: true,
            canceled: true,
            cancel_reason,
            ..Default::default()
        };
        Ok(self.send(refused).await?)
    }

    async fn cancel(&mut self, watch_id: i64) -> Result<(), End> {
        let Some(entry) = self.watches.remove(&watch_id) else { return Ok(()) };
        entry.task.abort();
        let header = self.session.newest_header().await;
        self.send(WatchResponse { header, watch_id, canceled: true, ..Default::default() }).await?;
        self.reached(entry.serial).await
    }

    async fn tell(&mut self, serial: u64, news: WatchMessage) -> Result<(), End> {
        let known = self.watches.iter().find(|(_, entry)| entry.serial == serial);
        // A watch may have told something just before it was cancelled.
        let Some((&id, _)) = known else { return Ok(()) };
        match news {
            WatchMessage::Answers(answers) => {
                let newest = answers
                    .iter()
                    .filter_map(|answer| Some(answer.header.as_ref()?.revision))
                    .max();
                for answer in answers {
                    self.send(answer).await?;
                }
                self.note_sent(revision(newest.unwrap_or(0))).await?;
            }
            WatchMessage::Reached(round) => {
                if self.notice.as_ref().is_some_and(|notice| notice.goal.round == round) {
                    self.reached(serial).await?;
                }
            }
            WatchMessage::End(last) => {
                self.watches.remove(&id);
                self.send(last).await?;
                self.reached(serial).await?;
            }
            WatchMessage::Failed(status) => return Err(status.into()),
        }
        Ok(())
    }

    /// Notes that the client has heard of a revision. A notice that waits below it gets a new goal. That
    /// happens once for each watch at most, since a watch holds back its events once it knows of the notice.
    async fn note_sent(&mut self, revision: Revision) -> Result<(), End> {
        self.sent = self.sent.max(revision);
        if self.notice.take_if(|notice| notice.goal.at < revision).is_some() {
            self.wants_notice = true;
        }
        self.notify().await
    }

    /// Notes that a watch has sent all events before the notice, or has ended.
    async fn reached(&mut self, serial: u64) -> Result<(), End> {
        if let Some(notice) = &mut self.notice {
            notice.missing.remove(&serial);
        }
        self.notify().await
    }

    /// Sends the notice if no watch is missing, and prepares the next notice if the client wants one.
    async fn notify(&mut self) -> Result<(), End> {
        loop {
            match &self.notice {
                Some(notice) if !notice.missing.is_empty() => return Ok(()),
                Some(notice) => {
                    let header = self.session.header(notice.goal.at).await;
                    self.notice = None;
                    self.goal.send_modify(|goal| goal.is_pending = false);
                    self.send(WatchResponse { header, watch_id: NO_WATCH, ..Default::default() })
                        .await?;
                }
                None if self.wants_notice => {
                    self.wants_notice = false;
                    let at = self.session.node.applied().await.max(self.sent);
                    // A client resumes after a notice, so none may come before the start of a watch.
                    if self.watches.values().any(|entry| entry.start.0 > at.0 + 1) {
                        return Ok(());
                    }
                    let missing = self.watches.values().map(|entry| entry.serial).collect();
                    let goal = ProgressTarget {
                        round: self.goal.borrow().round + 1,
                        at,
                        is_pending: true,
                    };
                    self.notice = Some(Notice { goal, missing });
                    self.goal.send_replace(goal);
                }
                None => return Ok(()),
            }
        }
    }
}

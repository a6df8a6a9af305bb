//! The member's end of a watch stream: reads the pages of a client's watches, and pushes them.
//!
//! Each page is read by an ordinary request inside the node. So the node checks the token for each page, and
//! again when rights change during a wait. Watches that need the same page share its read and its message.
//!
//! Invariants:
//! - A watch gets each page once, and in order. An error is its last page.
//! - A watch with credit is either due or in one group. A watch without credit waits for nothing and holds no
//!   page; it catches up from the history.
//! - Reads continue while the client takes no messages, since a read may hold a permit that others need. A page
//!   that finds the outbox full is dropped, and read again later.

use core::future::poll_fn;
use core::pin::pin;
use core::task::{Context, Poll, ready};
use std::collections::HashMap;
use std::collections::hash_map::Entry;

use aspen_api::codec::Wire;
use aspen_api::kv::{ChangesResult, Consistency, ReadChanges, WatchCommand, WatchPage};
use aspen_api::limits::{DEFAULT_SCAN_LIMIT, MAX_WATCHES_PER_CLIENT, WATCH_WINDOW_BYTES};
use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, Request, RequestFrame, RequestId, Response, Revision, invalid};
use bytes::Bytes;
use futures_util::future::{AbortHandle, Abortable, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{Sink, SinkExt, Stream, StreamExt};

use crate::limits::{MAX_UNSENT_WATCH_BYTES, WATCH_STEPS_PER_TURN};

/// Answers the frame of a request with the frame of its response.
type Dispatch = Box<dyn Fn(Bytes) -> BoxFuture<'static, Bytes> + Send>;

/// Serves the watches of one client until the stream ends, fails, or breaks the protocol.
///
/// `dispatch` answers a request of that client. `commands` are encoded [`WatchCommand`]s, and `pages` takes
/// batches of encoded [`WatchPage`]s.
pub async fn serve_watches<E>(
    dispatch: impl Fn(Bytes) -> BoxFuture<'static, Bytes> + Send + 'static,
    commands: impl Stream<Item = Result<Bytes, E>>,
    pages: impl Sink<Vec<Bytes>>,
) {
    let mut commands = pin!(commands);
    let mut pages = pin!(pages);
    let mut watches = Watches::new(Box::new(dispatch));
    let turn = |cx: &mut Context<'_>| {
        let mut is_busy = watches.start_due();
        for _ in 0..WATCH_STEPS_PER_TURN {
            if watches.is_full() {
                break;
            }
            let Poll::Ready(command) = commands.poll_next_unpin(cx) else { break };
            watches.obey(command.and_then(Result::ok).ok_or(Ended)?)?;
            is_busy = true;
        }
        is_busy |= watches.poll_reads(cx);
        if poll_idle(&mut pages, cx)?.is_ready() && !watches.outbox.is_empty() {
            pages.start_send_unpin(watches.take_outbox()).map_err(|_| Ended)?;
            // The next turn looks at the result again.
            let _ = poll_idle(&mut pages, cx)?;
            is_busy = true;
        }
        // Other tasks run between two turns, so the pages leave before the next reads start.
        if is_busy {
            cx.waker().wake_by_ref();
        }
        Poll::<Result<(), Ended>>::Pending
    };
    let _ = poll_fn(turn).await;
}

/// Ready once `pages` has sent all batches, and takes another one.
fn poll_idle(
    pages: &mut (impl Sink<Vec<Bytes>> + Unpin),
    cx: &mut Context<'_>,
) -> Poll<Result<(), Ended>> {
    ready!(pages.poll_flush_unpin(cx)).map_err(|_| Ended)?;
    pages.poll_ready_unpin(cx).map_err(|_| Ended)
}

/// The stream is over.
struct Ended;

struct Watch {
    /// The request for its next page.
    read: ReadChanges,
    token: Option<Bytes>,
    /// Negative after a page that was larger than the credit.
    credit: i64,
    group: Option<GroupKey>,
}

/// Names a read that is under way.
#[derive(Clone, PartialEq, Eq, Hash)]
struct GroupKey {
    /// The request, with its token.
    frame: Bytes,
    /// The only watch of a read that must be fresh. A read that began earlier cannot answer it.
    owner: Option<u64>,
}

/// The watches that wait for one read.
struct Group {
    ids: Vec<u64>,
    read: AbortHandle,
}

/// The watches of one stream.
struct Watches {
    dispatch: Dispatch,
    by_id: HashMap<u64, Watch>,
    last_id: u64,
    /// Lists of watches that need the same page, whose read has not started.
    due: Vec<Vec<u64>>,
    groups: HashMap<GroupKey, Group>,
    reads: FuturesUnordered<Abortable<BoxFuture<'static, (GroupKey, Bytes)>>>,
    outbox: Vec<Bytes>,
    unsent_bytes: usize,
}

impl Watch {
    fn open(request: Bytes) -> Result<Self, ApiError> {
        let RequestFrame { number, token, body, .. } = RequestFrame::decode(request)?;
        if number != ReadChanges::NUMBER {
            return Err(invalid(format!("request {number} cannot be watched")));
        }
        let mut read = ReadChanges::from_bytes(body)?;
        // Pages wait in the buffers of the client, so they stay small.
        read.limit = read.limit.filter(|limit| *limit < DEFAULT_SCAN_LIMIT);
        Ok(Self { read, token, credit: WATCH_WINDOW_BYTES.into(), group: None })
    }
}

impl Watches {
    fn new(dispatch: Dispatch) -> Self {
        Self {
            dispatch,
            by_id: HashMap::new(),
            last_id: 0,
            due: Vec::new(),
            groups: HashMap::new(),
            reads: FuturesUnordered::new(),
            outbox: Vec::new(),
            unsent_bytes: 0,
        }
    }

    fn is_full(&self) -> bool {
        self.unsent_bytes >= MAX_UNSENT_WATCH_BYTES
    }

    fn take_outbox(&mut self) -> Vec<Bytes> {
        self.unsent_bytes = 0;
        core::mem::take(&mut self.outbox)
    }

    fn push(&mut self, page: &WatchPage) {
        self.unsent_bytes += page.cost() as usize + size_of_val(&page.ids[..]);
        self.outbox.push(page.to_bytes());
    }

    fn obey(&mut self, command: Bytes) -> Result<(), Ended> {
        match WatchCommand::from_bytes(command).map_err(|_| Ended)? {
            WatchCommand::Open { id, request } => return self.open(id, request),
            WatchCommand::Credit { id, bytes } => self.add_credit(id, bytes),
            WatchCommand::Close { id } => self.close(id),
        }
        Ok(())
    }

    fn open(&mut self, id: u64, request: Bytes) -> Result<(), Ended> {
        if id <= self.last_id || self.by_id.len() >= MAX_WATCHES_PER_CLIENT {
            return Err(Ended);
        }
        self.last_id = id;
        match Watch::open(request) {
            Ok(watch) => {
                self.by_id.insert(id, watch);
                self.due.push(vec![id]);
            }
            Err(error) => {
                let refusal =
                    Response::<ChangesResult> { applied: Revision(0), result: Err(error) };
                self.push(&WatchPage { ids: vec![id], response: refusal.encode() });
            }
        }
        Ok(())
    }

    fn add_credit(&mut self, id: u64, bytes: u32) {
        let Some(watch) = self.by_id.get_mut(&id) else { return };
        let was_paused = watch.credit <= 0;
        watch.credit = (watch.credit + i64::from(bytes)).min(WATCH_WINDOW_BYTES.into());
        if was_paused && watch.credit > 0 {
            self.due.push(vec![id]);
        }
    }

    fn close(&mut self, id: u64) {
        let Some(key) = self.by_id.remove(&id).and_then(|watch| watch.group) else { return };
        let Entry::Occupied(mut group) = self.groups.entry(key) else { return };
        group.get_mut().ids.retain(|other| *other != id);
        if group.get().ids.is_empty() {
            group.remove().read.abort();
        }
    }

    /// Starts the reads that are due, unless their pages would be dropped. Returns whether there were any.
    fn start_due(&mut self) -> bool {
        let may_start = !self.is_full() && !self.due.is_empty();
        if may_start {
            core::mem::take(&mut self.due).into_iter().for_each(|ids| self.start(ids));
        }
        may_start
    }

    /// Starts the read of some watches, or adds them to an equal read.
    fn start(&mut self, mut ids: Vec<u64>) {
        ids.retain(|id| self.by_id.contains_key(id));
        let Some((first, watch)) = ids.first().and_then(|id| self.by_id.get_key_value(id)) else {
            return;
        };
        let frame = RequestFrame::of(&watch.read, RequestId::NONE, watch.token.as_ref());
        let owner = (watch.read.consistency != Consistency::Stale).then_some(*first);
        let key = GroupKey { frame, owner };
        for id in &ids {
            self.by_id.entry(*id).and_modify(|watch| watch.group = Some(key.clone()));
        }
        match self.groups.entry(key.clone()) {
            Entry::Occupied(group) => group.into_mut().ids.extend(ids),
            Entry::Vacant(slot) => {
                let response = (self.dispatch)(key.frame.clone());
                let named: BoxFuture<'static, _> = Box::pin(async move { (key, response.await) });
                let (named, read) = abortable(named);
                self.reads.push(named);
                slot.insert(Group { ids, read });
            }
        }
    }

    /// Takes the pages of reads that have ended. Returns whether there were any.
    fn poll_reads(&mut self, cx: &mut Context<'_>) -> bool {
        for step in 0..WATCH_STEPS_PER_TURN {
            let Poll::Ready(Some(read)) = self.reads.poll_next_unpin(cx) else { return step > 0 };
            if let Ok((key, response)) = read
                && let Some(Group { ids, .. }) = self.groups.remove(&key)
            {
                self.deliver(WatchPage { ids, response });
            }
        }
        true
    }

    /// Sends a page, and moves its watches past it.
    fn deliver(&mut self, page: WatchPage) {
        let response = Response::<ChangesResult>::decode(page.response.clone());
        let Some(changes) = response.ok().and_then(|response| response.result.ok()) else {
            for id in &page.ids {
                self.by_id.remove(id);
            }
            return self.push(&page);
        };
        let is_sent = !self.is_full();
        let mut due = Vec::with_capacity(page.ids.len());
        for id in &page.ids {
            let Some(watch) = self.by_id.get_mut(id) else { continue };
            watch.group = None;
            if is_sent {
                watch.credit -= i64::from(page.cost());
                watch.read.advance(&changes);
                // All up to here is committed, and each member applies the rest in the same order.
                watch.read.consistency = Consistency::Stale;
            }
            if watch.credit > 0 {
                due.push(*id);
            }
        }
        self.due.push(due);
        if is_sent {
            self.push(&page);
        }
    }
}

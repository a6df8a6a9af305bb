//! Pipelines `AppendEntries` calls to one follower, and returns the results in the order of sending.
//!
//! openraft announces each new commit index, in an empty append if it has no entries to send. Under load, the
//! next entries can carry the commit index. So an empty append is delayed for up to [`COMMIT_HOLD`]. If a later
//! append succeeds, the delayed append counts as successful too.
//!
//! After an isolated write, the commit index is sent at once, for the follower's watchers. The same holds for a
//! while after a delay expired without new entries, because writers at a follower wait for the commit index.
//!
//! A reordered append finds its predecessor missing. openraft would conclude that the follower has lost
//! entries. This module reports a failed call instead, so openraft resends the unacknowledged entries.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{FuturesOrdered, Stream, StreamExt};
use openraft::base::BoxFuture;
use openraft::entry::RaftEntry;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, StreamAppendError, StreamAppendResult,
};
use tokio::time::Instant;

use crate::limits::MAX_PIPELINED_APPENDS;
use crate::types::{LogId, Types};

/// Longest time that a commit point waits for entries to ride on. Followers show writes this much
/// later when none follow.
const COMMIT_HOLD: Duration = Duration::from_millis(5);

/// Commit points that leave at once after a hold that no entries ended.
const UNHELD_COMMITS: u32 = 32;

/// Predicts whether entries follow a commit point soon.
#[derive(Default)]
struct Flow {
    last_entries: Option<Instant>,
    /// Whether the last two appends with entries came within [`COMMIT_HOLD`].
    is_dense: bool,
    /// The rest of [`UNHELD_COMMITS`].
    unheld: u32,
}

impl Flow {
    fn note_entries(&mut self, now: Instant) {
        self.is_dense = self.last_entries.replace(now).is_some_and(|last| now < last + COMMIT_HOLD);
    }

    /// Counts a commit point, and says whether it waits for entries.
    fn holds(&mut self) -> bool {
        let is_held = self.is_dense && self.unheld == 0;
        self.unheld = self.unheld.saturating_sub(1);
        is_held
    }
}

/// Why an append has no answer.
pub(super) type RpcError = RPCError<Types>;
/// An answer for openraft.
type AppendResult = Result<StreamAppendResult<Types>, RpcError>;

/// Answers of one call, the held append's first, and whether more follow them.
struct AppendResults {
    held: Option<Option<LogId>>,
    result: AppendResult,
    more_follow: bool,
}

/// The appends in flight to one member. Invariant: at most [`MAX_PIPELINED_APPENDS`] calls are under way, and
/// one append
/// more is held.
pub(super) struct Pipeline<S, F> {
    /// Sends one append.
    append: F,
    input: Option<S>,
    /// An append without entries, and when it goes at the latest.
    held: Option<(AppendEntriesRequest<Types>, Pin<Box<tokio::time::Sleep>>)>,
    calls: FuturesOrdered<BoxFuture<'static, AppendResults>>,
    ready: VecDeque<AppendResult>,
    flow: Flow,
    /// Whether the follower has confirmed an append of this stream; each later one continues it.
    has_matched: bool,
    is_over: bool,
}

impl<S, F, C> Pipeline<S, F>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    F: Fn(AppendEntriesRequest<Types>) -> C,
    C: Future<Output = Result<AppendEntriesResponse<Types>, RpcError>> + Send + 'static,
{
    /// Sends what `input` gives by `append`.
    pub(super) fn new(append: F, input: S) -> Self {
        Self {
            append,
            input: Some(input),
            held: None,
            calls: FuturesOrdered::new(),
            ready: VecDeque::new(),
            flow: Flow::default(),
            has_matched: false,
            is_over: false,
        }
    }

    fn take(&mut self, rpc: AppendEntriesRequest<Types>) {
        if !rpc.entries.is_empty() {
            self.flow.note_entries(Instant::now());
        } else if self.held.is_none() && self.flow.holds() {
            self.held = Some((rpc, Box::pin(tokio::time::sleep(COMMIT_HOLD))));
            return;
        }
        self.send(rpc);
    }

    fn send(&mut self, rpc: AppendEntriesRequest<Types>) {
        let held = self.held.take().map(|(held, _)| held.prev_log_id);
        let previous = rpc.prev_log_id;
        let last = rpc.entries.last().map(|entry| entry.log_id()).or(previous);
        let call = (self.append)(rpc);
        self.calls.push_back(Box::pin(async move {
            let (result, more_follow) = of_call(call.await, previous, last);
            AppendResults { held, result, more_follow }
        }));
    }

    fn poll_input(&mut self, cx: &mut Context<'_>) {
        while self.calls.len() < MAX_PIPELINED_APPENDS
            && let Some(input) = &mut self.input
        {
            match input.poll_next_unpin(cx) {
                Poll::Ready(Some(rpc)) => self.take(rpc),
                Poll::Ready(None) => self.input = None,
                Poll::Pending => break,
            }
        }
        let is_due = match &mut self.held {
            Some((_, hold)) => self.input.is_none() || hold.as_mut().poll(cx).is_ready(),
            None => false,
        };
        if is_due && let Some((rpc, _)) = self.held.take() {
            self.flow.unheld = UNHELD_COMMITS;
            self.send(rpc);
        }
    }
}

fn of_call(
    result: Result<AppendEntriesResponse<Types>, RpcError>,
    previous: Option<LogId>,
    last: Option<LogId>,
) -> (AppendResult, bool) {
    let answer = match result {
        Ok(answer) => answer,
        Err(error) => return (Err(error), false),
    };
    if previous.is_none() && answer.is_conflict() {
        // Nothing precedes the log's start, so nothing can conflict with it.
        let error = NetworkError::from_string("conflict before the first entry");
        return (Err(RPCError::Network(error)), false);
    }
    let is_whole = match &answer {
        AppendEntriesResponse::Success => true,
        AppendEntriesResponse::PartialSuccess(reached) => *reached == last,
        AppendEntriesResponse::Conflict | AppendEntriesResponse::HigherVote(_) => false,
    };
    (Ok(answer.into_stream_result(previous, last)), is_whole)
}

impl<S, F, C> Stream for Pipeline<S, F>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    F: Fn(AppendEntriesRequest<Types>) -> C + Unpin,
    C: Future<Output = Result<AppendEntriesResponse<Types>, RpcError>> + Send + 'static,
{
    type Item = AppendResult;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if let Some(answer) = this.ready.pop_front() {
            return Poll::Ready(Some(answer));
        }
        if this.is_over {
            return Poll::Ready(None);
        }
        this.poll_input(cx);
        match this.calls.poll_next_unpin(cx) {
            Poll::Ready(Some(AppendResults { held, result, more_follow })) => {
                this.is_over = !more_follow;
                let result = match result {
                    Ok(Err(StreamAppendError::Conflict(_))) if this.has_matched => {
                        let error = NetworkError::from_string("an append overtook another");
                        Err(RPCError::Network(error))
                    }
                    result => result,
                };
                this.has_matched |= result.as_ref().is_ok_and(Result::is_ok);
                match held.filter(|_| result.as_ref().is_ok_and(Result::is_ok)) {
                    Some(reached) => {
                        this.ready.push_back(result);
                        Poll::Ready(Some(Ok(Ok(reached))))
                    }
                    None => Poll::Ready(Some(result)),
                }
            }
            Poll::Ready(None) if this.input.is_none() && this.held.is_none() => Poll::Ready(None),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use bytes::Bytes;
    use futures_util::stream;
    use net_log::{EntryId, LogEntry, RecordKind, StoredVote};

    use super::*;
    use crate::types::{log_id, raft_entry, raft_vote};

    fn append_after(index: u64) -> AppendEntriesRequest<Types> {
        let id = |index| EntryId { term: 1, index };
        let entry = LogEntry { id: id(index + 1), kind: RecordKind::Blank, payload: Bytes::new() };
        AppendEntriesRequest {
            vote: raft_vote(StoredVote { term: 1, node: 1, committed: true }),
            prev_log_id: Some(log_id(id(index))),
            entries: vec![raft_entry(entry).unwrap()],
            leader_commit: None,
        }
    }

    /// What openraft receives for consecutive appends with these replies.
    async fn answers<const N: usize>(
        replies: [AppendEntriesResponse<Types>; N],
    ) -> Vec<AppendResult> {
        let replies = Mutex::new(VecDeque::from(replies));
        let reply = |_| {
            let reply = replies.lock().unwrap().pop_front().expect("an answer for each call");
            std::future::ready(Ok(reply))
        };
        Pipeline::new(reply, stream::iter((1..).map(append_after).take(N))).collect().await
    }

    #[tokio::test]
    async fn a_follower_that_lacks_the_first_predecessor_conflicts() {
        let answers = answers([AppendEntriesResponse::Conflict]).await;
        let [Ok(Err(StreamAppendError::Conflict(_)))] = answers.as_slice() else {
            panic!("{answers:?}");
        };
    }

    #[tokio::test]
    async fn an_append_that_overtook_another_is_a_failed_call() {
        use AppendEntriesResponse::{Conflict, Success};
        let answers = answers([Success, Conflict, Success]).await;
        let [Ok(Ok(_)), Err(RPCError::Network(_))] = answers.as_slice() else {
            panic!("{answers:?}");
        };
    }

    /// Sends appends after pauses in milliseconds. Returns the time and the entries of each call.
    async fn calls(input: Vec<(u64, bool)>) -> Vec<(u128, usize)> {
        let calls = Mutex::new(Vec::new());
        let begun = Instant::now();
        let count = input.len();
        let append = |rpc: AppendEntriesRequest<Types>| {
            calls.lock().unwrap().push((begun.elapsed().as_millis(), rpc.entries.len()));
            std::future::ready(Ok(AppendEntriesResponse::Success))
        };
        let input = stream::iter(input).then(|(pause, has_entry)| async move {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            let mut rpc = append_after(1);
            rpc.entries.truncate(has_entry.into());
            rpc
        });
        assert_eq!(Pipeline::new(append, Box::pin(input)).count().await, count, "each is answered");
        calls.into_inner().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_commit_point_of_a_lone_write_leaves_at_once() {
        let sent = calls(vec![(1, true), (20, true), (1, false), (20, true)]).await;
        assert_eq!(sent, [(1, 1), (21, 1), (22, 0), (42, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn commit_points_ride_on_entries_until_a_hold_is_in_vain() {
        let burst = [(20, true), (1, true), (1, false), (1, true), (1, false)];
        let sent = calls(burst.repeat(2)).await;
        assert_eq!(sent[..4], [(20, 1), (21, 1), (23, 1), (29, 0)]);
        assert_eq!(sent[4..], [(44, 1), (45, 1), (46, 0), (47, 1), (48, 0)]);
    }
}

//! Batches the concurrent appends of one program into one request and one entry, like a Kafka producer.
//!
//! There is no linger timer. A single append is sent at once. Further appends yield once to other ready tasks,
//! and are then sent together.
//!
//! Invariants:
//! - The events of an append stay together and in order.
//! - Any caller in a group can drive its request, so a cancelled caller delays no other caller.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, Weak};
use std::task::Poll;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use net_types::lock;

use crate::Appended;
use crate::limits::MAX_GROUPED_BYTES;
use crate::protocol::LogsResult;

/// The request that appends the events of a group.
pub(crate) type Request = BoxFuture<'static, LogsResult<Appended>>;

enum Group {
    Open { events: Vec<Bytes>, bytes: usize },
    Sent(Shared<Request>),
}

/// Groups the appends to one log.
#[derive(Default)]
pub(crate) struct Grouping {
    /// Lives until its last member has its answer.
    newest: Mutex<Weak<Mutex<Group>>>,
}

/// The position of an append in a group.
struct Member {
    group: Arc<Mutex<Group>>,
    /// Events before its own.
    offset: u64,
    is_alone: bool,
}

impl Grouping {
    /// Appends events. `send` is called for one member of each group, and its error is the error of all.
    pub(crate) async fn append(
        &self,
        events: Vec<Bytes>,
        send: impl FnOnce(Vec<Bytes>) -> Request,
    ) -> LogsResult<Appended> {
        let count = events.len() as u64;
        let Member { group, offset, is_alone } = self.join(events);
        if !is_alone {
            yield_in_order().await;
        }
        let request = lock(&group).request(send);
        let first = request.await?.first.saturating_add(offset);
        Ok(Appended { first, next: first.saturating_add(count), is_repeat: false })
    }

    fn join(&self, mut own: Vec<Bytes>) -> Member {
        let own_bytes: usize = own.iter().map(|event| event.len() + 1).sum();
        let mut newest = lock(&self.newest);
        let last = newest.upgrade();
        if let Some(group) = &last
            && let Group::Open { events, bytes } = &mut *lock(group)
            && *bytes + own_bytes <= MAX_GROUPED_BYTES
        {
            let offset = events.len() as u64;
            events.append(&mut own);
            *bytes += own_bytes;
            return Member { group: group.clone(), offset, is_alone: false };
        }
        let group = Arc::new(Mutex::new(Group::Open { events: own, bytes: own_bytes }));
        *newest = Arc::downgrade(&group);
        Member { group, offset: 0, is_alone: last.is_none() }
    }
}

impl Group {
    /// Closes the group to further appends.
    fn request(&mut self, send: impl FnOnce(Vec<Bytes>) -> Request) -> Shared<Request> {
        match self {
            Self::Sent(request) => request.clone(),
            Self::Open { events, .. } => {
                let request = send(std::mem::take(events)).shared();
                *self = Self::Sent(request.clone());
                request
            }
        }
    }
}

/// Lets other tasks run. tokio's `yield_now` resumes tasks in reverse order, which would swap groups.
async fn yield_in_order() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    /// A log that answers each request after one turn.
    #[derive(Default)]
    struct Recorder {
        grouping: Grouping,
        entries: Mutex<Vec<Vec<Bytes>>>,
    }

    impl Recorder {
        async fn append(&self, events: Vec<Bytes>) -> Appended {
            let send = |events: Vec<Bytes>| {
                let first = lock(&self.entries).concat().len() as u64;
                let next = first + events.len() as u64;
                lock(&self.entries).push(events);
                yield_in_order()
                    .map(move |()| Ok(Appended { first, next, is_repeat: false }))
                    .boxed()
            };
            self.grouping.append(events, send).await.unwrap()
        }
    }

    #[tokio::test]
    async fn concurrent_appends_share_bounded_entries_and_learn_their_own_numbers() {
        let log = Recorder::default();
        let batch =
            |n: u8| vec![Bytes::from(vec![n; if n == 50 { MAX_GROUPED_BYTES } else { 10 }]); 2];
        let answers = join_all((0..100).map(|n| log.append(batch(n)))).await;
        let entries = lock(&log.entries);
        assert_eq!(entries.iter().map(Vec::len).collect::<Vec<_>>(), [2, 98, 2, 98]);
        let events = entries.concat();
        for (n, Appended { first, next, .. }) in (0..).zip(answers) {
            assert_eq!(events[first as usize..next as usize], batch(n));
            assert_eq!(first, u64::from(n) * 2);
        }
    }

    #[tokio::test]
    async fn a_group_outlives_the_member_that_has_sent_it() {
        let log = Recorder::default();
        let [mut lone, mut sender, mut other] =
            ["a", "b", "c"].map(|text| log.append(vec![text.into()]).boxed());
        for append in [&mut lone, &mut sender, &mut other] {
            assert!(append.now_or_never().is_none());
        }
        assert!(sender.now_or_never().is_none());
        assert_eq!(other.await, Appended { first: 2, next: 3, is_repeat: false });
        assert_eq!(lock(&log.entries).concat(), ["a", "b", "c"]);
    }
}

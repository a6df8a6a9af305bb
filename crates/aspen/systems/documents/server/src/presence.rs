//! Ephemeral messages, such as cursors. They reach the editors at other members through the leader's memory.
//!
//! Invariants: no message is stored; no sender waits for a receiver, so messages may be lost.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use aspen_api::ApiError;
use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use bytes::Bytes;
use net_task::Permit;
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::{sleep, timeout};

use crate::library::Library;
use crate::limits::{MAX_PEER_ID_BYTES, MAX_RELAYED_EPHEMERAL};
use crate::members::{Ephemeral, ReadEphemeral, RelayEphemeral, Relayed};

/// Time for which the leader waits for messages.
pub(crate) const WAIT: Duration = Duration::from_secs(10);
/// Time between two attempts to reach the leader.
const PAUSE: Duration = Duration::from_millis(250);

/// A message that waits for editors.
pub(crate) type Queued = Arc<(Ephemeral, Permit)>;

pub(crate) struct Presence {
    outgoing: broadcast::Sender<Ephemeral>,
    /// On the leader: recent messages, and the number after them. Numbers begin at random.
    recent: watch::Sender<(VecDeque<Ephemeral>, u64)>,
    /// Each connection holds a clone.
    connections: Arc<Notify>,
}

impl Presence {
    pub(crate) fn new() -> Self {
        Self {
            outgoing: broadcast::Sender::new(MAX_RELAYED_EPHEMERAL),
            recent: watch::Sender::new((VecDeque::new(), rand::random::<u64>() >> 1)),
            connections: Arc::default(),
        }
    }

    /// This member asks the leader for messages while the result lives.
    pub(crate) fn listen(&self) -> Arc<Notify> {
        let connection = self.connections.clone();
        connection.notify_one();
        connection
    }
}

/// Sends a client's message to all other editors of its document.
pub(crate) fn publish(library: &Library, message: Ephemeral) {
    let _ = library.presence.outgoing.send(message.clone());
    deliver(library, message);
}

fn deliver(library: &Library, mut message: Ephemeral) {
    let bytes = message.data.len() + 4 * MAX_PEER_ID_BYTES;
    if let Some(slot) = library.existing_slot(&message.name)
        && let Ok(charge) = library.sync_memory.try_acquire(message.team.as_deref(), bytes as u64)
    {
        // A slice would keep the leader's whole answer in memory.
        message.data = Bytes::copy_from_slice(&message.data);
        let _ = slot.ephemeral.send(Arc::new((message, charge)));
    }
}

pub(crate) async fn send(library: Arc<Library>) {
    let mut outgoing = library.presence.outgoing.subscribe();
    loop {
        let Ok(first) = outgoing.recv().await else { continue };
        let all = core::iter::once(first).chain(core::iter::from_fn(|| outgoing.try_recv().ok()));
        let relay = RelayEphemeral { messages: all.take(MAX_RELAYED_EPHEMERAL).collect() };
        if library.site.others.ask(&relay).await.is_err() {
            sleep(PAUSE).await;
        }
    }
}

pub(crate) async fn receive(library: Arc<Library>) {
    let connections = &library.presence.connections;
    let mut from = 0;
    loop {
        while Arc::strong_count(connections) == 1 {
            from = 0;
            connections.notified().await;
        }
        let Ok(relayed) = library.site.others.ask(&ReadEphemeral { from }).await else {
            sleep(PAUSE).await;
            continue;
        };
        from = relayed.next;
        let foreign =
            relayed.messages.into_iter().filter(|it| it.member != library.site.member.id().0);
        foreign.for_each(|message| deliver(&library, message));
    }
}

pub(crate) async fn relay(
    library: Arc<Library>,
    _: Caller,
    request: RelayEphemeral,
) -> Result<Done, ApiError> {
    library.presence.recent.send_modify(|(recent, next)| {
        *next += request.messages.len() as u64;
        recent.extend(request.messages);
        recent.drain(..recent.len().saturating_sub(MAX_RELAYED_EPHEMERAL));
    });
    Ok(Done {})
}

pub(crate) async fn read(
    library: Arc<Library>,
    _: Caller,
    request: ReadEphemeral,
) -> Result<Relayed, ApiError> {
    let mut recent = library.presence.recent.subscribe();
    let member = &library.site.member;
    let news = recent.wait_for(|(_, next)| *next != request.from);
    let deposed = async { member.leadership(member.leadership(None).await).await };
    tokio::select! {
        _ = timeout(WAIT, news) => {}
        _ = deposed => {}
    }
    let (recent, next) = &*recent.borrow();
    let old = (recent.len() as u64).checked_sub(next.wrapping_sub(request.from));
    let messages =
        recent.iter().skip(old.map_or(usize::MAX, |old| old as usize)).cloned().collect();
    Ok(Relayed { messages, next: *next })
}

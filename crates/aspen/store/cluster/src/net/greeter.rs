//! Greeting the voters: a node learns whether it is the process that the others know, and they learn
//! that it is there.
//!
//! A node that has promised something takes part only once enough others have welcomed its start: what it
//! remembers may be an older copy of its folder, or another process may run on the folder it was copied from. A
//! process that any voter refuses no longer takes part. Invariant: a voter that has welcomed a start keeps it
//! durably, unless its disk takes no writes; it then tries again with each greeting.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use net_types::{EntityId, Instant, PeerAddr, lock};
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;

use super::client::RaftDialer;
use super::gate::{Gate, Refused};
use super::message::{RaftReply, Refusal};
use super::receipt::Receipt;
use super::starts::{Greeting, GreetingReply, Held, Start, Starts, WITHDRAWN, refusal};
use crate::limits::{CLOCK_NOTE_INTERVAL, GREETING_INTERVAL};
use crate::member_file::{MemberFile, MemberRecord};
use crate::runtime::Blocking;
use crate::state::next_of;
use crate::storage::StateMachine;
use crate::types::{Membership, Types};

/// Wait before voters are greeted again that have not welcomed this node yet, or that may not have heard
/// of a change of the members.
const AGAIN: Duration = Duration::from_millis(200);
/// Time between two notes of what this node and the others have, each a small file.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// Voters that are greeted at the same time.
const GREETED_AT_ONCE: usize = 16;
/// Callers that wait for a greeting.
const MAX_CALLERS: usize = 16;

/// Greets others and answers their greetings.
pub(crate) struct Greeter {
    own: Start,
    state: StateMachine,
    pub(crate) dialer: RaftDialer,
    file: Arc<MemberFile>,
    blocking: Blocking,
    pub(crate) gate: Gate,
    starts: Mutex<Starts>,
    /// A process that was refused in this one's place, and when that was last heard.
    rival: Mutex<Option<(Start, Instant)>>,
    /// A report of the last node that took this one for a member, and is none here.
    stranger: Mutex<Option<(String, Instant)>>,
    /// Callers that wait for a greeting, and whether their welcome counts.
    callers: Mutex<BTreeMap<u64, (EntityId, bool)>>,
    /// For the last membership that is durable in the file.
    receipt: Mutex<Receipt>,
}

/// Others that must welcome a node before it takes part: with itself a majority, so that it waits for
/// no more of them than an election does, also while the voters change.
fn needed(members: &Membership, own: u64) -> usize {
    match members.voter_ids().any(|voter| voter == own) {
        true => members.get_joint_config().iter().map(|set| set.len() / 2).max().unwrap_or(0),
        false => 1,
    }
}

impl Greeter {
    /// A greeter of the process `own`. Unless it `needs_welcome`, the node takes part at once.
    pub(crate) fn new(
        own: Start,
        state: StateMachine,
        dialer: RaftDialer,
        file: Arc<MemberFile>,
        blocking: Blocking,
        needs_welcome: bool,
    ) -> Self {
        let now = dialer.peers.clock.now();
        let starts = file.inspect(|record| {
            dialer.peers.set_cluster(record.cluster);
            Starts::new(&record.starts, now)
        });
        let (gate, starts) = (Gate::default(), Mutex::new(starts));
        if !needs_welcome {
            gate.open();
        }
        let (rival, stranger, callers) = Default::default();
        let receipt = Mutex::new(file.inspect(Receipt::of));
        Self { own, state, dialer, file, blocking, gate, starts, rival, stranger, callers, receipt }
    }

    fn local(&self) -> u64 {
        self.dialer.peers.local
    }

    /// What this node has of the log.
    fn held(&self) -> Held {
        let (log, store) = (self.state.log(), self.state.store());
        let last = log.last().map_or(0, |id| id.index + 1);
        // A snapshot may be in the state and not in the log yet.
        Held { next: last.max(next_of(store.applied())), settled: log.settled() }
    }

    /// Notes durably what this node and the others have, so that an older copy of a folder is known by it.
    pub(crate) async fn note_held(&self) {
        self.note_time().await;
        let settled = self.held().settled;
        let is_news = {
            let known = lock(&self.starts);
            let starts = known.all();
            let is_known =
                |record: &MemberRecord| (record.settled, &record.starts) == (settled, &starts);
            let is_news = !self.file.inspect(is_known);
            self.file.change(|record| (record.settled, record.starts) = (settled, starts));
            is_news
        };
        if is_news && let Err(error) = self.save().await {
            tracing::debug!(%error, "what the members have is not noted yet");
        }
    }

    /// Notes the agreed time durably, so that the node does not go back before it if it starts alone.
    async fn note_time(&self) {
        let agreed_ms = self.dialer.peers.agreed.last_agreed().0;
        let noted_ms = self.file.inspect(|record| record.agreed_ms);
        if Duration::from_millis(agreed_ms.abs_diff(noted_ms)) < CLOCK_NOTE_INTERVAL {
            return;
        }
        self.file.change(|record| record.agreed_ms = agreed_ms);
        if let Err(error) = self.save().await {
            tracing::debug!(%error, "the agreed time is not noted yet");
        }
    }

    /// Notes the index of a membership durably, and then makes the receipt for it.
    async fn note_members(&self, at: u64) {
        self.file.change(|record| record.members_at = record.members_at.max(at));
        let receipt = self.file.inspect(Receipt::of);
        if receipt == *lock(&self.receipt) {
            return;
        }
        match self.save().await {
            Ok(()) => *lock(&self.receipt) = receipt,
            Err(error) => tracing::debug!(%error, "the change of the members is not noted yet"),
        }
    }

    /// Takes no part any more if a later state of this folder has made the receipt.
    pub(super) fn check_receipt(&self, receipt: Receipt) {
        if self.file.inspect(|record| receipt.outdates(record)) {
            let text = "this node runs on an older data folder: it has had other members since";
            self.gate.shut(Refused::Outdated(text.into()));
        }
    }

    /// Notes durably that the folder is older than what the node has acknowledged. Its starts count like
    /// those of the newest folder, so that the others would take one of the next for its successor.
    async fn note_refusal(&self) {
        if !matches!(self.gate.reason(), Some(Refused::Outdated(_))) {
            return;
        }
        self.file.change(|record| record.is_outdated = true);
        if let Err(error) = self.save().await {
            tracing::warn!(%error, "that the data folder is too old is not noted in it");
        }
    }

    /// `TooEarly` while the node takes no part. The caller is then greeted: it may belong to a
    /// membership that this node has not heard of.
    pub(super) fn ensure_open(&self, sender: u64, from: EntityId) -> Result<(), Refusal> {
        if self.gate.is_open() {
            return Ok(());
        }
        self.greet_later(sender, from, true);
        Err(Refusal::TooEarly)
    }

    /// Notes a caller of this cluster that is no member here: this folder may be a copy from before it joined.
    /// With tokens its word cannot count, since a former member could then stop every node.
    pub(super) fn note_unknown(&self, sender: u64, from: EntityId) {
        if self.dialer.is_open {
            self.greet_later(sender, from, false);
        }
    }

    fn greet_later(&self, sender: u64, from: EntityId, is_member: bool) {
        let mut callers = lock(&self.callers);
        // A caller that others vouch for is still unknown when it greets.
        if callers.len() < MAX_CALLERS && callers.get(&sender) != Some(&(from, true)) {
            callers.insert(sender, (from, is_member));
        }
    }

    /// Answers the greeting of a member.
    pub(super) async fn answer(
        &self,
        members: &Membership,
        (sender, from): (u64, EntityId),
        start: Start,
        has: (Held, &[u64]),
        receipt: Receipt,
    ) -> Result<RaftReply, Refusal> {
        if start.addr.entity_id != from {
            return Err(Refusal::Malformed);
        }
        let now = self.dialer.peers.clock.now();
        let (answer, unsaved) = {
            let mut starts = lock(&self.starts);
            starts.keep(|node| members.get_node(&node).is_some());
            let answer = starts.greet(sender, &start, has, now);
            let is_welcome = answer.greeting == Greeting::Welcome;
            if is_welcome {
                starts.keep_receipt(sender, receipt);
            }
            let unsaved = starts.unsaved(sender).filter(|_| is_welcome);
            if let Some(unsaved) = &unsaved {
                // Under the lock, so that the file never gets an older list after a newer one.
                self.file.change(|record| record.starts.clone_from(unsaved));
            }
            (answer, unsaved)
        };
        let GreetingReply { greeting, other, is_news } = answer;
        if is_news && let Some(other) = &other {
            let text = match greeting {
                Greeting::Welcome => refusal(sender, Greeting::Copied, other, &start),
                Greeting::Wait | Greeting::Outdated | Greeting::Copied => {
                    refusal(sender, greeting, &start, other)
                }
            };
            tracing::warn!("{text}");
        }
        if let Some(unsaved) = unsaved {
            match self.save().await {
                Ok(()) => lock(&self.starts).saved(&unsaved),
                Err(error) => tracing::warn!(%error, "the start of node {sender} is not noted yet"),
            }
        }
        Ok(RaftReply::Greeted { greeting, other })
    }

    /// Notes the leader of a node that its log does not list yet. After a restart no member of that log may be
    /// left to vouch for it.
    pub(super) async fn note_finder(&self, finder: Option<EntityId>) {
        if self.file.inspect(|record| record.finder == finder) {
            return;
        }
        self.file.change(|record| record.finder = finder);
        // A later write takes the removal along.
        if finder.is_some()
            && let Err(error) = self.save().await
        {
            tracing::warn!(%error, "the leader of this new node is not noted");
        }
    }

    /// Makes this node one of a cluster, durably.
    pub(crate) async fn join(&self, cluster: u64) -> io::Result<()> {
        self.file.change(|record| record.cluster = cluster);
        self.save().await?;
        self.dialer.peers.set_cluster(cluster);
        Ok(())
    }

    /// Takes no part any more: a cluster counts this node as a member, and the folder has never joined it.
    pub(super) fn refuse_empty_folder(&self) {
        let text = "this node has the key of a member, but its data folder has lost the rest";
        self.gate.shut(Refused::Outdated(text.into()));
    }

    async fn save(&self) -> io::Result<()> {
        let file = self.file.clone();
        self.blocking.run(move || file.write()).await?
    }

    /// What others and this node have refused lately.
    pub(crate) fn refusals(&self) -> Vec<String> {
        let now = self.dialer.peers.clock.now();
        let mut refusals = lock(&self.starts).refusals(now);
        if let Some((rival, at)) = &*lock(&self.rival)
            && now.since(*at) < 2 * GREETING_INTERVAL
        {
            refusals.push(refusal(self.local(), Greeting::Copied, rival, &self.own));
        }
        if let Some((report, at)) = &*lock(&self.stranger)
            && now.since(*at) < 2 * GREETING_INTERVAL
        {
            refusals.push(report.clone());
        }
        refusals
    }

    /// Has the health of this node show `report`, as long as the calls of a stranger go on.
    pub(super) fn note_stranger(&self, report: String) {
        let now = self.dialer.peers.clock.now();
        let before = lock(&self.stranger).replace((report.clone(), now));
        if before.is_none_or(|(_, at)| now.since(at) >= 2 * GREETING_INTERVAL) {
            tracing::warn!("{report}");
        }
    }

    /// Greets the voters again and again, until one refuses this process or consensus ends. A change of the
    /// members or the leader brings the next greeting forward: the process that greets first counts as the
    /// member.
    pub(crate) async fn greet_voters(
        &self,
        mut server: WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    ) {
        let mut welcomed = BTreeSet::new();
        let mut is_settled = false;
        let mut noted_at = self.dialer.peers.clock.now();
        loop {
            let stored = server.borrow_and_update().membership_config.clone();
            let members = stored.membership();
            let needed = needed(members, self.local());
            self.dialer.peers.agreed.set_only_voter(members.voter_ids().eq([self.local()]));
            // A copy that runs alone must not catch up with its receipts by moving or by adding learners.
            if members.voter_ids().any(|voter| voter != self.local()) {
                self.note_members(stored.log_id().map_or(0, |id| id.index())).await;
            }
            self.greet_once(members, needed, &mut welcomed).await;
            self.note_time().await;
            if self.gate.reason().is_some() {
                self.note_refusal().await;
                self.withdraw(members, &welcomed).await;
                return self.gate.tell();
            }
            let now = self.dialer.peers.clock.now();
            if now.since(noted_at) >= NOTE_INTERVAL {
                noted_at = now;
                self.note_held().await;
            }
            let is_rare = is_settled && self.gate.is_open();
            let pause = if is_rare { GREETING_INTERVAL } else { AGAIN };
            is_settled = true;
            tokio::select! {
                biased;
                is_running = server.changed() => match is_running {
                    Ok(()) => is_settled = false,
                    Err(_) => return,
                },
                () = self.gate.was_shut() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn greet(
        &self,
        id: u64,
        addr: PeerAddr,
        start: Start,
    ) -> impl Future<Output = Option<(Greeting, Option<Start>)>> + Send + use<> {
        let returned = lock(&self.starts).receipt(id, addr.entity_id);
        let (boots, receipt) = (self.file.inspect(|it| it.boots.clone()), *lock(&self.receipt));
        self.dialer.greet(id, addr, start, (self.held(), boots), (receipt, returned))
    }

    /// Tells the voters that have welcomed this process that another has refused it.
    async fn withdraw(&self, members: &Membership, welcomed: &BTreeSet<u64>) {
        let start = Start { opening: WITHDRAWN, ..self.own.clone() };
        let voters = members.nodes().filter(|(id, _)| welcomed.contains(id));
        join_all(voters.map(|(id, member)| self.greet(*id, member.0.clone(), start.clone()))).await;
    }

    /// Greets each voter, and opens the gate as soon as `needed` others have welcomed this process.
    async fn greet_once(&self, members: &Membership, needed: usize, welcomed: &mut BTreeSet<u64>) {
        let greet = |(id, (addr, is_member))| {
            let answer = self.greet(id, addr, self.own.clone());
            async move { (id, is_member, answer.await) }
        };
        let calls: Vec<_> = self.others(members).into_iter().map(greet).collect();
        let mut answers = stream::iter(calls).buffer_unordered(GREETED_AT_ONCE);
        loop {
            if welcomed.len() >= needed {
                self.gate.open();
            }
            let Some((id, is_member, answer)) = answers.next().await else { return };
            // A stranger may belong to a cluster that has grown from a copy. Members know better.
            if let Some((greeting, other)) = answer.filter(|_| is_member || welcomed.is_empty())
                && self.hear(greeting, other)
                && is_member
            {
                welcomed.insert(id);
            }
        }
    }

    /// The voters apart from this node, and the callers that wait for a greeting; whether each is a member.
    fn others(&self, members: &Membership) -> BTreeMap<u64, (PeerAddr, bool)> {
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        let known = members.nodes().filter(|(id, _)| voters.contains(id));
        let mut others: BTreeMap<_, _> =
            known.map(|(id, member)| (*id, (member.0.clone(), true))).collect();
        for (id, (entity_id, is_member)) in std::mem::take(&mut *lock(&self.callers)) {
            let addr = PeerAddr { entity_id, addrs: Vec::new(), relays: Vec::new() };
            others.entry(id).or_insert((addr, is_member));
        }
        others.remove(&self.local());
        others
    }

    /// Takes in what a voter says; whether this process is welcome.
    fn hear(&self, greeting: Greeting, other: Option<Start>) -> bool {
        let why = |known: &Start| refusal(self.local(), greeting, &self.own, known);
        match (greeting, other) {
            (Greeting::Welcome, None) => {}
            (Greeting::Welcome, Some(rival)) => {
                let now = self.dialer.peers.clock.now();
                let before = lock(&self.rival).replace((rival.clone(), now));
                if before.is_none_or(|(before, _)| before.boot != rival.boot) {
                    tracing::warn!(
                        "{}",
                        refusal(self.local(), Greeting::Copied, &rival, &self.own)
                    );
                }
            }
            (Greeting::Outdated, Some(known)) => self.gate.shut(Refused::Outdated(why(&known))),
            (Greeting::Copied, Some(known)) => self.gate.shut(Refused::Copied(why(&known))),
            (Greeting::Wait | Greeting::Outdated | Greeting::Copied, _) => {}
        }
        greeting == Greeting::Welcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::members;

    #[test]
    fn a_node_waits_for_no_more_welcomes_than_an_election_needs_votes() {
        let all = [1, 2, 3, 4, 5, 6, 7, 8];
        for (sets, own, expected) in [
            (&[&[1][..]][..], 1, 0),
            (&[&[1]], 2, 1),
            (&[&[1, 2]], 1, 1),
            (&[&[1, 2, 3]], 1, 1),
            (&[&[1, 2, 3, 4, 5]], 1, 2),
            // Nodes 1 to 4 are a majority of both.
            (&[&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 6, 7, 8]], 1, 3),
        ] {
            assert_eq!(needed(&members(&all, sets), own), expected, "{sets:?}");
        }
    }
}

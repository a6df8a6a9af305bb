//! The startup handshake and heartbeat (*greeting*) that each member sends to the voters.
//!
//! Raft is unsafe if a node forgets its votes or entries. That happens if the node starts from an old copy of
//! its data folder, or if two processes use the same identity. So a node with Raft state takes part only after
//! enough voters have accepted (*welcomed*) its start. If any voter rejects the process, it stops taking part.
//!
//! Invariant: a voter durably stores each start that it accepts in a binding greeting. If that write fails, the
//! voter retries with each greeting.

mod rounds;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_types::{EntityId, Instant, PeerAddr, lock};

use super::branch::Branch;
use super::client::RaftDialer;
use super::gate::{Gate, Refused};
use super::message::{RaftReply, Refusal};
use super::receipt::Receipt;
use super::starts::{Greeting, GreetingReply, Held, Start, Starts, refusal};
use crate::limits::{CLOCK_NOTE_INTERVAL, GREETING_INTERVAL};
use crate::member_file::{MemberFile, MemberRecord};
use crate::runtime::{Blocking, random};
use crate::state::next_of;
use crate::storage::StateMachine;
use crate::types::Membership;

/// Maximum number of callers that wait for a greeting.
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
    /// A process that was refused as a duplicate of this one, and when that was last heard.
    rival: Mutex<Option<(Start, Instant)>>,
    /// A report of the last node that took this one for a member, and is none here.
    outsider: Mutex<Option<(String, Instant)>>,
    /// Callers that wait for a greeting, and whether their welcome counts.
    callers: Mutex<BTreeMap<u64, (EntityId, bool)>>,
    /// For the last membership that is durable in the file.
    receipt: Mutex<Receipt>,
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
            dialer.peers.set_branch(record.branch.clone());
            Starts::new(&record.starts, now)
        });
        let gate = Gate::default();
        let starts = Mutex::new(starts);
        if !needs_welcome {
            gate.open();
        }
        let (rival, outsider, callers) = Default::default();
        let receipt = Mutex::new(file.inspect(Receipt::of));
        Self { own, state, dialer, file, blocking, gate, starts, rival, outsider, callers, receipt }
    }

    fn local(&self) -> u64 {
        self.dialer.peers.local
    }

    /// What this node has of the log.
    fn held(&self) -> Held {
        let log = self.state.log();
        let store = self.state.store();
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
    pub(in crate::net) fn check_receipt(&self, receipt: Receipt) {
        if self.file.inspect(|record| receipt.outdates(record)) {
            self.refuse_only_voter();
        }
    }

    /// Takes no part any more: this folder has no other voters, and a later state of it had some.
    pub(in crate::net) fn refuse_only_voter(&self) {
        let text = "this node runs on an older data folder: it has had other members since";
        self.gate.shut(Refused::Outdated(text.into()));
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
    pub(in crate::net) fn ensure_open(&self, sender: u64, from: EntityId) -> Result<(), Refusal> {
        if self.gate.is_open() {
            return Ok(());
        }
        self.greet_later(sender, from, true);
        Err(Refusal::TooEarly)
    }

    /// Notes a caller of this cluster that is no member here: this folder may be a copy from before it joined.
    /// With tokens its word cannot count, since a former member could then stop every node.
    pub(in crate::net) fn note_unknown(&self, sender: u64, from: EntityId) {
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

    /// Answers the greeting of a member. Only one that comes with a `receipt` is binding.
    pub(in crate::net) async fn answer(
        &self,
        members: &Membership,
        (sender, from): (u64, EntityId),
        start: Start,
        has: (Held, &[u64]),
        receipt: Option<Receipt>,
    ) -> Result<RaftReply, Refusal> {
        if start.addr.entity_id != from {
            return Err(Refusal::Malformed);
        }
        let now = self.dialer.peers.clock.now();
        let (answer, unsaved) = {
            let mut starts = lock(&self.starts);
            starts.keep(|node| members.get_node(&node).is_some());
            let answer = match receipt {
                Some(_) => starts.greet(sender, &start, has, now),
                None => starts.pre_greet(sender, &start, has, now),
            };
            let unsaved =
                receipt.filter(|_| answer.greeting == Greeting::Welcome).and_then(|receipt| {
                    starts.keep_receipt(sender, receipt);
                    starts.unsaved(sender)
                });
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

    /// Makes this node one of a cluster, durably. See [`MemberRecord::witnesses`].
    pub(crate) async fn join(&self, cluster: u64, witnesses: Vec<PeerAddr>) -> io::Result<()> {
        self.file.change(|it| {
            (it.cluster, it.witnesses, it.branch) = (cluster, witnesses, Branch::default());
        });
        self.save().await?;
        self.dialer.peers.set_branch(Branch::default());
        self.dialer.peers.set_cluster(cluster);
        Ok(())
    }

    /// Begins a branch, before the only voter gets others.
    pub(crate) async fn grow(&self) -> io::Result<()> {
        self.file
            .change(|record| record.branch = record.branch.grown((random() as u32).to_le_bytes()));
        self.save_branch().await
    }

    /// Takes a later branch, durably.
    pub(in crate::net) async fn follow(&self, branch: &Branch) -> io::Result<()> {
        self.file.change(|record| {
            if record.branch.draws < branch.draws {
                // A slice would keep its whole message in memory.
                record.branch = Branch { draws: branch.draws, tags: branch.tags.to_vec().into() };
            }
        });
        self.save_branch().await
    }

    async fn save_branch(&self) -> io::Result<()> {
        let branch = self.file.inspect(|record| record.branch.clone());
        self.save().await?;
        self.dialer.peers.set_branch(branch);
        Ok(())
    }

    /// See [`MemberRecord::witnesses`].
    pub(crate) fn witnesses(&self) -> Vec<PeerAddr> {
        self.file.inspect(|record| record.witnesses.clone())
    }

    /// Takes no part any more: a cluster counts this node as a member, and the folder has never joined it.
    pub(in crate::net) fn refuse_empty_folder(&self) {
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
        if let Some((report, at)) = &*lock(&self.outsider)
            && now.since(*at) < 2 * GREETING_INTERVAL
        {
            refusals.push(report.clone());
        }
        refusals
    }

    /// Has the health of this node show `report`, as long as the calls of an unknown node go on.
    pub(in crate::net) fn note_unknown_caller(&self, report: String) {
        let now = self.dialer.peers.clock.now();
        let before = lock(&self.outsider).replace((report.clone(), now));
        if before.is_none_or(|(_, at)| now.since(at) >= 2 * GREETING_INTERVAL) {
            tracing::warn!("{report}");
        }
    }
}

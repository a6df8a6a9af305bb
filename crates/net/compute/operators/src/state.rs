//! Folds the entries of the admin log into the current state: operators, cordons, maintenances and freezes. The
//! fold is deterministic.
//!
//! Invariants:
//! - Nodes that have read the same number of events have the same state.
//! - An entry counts once, and only if it was appended soon after it was signed.
//! - A command that needs two signatures has no effect if both belong to one person.
//!
//! Who must sign a command depends on the number of operators:
//!
//! | Operators | commands about a node | emergency commands; add and remove operators |
//! |---|---|---|
//! | none | every node of the mesh | every node of the mesh |
//! | one | the operator | the operator |
//! | two or more | one operator | two different operators |
//!
//! A lost key could block these commands forever. So any node may report a lost key. Its operator is removed
//! after [`LOST_KEY_TIME`], unless an operator cancels the report.

mod maintenance;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use net_crypto::check_entity_id;
use net_reconcile::{Conditions, Freeze};
use net_types::{EntityId, NodeId, UnixMillis};

pub use self::maintenance::Maintenance;
use self::maintenance::Request;
use crate::active::{ActiveCommands, ActiveFreeze, ActiveMaintenance, LostKey};
use crate::limits::{
    LOST_KEY_TIME, MAX_FREEZE, MAX_MAINTENANCE, MAX_OPERATOR_NAME_BYTES, MAX_OPERATORS,
    MAX_OUT_OF_SERVICE_NODES, MAX_RECENT_COMMANDS, MAX_WAITING_COMMANDS, SIGNATURE_TIME,
};
use crate::record::{Command, Entry, EntryId, MeshKey, Statement};
use crate::verdict::{Applied, Author, Refusal, Verdict};

/// Time for which an entry is remembered: as long as its copies are fresh, by any clock.
const MEMORY_MS: u64 = 2 * crate::limits::COMMAND_FRESHNESS.as_millis() as u64;

/// A command that waits for a second operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The command.
    pub command: Command,
    /// The key of the first operator.
    signer: EntityId,
    /// The person with that key.
    by: String,
    /// Until when it waits.
    pub until: UnixMillis,
}

/// The operators and commands in force, folded from the admin log.
#[derive(Clone)]
pub struct Admin {
    mesh: MeshKey,
    operators: BTreeMap<String, EntityId>,
    freeze: Option<Freeze>,
    /// Operators whose keys are reported as lost, and when they are removed.
    lost: BTreeMap<String, UnixMillis>,
    cordons: BTreeSet<NodeId>,
    maintenances: BTreeMap<NodeId, Maintenance>,
    /// The maintenance whose node has not answered yet.
    request: Option<Request>,
    waiting: BTreeMap<EntryId, Waiting>,
    /// Recent commands, and until when they are remembered.
    seen: BTreeMap<EntryId, u64>,
    /// When each node wrote its last note and its last report, by its own clock. An older one is a copy.
    heard: BTreeMap<(NodeId, bool), u64>,
}

fn after(now: UnixMillis, time: u64) -> UnixMillis {
    UnixMillis(now.0.saturating_add(time))
}

fn check_time(ms: u64, most: Duration) -> Result<(), Refusal> {
    let is_fine = u128::from(ms) <= most.as_millis();
    is_fine.then_some(()).ok_or(Refusal::TooLong(most.as_secs() / 3_600))
}

impl Admin {
    /// The state before the first entry of a mesh's log.
    pub fn new(mesh: MeshKey) -> Self {
        Self {
            mesh,
            operators: BTreeMap::new(),
            freeze: None,
            lost: BTreeMap::new(),
            cordons: BTreeSet::new(),
            maintenances: BTreeMap::new(),
            request: None,
            waiting: BTreeMap::new(),
            seen: BTreeMap::new(),
            heard: BTreeMap::new(),
        }
    }

    /// The operators and their keys, by name.
    pub fn operators(&self) -> &BTreeMap<String, EntityId> {
        &self.operators
    }

    /// When an operator is removed whose key is reported as lost.
    pub fn removal_of(&self, name: &str) -> Option<UnixMillis> {
        self.lost.get(name).copied()
    }

    /// The nodes that are cordoned.
    pub fn cordons(&self) -> &BTreeSet<NodeId> {
        &self.cordons
    }

    /// The nodes in maintenance, as of the last event.
    pub fn maintenances(&self) -> &BTreeMap<NodeId, Maintenance> {
        &self.maintenances
    }

    /// The state at a time after the last event, without what has expired since.
    pub fn at(&self, now: UnixMillis) -> Self {
        let mut later = self.clone();
        later.expire(now);
        later
    }

    /// The commands that wait for a second signature, with the names of their authors.
    pub fn waiting(&self) -> impl Iterator<Item = (EntryId, &Waiting, &str)> {
        self.waiting
            .iter()
            .filter(|(_, waiting)| self.operator_of(&waiting.signer).is_some())
            .map(|(id, waiting)| (*id, waiting, &*waiting.by))
    }

    /// What holds at a time after the last event, and when that changes by itself.
    pub fn conditions(&self, now: UnixMillis) -> (Conditions, Option<UnixMillis>) {
        self.standing().conditions(now)
    }

    /// The commands that are in force, without their position in the log.
    pub(crate) fn standing(&self) -> ActiveCommands {
        let freeze = |Freeze { reason, by, until }| ActiveFreeze { reason, by, until_ms: until.0 };
        let maintenance = |(node, it): (&NodeId, &Maintenance)| ActiveMaintenance {
            node: *node,
            until_ms: it.until.0,
            report_ms: it.remaining.is_none().then_some(it.drained_by.0),
        };
        let lost =
            |(name, at): (&String, &UnixMillis)| LostKey { name: name.clone(), until_ms: at.0 };
        ActiveCommands {
            freeze: self.freeze.clone().map(freeze),
            cordons: self.cordons.iter().copied().collect(),
            maintenances: self.maintenances.iter().map(maintenance).collect(),
            lost: self.lost.iter().map(lost).collect(),
            ..ActiveCommands::default()
        }
    }

    /// What would become of a new entry. Changes nothing.
    ///
    /// This also refuses a first operator who does not sign with their own key. That guards against a typing
    /// error. It is no rule of the log, whose older entries must keep their meaning.
    pub(crate) fn dry_run(&self, event: &Bytes, now: UnixMillis) -> Option<Applied> {
        let mut trial = self.at(now);
        let is_first = trial.operators.is_empty();
        let mut applied = trial.apply(event, now)?;
        let (entry, _) = Entry::read(event).ok()?;
        if is_first && trial.operators.values().any(|key| *key != entry.signer) {
            applied.verdict = Verdict::Refused(Refusal::NoProof);
        }
        Some(applied)
    }

    /// Takes an event of the log of notes, for the audit. No command there has an effect.
    pub(crate) fn note(&mut self, event: &Bytes, now: UnixMillis) -> Option<Applied> {
        if let (_, Statement { command: Command::Note { .. }, .. }) = Entry::read(event).ok()? {
            return self.take(event, now);
        }
        let mut applied = self.dry_run(event, now)?;
        if !matches!(applied.verdict, Verdict::Refused(_)) {
            applied.verdict = Verdict::Refused(Refusal::NotInLog);
        }
        Some(applied)
    }

    /// Takes the next event of the log, which was appended at a time. Returns nothing for an event that is no
    /// entry, or one that only newer programs understand.
    pub fn apply(&mut self, event: &Bytes, now: UnixMillis) -> Option<Applied> {
        self.expire(now);
        self.take(event, now)
    }

    fn take(&mut self, event: &Bytes, now: UnixMillis) -> Option<Applied> {
        let (entry, statement) = Entry::read(event).ok()?;
        let id = entry.id(self.mesh);
        let node = NodeId(statement.node);
        let by = match self.operator_of(&entry.signer) {
            // A node may run with the identity of its operator, and yet speaks for itself.
            Some(name) if !statement.command.is_of_node() => Author::Operator(name.to_owned()),
            Some(_) | None => Author::Node(node),
        };
        // A node may have waited until the log took its note. Other entries have the time of the log.
        let at =
            if statement.command.is_of_node() { now.min(UnixMillis(statement.at_ms)) } else { now };
        let mut completes = None;
        let holder = Entry::holder(event);
        let person = by.with_holder(holder.as_deref());
        let judged = match entry.verify(self.mesh) {
            Err(_) => Err(Refusal::Signature),
            Ok(()) => self.judge((id, entry.signer, person), &statement, now, &mut completes),
        };
        let by = if judged == Err(Refusal::Signature) { Author::Unknown } else { by };
        let verdict = judged.unwrap_or_else(Verdict::Refused);
        Some(Applied { id, at, by, holder, node, command: statement.command, completes, verdict })
    }

    /// Forgets what is over.
    fn expire(&mut self, now: UnixMillis) {
        self.seen.retain(|_, until| *until > now.0);
        self.waiting.retain(|_, waiting| waiting.until > now);
        self.freeze.take_if(|freeze| freeze.until <= now);
        self.maintenances.retain(|_, maintenance| maintenance.until > now);
        self.request.take_if(|request| request.is_over(now));
        for (name, _) in self.lost.iter().filter(|(_, at)| **at <= now) {
            self.operators.remove(name);
        }
        self.lost.retain(|_, at| *at > now);
    }

    fn operator_of(&self, key: &EntityId) -> Option<&str> {
        self.operators.iter().find(|(_, known)| *known == key).map(|(name, _)| name.as_str())
    }

    fn not_operator(&self) -> Refusal {
        let names: Vec<&str> = self.operators.keys().map(String::as_str).collect();
        Refusal::NotOperator(names.join(", "))
    }

    fn judge(
        &mut self,
        (id, signer, by): (EntryId, EntityId, String),
        statement: &Statement,
        now: UnixMillis,
        completes: &mut Option<(String, Command)>,
    ) -> Result<Verdict, Refusal> {
        if statement.command.is_of_node() {
            return self.hear(signer, statement, now).map(|()| Verdict::Done);
        }
        if let Some(stale) = Refusal::stale(now.0.abs_diff(statement.at_ms)) {
            return Err(stale);
        }
        if self.seen.contains_key(&id) {
            return Err(Refusal::Repeated);
        }
        if self.seen.len() >= MAX_RECENT_COMMANDS {
            return Err(Refusal::Busy);
        }
        if self.operator_of(&signer).is_none() {
            // It need not be remembered: its copies are refused in the same way.
            if self.needed(&statement.command) > 0 {
                return Err(self.not_operator());
            }
            if !self.operators.is_empty() {
                self.check(&statement.command)?;
            }
        }
        self.seen.insert(id, now.0.saturating_add(MEMORY_MS));
        if let Command::Sign { entry } = &statement.command {
            let (command, first) = self.countersign(&signer, entry)?;
            let both = format!("{first} and {by}");
            *completes = Some((first, command.clone()));
            return self.execute(command, both, now).map(|()| Verdict::Done);
        }
        self.check(&statement.command)?;
        if self.needed(&statement.command) > 1 {
            if self.waiting.len() >= MAX_WAITING_COMMANDS {
                return Err(Refusal::Full("commands that wait for a signature"));
            }
            let until = after(now, SIGNATURE_TIME.as_millis() as u64);
            let command = statement.command.clone();
            self.waiting.insert(id, Waiting { command, signer, by, until });
            return Ok(Verdict::Waiting);
        }
        self.execute(statement.command.clone(), by, now).map(|()| Verdict::Done)
    }

    /// Operators who must agree to a command.
    pub fn needed(&self, command: &Command) -> usize {
        match command {
            Command::Freeze { .. }
            | Command::Thaw {}
            | Command::AddOperator { .. }
            | Command::RemoveOperator { .. } => self.operators.len().min(2),
            Command::Order { order } if order.is_emergency() => self.operators.len().min(2),
            Command::LoseOperator { .. } => 0,
            _ => self.operators.len().min(1),
        }
    }

    /// Takes what a node says of itself. It may have waited for days until the log took it.
    fn hear(
        &mut self,
        signer: EntityId,
        statement: &Statement,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let node = NodeId(statement.node);
        if signer.node_id() != node {
            return Err(Refusal::Signature);
        }
        let kind = (node, matches!(statement.command, Command::Note { .. }));
        if self.heard.get(&kind).is_some_and(|last| *last >= statement.at_ms) {
            return Err(Refusal::Repeated);
        }
        if self.heard.len() >= MAX_RECENT_COMMANDS && !self.heard.contains_key(&kind) {
            self.heard.pop_first();
        }
        self.heard.insert(kind, statement.at_ms);
        if let Command::Answer { asked_ms, objections } = &statement.command {
            return self.answer((node, UnixMillis(*asked_ms)), objections, now);
        }
        if let (Command::Drained { remaining }, Some(maintenance)) =
            (&statement.command, self.maintenances.get_mut(&node))
        {
            maintenance.remaining = Some(remaining.clone());
        }
        Ok(())
    }

    /// The command that a second operator has signed, and the name of the first one.
    fn countersign(
        &mut self,
        signer: &EntityId,
        entry: &Bytes,
    ) -> Result<(Command, String), Refusal> {
        let id = EntryId(entry[..].try_into().map_err(|_| Refusal::NotWaiting)?);
        let waiting = self.waiting.get(&id).ok_or(Refusal::NotWaiting)?;
        let first = self.operator_of(&waiting.signer).map(str::to_owned);
        match first {
            Some(name) if waiting.signer == *signer => Err(Refusal::SameOperator(name)),
            Some(_) => {
                let signed = (waiting.command.clone(), waiting.by.clone());
                self.waiting.remove(&id);
                Ok(signed)
            }
            None => {
                self.waiting.remove(&id);
                Err(Refusal::AuthorRemoved)
            }
        }
    }

    /// Refuses a command that cannot have an effect now.
    pub fn check(&self, command: &Command) -> Result<(), Refusal> {
        let is_cordoned = |node: &u64| self.cordons.contains(&NodeId(*node));
        let is_maintained = |node: &u64| self.maintenances.contains_key(&NodeId(*node));
        match command {
            Command::AddOperator { name, key } => self.check_operator(name, key),
            Command::RemoveOperator { name }
            | Command::LoseOperator { name }
            | Command::KeepOperator { name }
                if !self.operators.contains_key(name) =>
            {
                Err(Refusal::NoOperator(name.clone()))
            }
            Command::LoseOperator { name } if self.lost.contains_key(name) => {
                Err(Refusal::Lost(name.clone()))
            }
            Command::KeepOperator { name } if !self.lost.contains_key(name) => {
                Err(Refusal::NotLost(name.clone()))
            }
            Command::Cordon { node }
                if self.cordons.len() >= MAX_OUT_OF_SERVICE_NODES && !is_cordoned(node) =>
            {
                Err(Refusal::Full("cordoned nodes"))
            }
            Command::EnterMaintenance { node, .. }
                if self.request.is_some_and(|open| open.node.0 != *node) =>
            {
                Err(Refusal::Asking)
            }
            Command::Uncordon { node } if is_maintained(node) && !is_cordoned(node) => {
                Err(Refusal::InMaintenance)
            }
            Command::EnterMaintenance { node, for_ms, .. }
            | Command::ForceMaintenance { node, for_ms, .. } => {
                self.check_maintenance_limit(NodeId(*node))?;
                check_time(*for_ms, MAX_MAINTENANCE)
            }
            Command::Order { order } if self.freeze.is_some() && !order.passes_freeze() => {
                Err(Refusal::Frozen)
            }
            Command::Freeze { ttl_ms, .. } => check_time(*ttl_ms, MAX_FREEZE),
            _ => Ok(()),
        }
    }

    fn check_operator(&self, name: &str, key: &EntityId) -> Result<(), Refusal> {
        let is_fit = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
        if name.is_empty() || name.len() > MAX_OPERATOR_NAME_BYTES || !name.chars().all(is_fit) {
            let text =
                "invalid name of an operator: use up to 64 letters, digits, dots, @, - and _";
            return Err(Refusal::Invalid(text));
        }
        if check_entity_id(key.as_bytes()).is_err() {
            return Err(Refusal::Invalid("invalid key: use the identity that the operator sees"));
        }
        // One person with two names could sign twice.
        let known = self.operators.iter().find(|(known, held)| *known == name || *held == key);
        match known {
            Some((known, _)) => Err(Refusal::Exists(known.clone())),
            None if self.operators.len() >= MAX_OPERATORS => Err(Refusal::Full("operators")),
            None => Ok(()),
        }
    }

    fn execute(&mut self, command: Command, by: String, now: UnixMillis) -> Result<(), Refusal> {
        // Others may have changed something since the first signature.
        self.check(&command)?;
        match command {
            Command::AddOperator { name, key } => {
                self.operators.insert(name, key);
            }
            Command::RemoveOperator { name } => {
                self.operators.remove(&name);
                self.lost.remove(&name);
            }
            Command::LoseOperator { name } => {
                self.lost.insert(name, after(now, LOST_KEY_TIME.as_millis() as u64));
            }
            Command::KeepOperator { name } => {
                self.lost.remove(&name);
            }
            Command::Cordon { node } => {
                self.cordons.insert(NodeId(node));
            }
            Command::Uncordon { node } => {
                self.cordons.remove(&NodeId(node));
            }
            Command::EnterMaintenance { node, for_ms, drain_ms } => {
                self.request = Some(Request { node: NodeId(node), at: now, for_ms, drain_ms });
            }
            Command::ForceMaintenance { node, for_ms, drain_ms } => {
                let node = NodeId(node);
                self.begin_maintenance(Request { node, at: now, for_ms, drain_ms }, now);
            }
            Command::ExitMaintenance { node } => {
                self.maintenances.remove(&NodeId(node));
                self.request.take_if(|open| open.node.0 == node);
            }
            Command::Freeze { reason, ttl_ms } => {
                self.freeze = Some(Freeze { reason, by, until: after(now, ttl_ms) });
            }
            Command::Thaw {} => self.freeze = None,
            // They change nothing here.
            Command::Order { .. } | Command::Outcome { .. } => {}
            // These have been handled before.
            Command::Sign { .. }
            | Command::Drained { .. }
            | Command::Note { .. }
            | Command::Answer { .. } => {}
        }
        Ok(())
    }
}

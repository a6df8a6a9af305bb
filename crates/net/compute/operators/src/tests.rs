//! The rules for operators, on the fold alone.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::Bytes;
use net_crypto::EntityKeypair;
use net_reconcile::Service;
use net_types::{NodeId, UnixMillis};
use net_wire::schema::Wire;
use proptest::prelude::*;

use crate::active::ActiveCommands;
use crate::limits::{
    COMMAND_FRESHNESS, LOST_KEY_TIME, MAX_FREEZE, MAX_WAITING_COMMANDS, SIGNATURE_TIME,
};
use crate::record::{Command, EntryId, MeshKey, Remaining, Statement};
use crate::state::Admin;
use crate::verdict::{Applied, Author, Refusal, Verdict};

const MESH: MeshKey = MeshKey([7; 32]);
const START: u64 = 1_800_000_000_000;
const MINUTE: u64 = 60_000;

/// A mesh whose people have the keys of their numbers.
struct World {
    admin: Admin,
    now: u64,
    nonce: u64,
}

fn keys(person: u8) -> EntityKeypair {
    EntityKeypair::from_seed([person; 32])
}

fn freeze() -> Command {
    Command::Freeze { reason: "bad deploy".to_owned(), ttl_ms: 10 * MINUTE }
}

fn done(applied: &Applied) -> bool {
    applied.verdict == Verdict::Done
}

impl World {
    /// A mesh with operators that are named by the numbers of their keys.
    fn with(operators: &[u8]) -> Self {
        let mut world = Self { admin: Admin::new(MESH), now: START, nonce: 0 };
        for (known, person) in operators.iter().enumerate() {
            let name = person.to_string();
            let key = keys(*person).entity_id();
            let added = world.says(operators[0], Command::AddOperator { name, key });
            if known >= 2 {
                assert!(done(&world.signs(operators[1], added.id)));
            }
        }
        assert_eq!(world.admin.operators().len(), operators.len());
        world
    }

    fn entry(&mut self, person: u8, command: Command) -> Bytes {
        self.nonce += 1;
        let statement = Statement { at_ms: self.now, nonce: self.nonce, node: 9, command };
        statement.sign(MESH, &keys(person)).to_bytes()
    }

    fn take(&mut self, entry: &Bytes) -> Applied {
        self.admin.apply(entry, UnixMillis(self.now)).unwrap()
    }

    fn says(&mut self, person: u8, command: Command) -> Applied {
        let entry = self.entry(person, command);
        self.take(&entry)
    }

    fn signs(&mut self, person: u8, id: EntryId) -> Applied {
        self.says(person, Command::Sign { entry: id.0.to_vec().into() })
    }

    fn is_frozen(&self) -> bool {
        self.admin.conditions(UnixMillis(self.now)).0.freeze.is_some()
    }
}

fn refused(applied: &Applied) -> Refusal {
    match &applied.verdict {
        Verdict::Refused(refusal) => refusal.clone(),
        verdict => panic!("{verdict:?}"),
    }
}

#[test]
fn each_number_of_operators_has_its_rule() {
    let mut none = World::with(&[]);
    assert!(done(&none.says(5, freeze())) && none.is_frozen());

    let mut one = World::with(&[1]);
    assert_eq!(refused(&one.says(5, freeze())), Refusal::NotOperator("1".to_owned()));
    assert_eq!(
        refused(&one.says(5, Command::Cordon { node: 3 })),
        Refusal::NotOperator("1".to_owned())
    );
    assert!(done(&one.says(1, freeze())) && one.is_frozen());

    let mut two = World::with(&[1, 2]);
    assert!(done(&two.says(2, Command::Cordon { node: 3 })));
    let asked = two.says(1, freeze());
    assert_eq!(asked.verdict, Verdict::Waiting);
    assert!(!two.is_frozen());
    let signed = two.signs(2, asked.id);
    assert!(done(&signed) && two.is_frozen());
    assert_eq!(signed.completes.unwrap().1, freeze());
    let freeze = two.admin.conditions(UnixMillis(two.now)).0.freeze.unwrap();
    assert_eq!((&*freeze.by, &*freeze.reason), ("1 and 2", "bad deploy"));
    assert_eq!(two.says(2, Command::Thaw {}).verdict, Verdict::Waiting);
}

#[test]
fn one_person_does_not_sign_twice() {
    let mut world = World::with(&[1, 2]);
    let asked = world.says(1, freeze());
    assert_eq!(refused(&world.signs(1, asked.id)), Refusal::SameOperator("1".to_owned()));
    assert_eq!(refused(&world.signs(5, asked.id)), Refusal::NotOperator("1, 2".to_owned()));
    // The same key under another name would be the same person.
    let again = Command::AddOperator { name: "other".to_owned(), key: keys(1).entity_id() };
    assert_eq!(refused(&world.says(1, again)), Refusal::Exists("1".to_owned()));
    assert!(done(&world.signs(2, asked.id)));
    assert_eq!(refused(&world.signs(2, asked.id)), Refusal::NotWaiting, "it is done");
}

#[test]
fn an_entry_counts_once_and_only_in_its_minute_and_mesh() {
    let mut world = World::with(&[1]);
    let entry = world.entry(1, freeze());
    assert!(done(&world.take(&entry)));
    assert!(done(&world.says(1, Command::Thaw {})));
    for _ in 0..5 {
        assert_eq!(refused(&world.take(&entry)), Refusal::Repeated);
        world.now += COMMAND_FRESHNESS.as_millis() as u64 / 5;
    }
    world.now += 1;
    assert_eq!(refused(&world.take(&entry)), Refusal::Stale(60));
    assert!(!world.is_frozen());
    let early = world.entry(1, freeze());
    world.now -= COMMAND_FRESHNESS.as_millis() as u64 + 1_000;
    assert_eq!(refused(&world.take(&early)), Refusal::Stale(61), "the author's clock is ahead");

    let statement = Statement { at_ms: world.now, nonce: 0, node: 9, command: freeze() };
    let foreign = statement.sign(MeshKey([8; 32]), &keys(1)).to_bytes();
    assert_eq!(refused(&world.take(&foreign)), Refusal::Signature);
    let mut changed = world.entry(1, freeze()).to_vec();
    *changed.last_mut().unwrap() ^= 1;
    assert_eq!(refused(&world.take(&changed.into())), Refusal::Signature);
}

#[test]
fn a_command_waits_for_ten_minutes() {
    let mut world = World::with(&[1, 2]);
    let asked = world.says(1, freeze());
    world.now += SIGNATURE_TIME.as_millis() as u64 - 1;
    assert_eq!(world.admin.waiting().count(), 1);
    let mut late = World::with(&[1, 2]);
    let late_asked = late.says(1, freeze());
    late.now += SIGNATURE_TIME.as_millis() as u64;
    assert_eq!(refused(&late.signs(2, late_asked.id)), Refusal::NotWaiting);
    assert!(done(&world.signs(2, asked.id)));
    // The freeze begins with the second signature.
    world.now += 10 * MINUTE - 1;
    assert!(world.is_frozen());
    world.now += 1;
    assert!(!world.is_frozen());
}

#[test]
fn what_a_removed_operator_began_has_no_effect() {
    let mut world = World::with(&[1, 2, 3]);
    let asked = world.says(3, freeze());
    let removal = world.says(1, Command::RemoveOperator { name: "3".to_owned() });
    assert!(done(&world.signs(2, removal.id)));
    assert_eq!(refused(&world.signs(1, asked.id)), Refusal::AuthorRemoved);
    assert_eq!(refused(&world.says(3, Command::Thaw {})), Refusal::NotOperator("1, 2".to_owned()));
    assert!(!world.is_frozen());
    // The second signature comes after somebody else has done the same.
    let removals = [1, 2]
        .map(|person| world.says(person, Command::RemoveOperator { name: "2".to_owned() }).id);
    assert!(done(&world.signs(2, removals[0])));
    assert_eq!(refused(&world.signs(1, removals[1])), Refusal::AuthorRemoved);
    assert_eq!(world.admin.operators().len(), 1);
}

#[test]
fn the_order_of_the_log_decides_between_racing_commands() {
    let mut world = World::with(&[1]);
    let entries = [freeze(), Command::Thaw {}].map(|command| world.entry(1, command));
    let ends_frozen = |order: [usize; 2]| {
        let mut world = World::with(&[1]);
        order.iter().for_each(|at| drop(world.take(&entries[*at])));
        world.is_frozen()
    };
    assert!(!ends_frozen([0, 1]) && ends_frozen([1, 0]));
}

#[test]
fn a_maintenance_ends_by_itself_and_keeps_the_report_of_its_node() {
    let mut world = World::with(&[1]);
    let node = keys(40).entity_id().node_id();
    let enter = Command::ForceMaintenance { node: node.0, for_ms: 60 * MINUTE, drain_ms: MINUTE };
    assert!(done(&world.says(1, enter)));
    assert_eq!(refused(&world.says(1, Command::Uncordon { node: node.0 })), Refusal::InMaintenance);
    let left = Remaining { what: "daemon a".to_owned(), why: "no other node has a GPU".to_owned() };
    let report = |at_ms, person| {
        let command = Command::Drained { remaining: vec![left.clone()] };
        Statement { at_ms, nonce: 0, node: node.0, command }.sign(MESH, &keys(person)).to_bytes()
    };
    assert_eq!(refused(&world.take(&report(START, 41))), Refusal::Signature, "another node");
    // The log took it late.
    world.now += 10 * MINUTE;
    assert!(done(&world.take(&report(START, 40))));
    assert_eq!(refused(&world.take(&report(START, 40))), Refusal::Repeated);
    let remaining = &world.admin.maintenances()[&node].remaining;
    assert_eq!(remaining.as_deref(), Some(&[left][..]));
    let (conditions, next) = world.admin.conditions(UnixMillis(world.now));
    let until = UnixMillis(START + 60 * MINUTE);
    assert_eq!(conditions.nodes, [(node, Service::Maintenance { until })].into());
    assert_eq!(next, Some(until));
    assert!(world.admin.conditions(until).0.nodes.is_empty());
    assert!(done(&world.says(1, Command::ExitMaintenance { node: node.0 })));
    assert!(world.admin.maintenances().is_empty());
}

#[test]
fn a_maintenance_begins_only_if_its_node_agrees_in_time() {
    let mut world = World::with(&[1]);
    let node = |person| keys(person).entity_id().node_id().0;
    let enter = |of| Command::EnterMaintenance { node: node(of), for_ms: MINUTE, drain_ms: 1 };
    let answer = |world: &mut World, person, asked: &Applied, why: Option<&str>| {
        let objection = |why: &str| Remaining { what: String::new(), why: why.to_owned() };
        let objections = why.map(objection).into_iter().collect();
        let command = Command::Answer { asked_ms: asked.at.0, objections };
        world.now += 1;
        let statement = Statement { at_ms: world.now, nonce: 0, node: node(person), command };
        world.take(&statement.sign(MESH, &keys(person)).to_bytes())
    };
    let declined = world.says(1, enter(40));
    assert_eq!(refused(&world.says(1, enter(41))), Refusal::Asking);
    assert_eq!(refused(&answer(&mut world, 41, &declined, None)), Refusal::NotAsked);
    assert!(done(&answer(&mut world, 40, &declined, Some("the only copy"))));
    let late = world.says(1, enter(40));
    assert_eq!(refused(&answer(&mut world, 40, &declined, None)), Refusal::NotAsked);
    world.now += MINUTE;
    assert_eq!(refused(&answer(&mut world, 40, &late, None)), Refusal::NotAsked);
    let cancelled = world.says(1, enter(40));
    assert!(done(&world.says(1, Command::ExitMaintenance { node: node(40) })));
    assert_eq!(refused(&answer(&mut world, 40, &cancelled, None)), Refusal::NotAsked);
    assert!(world.admin.maintenances().is_empty());
    let agreed = world.says(1, enter(41));
    assert!(done(&answer(&mut world, 41, &agreed, None)));
    assert!(world.admin.maintenances().keys().eq([&NodeId(node(41))]));
}

#[test]
fn a_cordon_and_a_maintenance_do_not_end_each_other() {
    let node = 3;
    let cordon = Command::Cordon { node: 3 };
    let enter = Command::ForceMaintenance { node, for_ms: MINUTE, drain_ms: MINUTE };
    let service = |world: &World, after: u64| {
        world.admin.conditions(UnixMillis(world.now + after)).0.nodes.get(&NodeId(node)).copied()
    };
    for order in [[&cordon, &enter], [&enter, &cordon]] {
        for (end, left) in [
            (Command::ExitMaintenance { node }, Service::Cordoned),
            (
                Command::Uncordon { node },
                Service::Maintenance { until: UnixMillis(START + MINUTE) },
            ),
        ] {
            let mut world = World::with(&[1]);
            assert!(order.iter().all(|command| done(&world.says(1, (*command).clone()))));
            assert!(matches!(service(&world, 0), Some(Service::Maintenance { .. })));
            assert_eq!(service(&world, MINUTE), Some(Service::Cordoned), "the maintenance expires");
            assert!(done(&world.says(1, end)));
            assert_eq!(service(&world, 0), Some(left));
        }
    }
}

#[test]
fn an_operator_with_a_lost_key_is_removed_after_a_day_unless_an_operator_objects() {
    let lose = || Command::LoseOperator { name: "2".to_owned() };
    let keep = || Command::KeepOperator { name: "2".to_owned() };
    let warnings = |world: &World| world.admin.conditions(UnixMillis(world.now)).0.warnings.len();
    let day = LOST_KEY_TIME.as_millis() as u64;
    for (operators, objector) in [(&[2][..], 2), (&[1, 2], 1)] {
        let mut world = World::with(operators);
        let report = world.entry(5, lose());
        assert!(done(&world.take(&report)) && warnings(&world) == 1);
        assert!(matches!(refused(&world.says(5, keep())), Refusal::NotOperator(_)));
        assert!(done(&world.says(objector, keep())) && warnings(&world) == 0);
        assert_eq!(refused(&world.take(&report)), Refusal::Repeated);
        world.now += day;
        assert!(done(&world.says(5, lose())), "the operator is still there");
        world.now += day - 1;
        assert_eq!(refused(&world.says(5, lose())), Refusal::Lost("2".to_owned()));
        let _ = world.says(1, freeze());
        assert!(!world.is_frozen());
        world.now += 1;
        assert_eq!(warnings(&world), 0);
        assert!(done(&world.says(1, freeze())), "one signature is enough now");
        assert!(!world.admin.operators().contains_key("2"));
    }
}

#[test]
fn the_report_of_a_lost_key_does_not_remove_a_new_key_of_the_same_name() {
    let mut world = World::with(&[1]);
    let name = || "1".to_owned();
    assert!(done(&world.says(5, Command::LoseOperator { name: name() })));
    assert!(done(&world.says(1, Command::RemoveOperator { name: name() })));
    assert!(done(&world.says(2, Command::AddOperator { name: name(), key: keys(2).entity_id() })));
    let later = UnixMillis(world.now + LOST_KEY_TIME.as_millis() as u64);
    assert_eq!(world.admin.at(later).operators().len(), 1);
}

#[test]
fn the_first_operator_proves_to_have_the_key() {
    let mut world = World::with(&[]);
    let add = Command::AddOperator { name: "1".to_owned(), key: keys(1).entity_id() };
    let [by_other, by_owner] = [5, 1].map(|person| world.entry(person, add.clone()));
    let tried = |entry| world.admin.dry_run(entry, UnixMillis(START)).unwrap();
    assert_eq!(refused(&tried(&by_other)), Refusal::NoProof);
    assert!(done(&tried(&by_owner)));
}

#[test]
fn an_entry_with_a_wrong_signature_has_no_author_and_no_time_of_its_choice() {
    let mut world = World::with(&[1]);
    let statement = Statement { at_ms: u64::MAX, nonce: 0, node: 9, command: freeze() };
    let mut forged = statement.sign(MESH, &keys(5));
    forged.signer = keys(1).entity_id();
    let applied = world.take(&forged.to_bytes());
    assert_eq!((applied.by, applied.at), (Author::Unknown, UnixMillis(START)));
    // A note in the name of another node.
    let note = world.says(5, Command::Note { by: 1, text: "stopped the daemon a".to_owned() });
    assert_eq!(note.by, Author::Unknown);
}

#[test]
fn a_command_in_the_log_of_notes_has_no_effect() {
    let mut world = World::with(&[1]);
    let entry = world.entry(1, freeze());
    assert_eq!(refused(&world.admin.note(&entry, UnixMillis(START)).unwrap()), Refusal::NotInLog);
    assert!(!world.is_frozen());
    assert!(done(&world.take(&entry)), "nor does it use the command up");
}

#[test]
fn what_a_node_remembers_is_pinned() {
    let mut world = World::with(&[1]);
    world.now = 0;
    let freeze = Command::Freeze { reason: "a".to_owned(), ttl_ms: 5 };
    let enter = Command::ForceMaintenance { node: 4, for_ms: 6, drain_ms: 7 };
    let lose = Command::LoseOperator { name: "1".to_owned() };
    for command in [freeze, Command::Cordon { node: 3 }, enter, lose] {
        assert!(done(&world.says(1, command)));
    }
    let standing = ActiveCommands { log: "f".to_owned(), next: 2, ..world.admin.standing() };
    assert_eq!(
        data_encoding::HEXLOWER.encode(&standing.to_bytes()),
        "0166020101610131050103010406010701013180b89929"
    );
    assert_eq!(ActiveCommands::from_newer(standing.to_bytes()).unwrap(), standing);
}

#[test]
fn limits_hold() {
    let mut world = World::with(&[1, 2]);
    let long = MAX_FREEZE.as_millis() as u64 + 1;
    let too_long = Command::Freeze { reason: String::new(), ttl_ms: long };
    assert_eq!(refused(&world.says(1, too_long)), Refusal::TooLong(24));
    for _ in 0..MAX_WAITING_COMMANDS {
        assert_eq!(world.says(1, freeze()).verdict, Verdict::Waiting);
    }
    assert!(matches!(refused(&world.says(1, freeze())), Refusal::Full(_)));
    for name in ["", "a b", "\u{1b}[2J", &"a".repeat(65)] {
        let name = name.to_owned();
        let key = keys(7).entity_id();
        let refusal = refused(&world.says(1, Command::AddOperator { name, key }));
        assert!(matches!(refusal, Refusal::Invalid(_)));
    }
}

#[test]
fn a_freeze_names_the_tokens_of_both_operators() {
    let mut world = World::with(&[1, 2]);
    let mut sends = |holder: &str, person, command| {
        let entry = world.entry(person, command);
        let event = crate::Entry::from_bytes(entry.clone()).unwrap().stamped(Some(holder));
        assert_eq!(event, [&entry, &[holder.len() as u8][..], holder.as_bytes()].concat());
        world.take(&event)
    };
    let first = sends("eve", 1, freeze());
    assert!(matches!(refused(&sends("2", 3, freeze())), Refusal::NotOperator(_)));
    sends("2", 2, Command::Sign { entry: first.id.0.to_vec().into() });
    let freeze = world.admin.conditions(UnixMillis(START)).0.freeze.unwrap();
    assert_eq!(freeze.by, "eve (operator 1) and 2");
}

#[test]
fn entries_are_pinned() {
    let text = |command: &Command| data_encoding::HEXLOWER.encode(&command.to_bytes());
    assert_eq!(text(&Command::Cordon { node: 300 }), "03ac02");
    assert_eq!(text(&Command::ForceMaintenance { node: 1, for_ms: 2, drain_ms: 3 }), "05010203");
    assert_eq!(text(&Command::Freeze { reason: "a".to_owned(), ttl_ms: 1 }), "07016101");
    assert_eq!(text(&Command::Thaw {}), "08");
    assert_eq!(text(&Command::Drained { remaining: Vec::new() }), "0a00");
    assert_eq!(text(&Command::Note { by: 1, text: "a".to_owned() }), "0b010161");
    assert_eq!(text(&Command::LoseOperator { name: "a".to_owned() }), "0c0161");
    assert_eq!(text(&Command::KeepOperator { name: "a".to_owned() }), "0d0161");
    assert_eq!(text(&Command::EnterMaintenance { node: 1, for_ms: 2, drain_ms: 3 }), "0e010203");
    assert_eq!(text(&Command::Answer { asked_ms: 1, objections: Vec::new() }), "0f0100");
    let statement = Statement { at_ms: 1, nonce: 2, node: 3, command: Command::Thaw {} };
    assert_eq!(data_encoding::HEXLOWER.encode(&statement.to_bytes()), "01020308");
}

proptest! {
    #[test]
    fn damaged_entries_change_nothing(at in 0_usize..200, bit in 0_u8..8, cut in 0_usize..200) {
        let mut world = World::with(&[1]);
        let entry = world.entry(1, freeze());
        let mut damaged = entry.to_vec();
        let at = at % damaged.len();
        damaged[at] ^= 1 << bit;
        let _ = world.admin.apply(&damaged.into(), UnixMillis(world.now));
        let _ = world.admin.apply(&entry.slice(..cut.min(entry.len() - 1)), UnixMillis(world.now));
        prop_assert!(!world.is_frozen());
        prop_assert!(world.admin.conditions(UnixMillis(world.now)).0.nodes.is_empty());
    }
}

//! Members one by one, with a network without delay and links that are cut by hand.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use net_replica::{Config, Members, Message, NodeHeartbeat, Output, Replica, Role};
use net_types::{Instant, NodeId};

use crate::disk::{SimStore, Write};

const BEAT: Duration = Duration::from_millis(500);

struct Member {
    store: SimStore,
    replica: Replica,
    /// Whether its disk stands still.
    is_stalled: bool,
    pending: Vec<Write>,
}

struct Net {
    now: Instant,
    members: Vec<Member>,
    cut: BTreeSet<(usize, usize)>,
    min_in_sync: usize,
    mail: VecDeque<(usize, usize, Message)>,
}

fn id(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

impl Net {
    fn new(min_in_sync: usize) -> Self {
        let now = Instant::ZERO;
        let mail = VecDeque::new();
        let cut = BTreeSet::new();
        let mut net = Self { now, members: Vec::new(), cut, min_in_sync, mail };
        for at in 0..3 {
            let store = SimStore::default();
            let replica = net.replica(at, &store, 0, false);
            net.members.push(Member { store, replica, is_stalled: false, pending: Vec::new() });
        }
        net.run(Duration::from_secs(5));
        net
    }

    fn replica(&self, at: usize, store: &SimStore, committed: u64, is_recovering: bool) -> Replica {
        let members = Members::new((0..3).map(id));
        let min_in_sync = self.min_in_sync;
        let config =
            Config { own: id(at), members, min_in_sync, heartbeat: BEAT, is_recovering, seed: 7 };
        Replica::new(self.now, config, store.vote, committed, store)
    }

    /// Starts a member again with what its disk has.
    fn restart(&mut self, at: usize, committed: u64, is_recovering: bool) {
        self.members[at].replica =
            self.replica(at, &self.members[at].store, committed, is_recovering);
        self.members[at].pending.clear();
        self.members[at].store.begun.clear();
    }

    fn part(&mut self, one: usize, other: usize) {
        self.cut.extend([(one, other), (other, one)]);
    }

    /// Lets members talk until they have nothing to say.
    fn settle(&mut self) {
        for _ in 0..10_000 {
            let mut is_busy = false;
            for (at, member) in self.members.iter_mut().enumerate() {
                let Member { store, replica, is_stalled, pending } = member;
                replica.flush(store);
                pending.append(&mut store.begun);
                let writes = if *is_stalled { Vec::new() } else { std::mem::take(pending) };
                for write in writes {
                    is_busy = true;
                    store.sync(&write);
                    match write {
                        Write::Entries(id) => replica.stored(id, store),
                        Write::Vote(vote) => replica.vote_stored(self.now, vote, store),
                        Write::Members(members) => {
                            replica.members_stored(self.now, members, store);
                        }
                    }
                }
                while let Some(output) = replica.poll() {
                    is_busy = true;
                    match output {
                        Output::Send(to, message) => {
                            self.mail.push_back((at, to.0 as usize - 1, message));
                        }
                        Output::Read(to, from) => {
                            replica.send_entries(to, from, store.read(from, 8), store);
                        }
                    }
                }
            }
            while let Some((from, to, message)) = self.mail.pop_front() {
                is_busy = true;
                if !self.cut.contains(&(from, to)) {
                    let Member { store, replica, .. } = &mut self.members[to];
                    replica.handle(self.now, id(from), message, store);
                }
            }
            if !is_busy {
                return;
            }
        }
        panic!("members talk without an end");
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(50);
            for (at, Member { store, replica, .. }) in self.members.iter_mut().enumerate() {
                let heartbeat = NodeHeartbeat { incarnation: 0, overdue: Duration::ZERO };
                let hears = |node: NodeId| !self.cut.contains(&(node.0 as usize - 1, at));
                replica.observe(self.now, |node| hears(node).then_some(heartbeat));
                replica.tick(self.now, store);
            }
            self.settle();
        }
    }

    fn leader_of(&self, members: [usize; 2]) -> usize {
        let leads = |at: &usize| self.members[*at].replica.role() == Role::Leader;
        members.into_iter().find(leads).unwrap()
    }

    /// The leader of all, and the two others.
    fn roles(&self) -> [usize; 3] {
        let leads = |at: &usize| self.members[*at].replica.role() == Role::Leader;
        let leader = (0..3).find(leads).unwrap();
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Appends at a member; whether it acknowledged the event.
    fn write(&mut self, at: usize) -> bool {
        let Member { store, replica, .. } = &mut self.members[at];
        let payload = Bytes::from(format!("{at} {:?}", self.now));
        let Some(id) = replica.propose(self.now, payload, store) else { return false };
        self.settle();
        self.members[at].replica.acknowledged() > id.index
    }

    fn committed(&self, at: usize) -> Vec<Bytes> {
        let Member { store, replica, .. } = &self.members[at];
        let entries = store.read(0, replica.committed() as usize);
        entries.into_iter().map(|entry| entry.payload).collect()
    }
}

#[test]
fn a_lost_disk_elects_no_second_leader() {
    for min_in_sync in [1, 2] {
        let mut net = Net::new(min_in_sync);
        let [old, one, other] = net.roles();
        assert!(net.write(old));
        net.run(BEAT);
        net.part(old, one);
        net.part(old, other);
        // The old leader does not know yet that another one is elected at once.
        let now = net.now;
        let term = net.members[one].replica.term();
        let Member { store, replica, .. } = &mut net.members[one];
        replica.handle(now, id(old), Message::TakeOver { term }, store);
        net.settle();
        assert!(net.write(one));
        // The member that helped to elect it forgets so, and meets the old leader first.
        net.members[other].store = SimStore::default();
        net.restart(other, 0, true);
        net.cut.clear();
        net.part(old, one);
        net.part(other, one);
        net.run(BEAT * 2);
        net.write(old);
        let first = net.committed(old);
        let second = net.committed(one);
        assert!(first.iter().zip(&second).all(|(a, b)| a == b), "{first:?} {second:?}");
        net.cut.clear();
        net.run(Duration::from_secs(10));
        let leader = net.roles()[0];
        assert!(net.write(leader));
        net.run(BEAT);
        assert!((0..3).all(|at| net.committed(at) == net.committed(leader)));
    }
}

#[test]
fn a_leader_that_is_cut_off_steps_down() {
    let mut net = Net::new(1);
    let [old, one, other] = net.roles();
    net.part(old, one);
    net.part(old, other);
    net.run(Duration::from_secs(10));
    assert!(!net.write(old));
    let new = net.leader_of([one, other]);
    assert!(net.write(new));
}

#[test]
fn a_member_says_that_others_have_lost_what_it_has() {
    let mut net = Net::new(2);
    let [old, one, other] = net.roles();
    (0..10).for_each(|_| assert!(net.write(old)));
    net.run(BEAT);
    let committed = net.members[old].replica.committed();
    // Both others told the leader of entries that they had not synced when their machines failed.
    for at in [one, other] {
        let kept = net.members[at].store.entries.len() - 3;
        net.members[at].store.entries.truncate(kept);
        net.restart(at, 0, false);
    }
    net.part(old, one);
    net.part(old, other);
    net.run(Duration::from_secs(10));
    let new = net.leader_of([one, other]);
    (0..10).for_each(|_| assert!(net.write(new)));
    net.restart(old, committed, false);
    net.cut.clear();
    net.run(Duration::from_secs(5));
    assert!(net.members[old].replica.has_diverged());
    // It gets the log again.
    net.members[old].store = SimStore::default();
    net.restart(old, 0, true);
    net.run(Duration::from_secs(5));
    assert_eq!(net.committed(old), net.committed(new));
}

#[test]
fn a_member_with_a_slow_disk_gets_no_more_than_it_can_hold() {
    let mut net = Net::new(2);
    let [leader, slow, _] = net.roles();
    net.members[slow].is_stalled = true;
    let before = net.members[slow].store.end();
    for _ in 0..60 {
        (0..100).for_each(|_| assert!(net.write(leader)));
        net.run(BEAT);
    }
    let held = net.members[slow].store.end() - before;
    assert!(held < 400, "{held} of 6,000 entries wait for the disk");
    net.members[slow].is_stalled = false;
    net.run(Duration::from_secs(5));
    assert_eq!(net.committed(slow), net.committed(leader));
}

#[test]
fn members_that_may_all_have_lost_entries_go_on_with_the_newest_log() {
    let mut net = Net::new(0);
    let [old, one, other] = net.roles();
    (0..10).for_each(|_| assert!(net.write(old)));
    net.run(BEAT);
    let all = net.committed(old);
    for (at, kept) in [(old, 4), (one, 9), (other, 0)] {
        net.members[at].store.entries.truncate(kept);
        net.restart(at, 0, true);
    }
    net.part(old, one);
    net.part(old, other);
    net.run(Duration::from_secs(10));
    let leads = |net: &Net| net.members.iter().any(|m| m.replica.role() == Role::Leader);
    assert!(!leads(&net), "a member that is away may have more");
    net.cut.clear();
    net.run(Duration::from_secs(10));
    let leader = net.roles()[0];
    assert!(net.write(leader));
    net.run(BEAT);
    for at in 0..3 {
        assert_eq!(net.committed(at)[..9], all[..9]);
        assert!(!net.members[at].replica.is_recovering());
    }
}

#[test]
fn a_damaged_majority_leaves_the_lead_to_the_whole_copy() {
    let mut net = Net::new(0);
    let [old, one, other] = net.roles();
    (0..10).for_each(|_| assert!(net.write(old)));
    net.run(BEAT);
    let all = net.committed(old);
    for at in [old, one] {
        net.members[at].store = SimStore::default();
        net.restart(at, 0, true);
    }
    net.run(Duration::from_secs(10));
    assert!(net.write(other));
    net.run(BEAT);
    assert!((0..3).all(|at| net.committed(at)[..all.len()] == all));
}

#[test]
fn an_ended_log_takes_nothing_even_from_members_that_were_away() {
    let mut net = Net::new(0);
    let [leader, away, other] = net.roles();
    net.part(away, leader);
    net.part(away, other);
    let Member { store, replica, .. } = &mut net.members[leader];
    replica.end(net.now, store);
    net.run(BEAT * 3);
    let Member { store, replica, .. } = &net.members[leader];
    assert!(replica.is_over(store));
    net.part(leader, other);
    net.cut.retain(|(from, to)| [*from, *to].contains(&leader));
    net.run(Duration::from_secs(20));
    assert!((0..3).all(|at| !net.write(at)));
}

#[test]
fn one_member_continues_alone_and_others_begin_again() {
    let mut net = Net::new(0);
    let [old, chosen, other] = net.roles();
    assert!(net.write(old));
    net.run(BEAT);
    (0..3).for_each(|at| (0..at).for_each(|of| net.part(at, of)));
    net.run(Duration::from_secs(10));
    let Member { store, replica, .. } = &mut net.members[chosen];
    replica.continue_alone(0, store);
    net.settle();
    assert!(net.write(chosen));
    net.cut.clear();
    net.run(Duration::from_secs(10));
    assert!([old, other].iter().all(|at| net.members[*at].replica.has_diverged()));
    assert!(net.write(chosen));
}

#[test]
fn sleeping_members_replace_a_leader_that_resigns_and_finds_no_successor() {
    let mut net = Net::new(0);
    let [old, one, other] = net.roles();
    assert!(net.members.iter().all(|member| member.replica.is_asleep()));
    let replica = &mut net.members[old].replica;
    replica.resign(net.now);
    let is_handover = |it: &Output| matches!(it, Output::Send(_, Message::TakeOver { .. }));
    for output in core::iter::from_fn(|| replica.poll()).filter(|it| !is_handover(it)) {
        let Output::Send(to, message) = output else { continue };
        net.mail.push_back((old, to.0 as usize - 1, message));
    }
    // Before the old leader's own timeout.
    net.run(BEAT * 2 + BEAT / 2);
    let new = net.leader_of([one, other]);
    assert!(net.write(new));
}

#[test]
fn a_member_finds_other_entries_under_the_same_ids() {
    let mut net = Net::new(0);
    let [leader, one, _] = net.roles();
    assert!(net.write(leader));
    net.run(BEAT);
    // A copy of the leader has written this in the same term.
    net.members[one].store.entries.back_mut().unwrap().payload = Bytes::from_static(b"paid");
    net.run(BEAT * 2);
    assert!(net.members[one].replica.has_diverged());
}

#[test]
fn a_member_with_old_files_votes_only_once_it_has_all_entries() {
    let mut net = Net::new(0);
    let [leader, restored, behind] = net.roles();
    let backup = net.members[restored].store.clone();
    net.part(leader, behind);
    (0..40).for_each(|_| assert!(net.write(leader)));
    let all = net.committed(leader);
    net.members[restored].store = backup;
    net.restart(restored, 0, false);
    net.members[restored].replica.fall_behind(net.now);
    net.part(leader, restored);
    net.run(Duration::from_secs(10));
    assert!(!net.write(restored) && !net.write(behind));

    // It hears the leader's term and commit position, and gets none of the missing entries.
    let Member { store, replica, .. } = &mut net.members[restored];
    let term = replica.term();
    let previous = store.entries.back().map(|entry| entry.id);
    let vote = Message::Vote { term, known: term, is_trial: true, is_granted: false };
    replica.handle(net.now, id(leader), vote, store);
    let entries = Vec::new();
    let committed = all.len() as u64;
    let checksum = Bytes::new();
    let sign =
        Message::Append { term, previous, entries, committed, trimmed: 0, question: 0, checksum };
    replica.handle(net.now, id(leader), sign, store);
    assert!(replica.is_recovering());

    net.cut.clear();
    net.run(Duration::from_secs(10));
    assert!((0..3).all(|at| net.committed(at)[..all.len()] == all));
    assert!(!net.members[restored].replica.is_recovering());
}

#[test]
fn an_only_member_with_old_files_leads_only_once_it_is_told_to() {
    let mut net = Net::new(0);
    let [alone, ..] = net.roles();
    (0..3).for_each(|at| (0..at).for_each(|of| net.part(at, of)));
    for is_stranded in [true, false] {
        let Member { store, replica, .. } = &mut net.members[alone];
        replica.continue_alone(0, store);
        net.settle();
        if is_stranded {
            net.members[alone].replica.fall_behind(net.now);
        }
        net.run(Duration::from_secs(10));
        assert_eq!(net.members[alone].replica.is_stranded(), is_stranded);
        assert_eq!(net.write(alone), !is_stranded);
    }
}

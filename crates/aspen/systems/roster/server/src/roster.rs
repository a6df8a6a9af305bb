//! The leader's list of programs, without I/O.
//!
//! Invariants: each change has a number, and `by_change` has each program once, under its last change; a reader
//! hears of each departure of its peers, or begins again with an empty roster.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use aspen_api::service::ShownToken;
use aspen_api::{ApiError, ErrorCode};
use aspen_roster::limits::{MAX_DEPARTURES, PAGE_PROGRAMS};
use aspen_roster::{RosterChanges, RosterCursor, RosterEntry};
use net_node::{EntityId, NodeId, Rights};
use tokio::time::Instant;

use crate::limits::MAX_PROGRAMS;

/// A program with the facts that only the leader knows.
pub(crate) struct Registration {
    pub(crate) entry: RosterEntry,
    pub(crate) rights: Rights,
    pub(crate) team: Option<String>,
    pub(crate) token: Option<ShownToken>,
    pub(crate) sequence: u64,
    pub(crate) until: Instant,
    pub(crate) is_gateway: bool,
}

pub(crate) struct Roster {
    epoch: u64,
    relay: NodeId,
    last_change: u64,
    programs: BTreeMap<EntityId, (u64, Registration)>,
    by_change: BTreeMap<u64, EntityId>,
    departures: VecDeque<(u64, EntityId, Rights)>,
    /// The newest departure that is no longer remembered.
    forgotten: u64,
}

impl Roster {
    pub(crate) fn new(epoch: u64, relay: NodeId) -> Self {
        let (programs, by_change, departures) = Default::default();
        Self { epoch, relay, last_change: 0, programs, by_change, departures, forgotten: 0 }
    }

    /// The programs behind an identity.
    pub(crate) fn after(&self, after: Option<EntityId>) -> impl Iterator<Item = &Registration> {
        self.programs.range((after.map_or(Unbounded, Excluded), Unbounded)).map(|(_, (_, it))| it)
    }

    /// The rights of a program; `None` if it is not in the roster.
    pub(crate) fn rights(&self, entity: EntityId) -> Option<&[aspen_api::NamedRight]> {
        self.programs.get(&entity).map(|(_, it)| &it.entry.rights[..])
    }

    /// Adds or renews a program. Returns whether its peers must hear of it.
    pub(crate) fn register(&mut self, new: Registration) -> Result<bool, ApiError> {
        let entity = new.entry.addr.entity_id;
        match self.programs.get_mut(&entity) {
            Some((_, old)) if old.token != new.token => {
                let text = "a running program cannot change its token. Join again";
                return Err(ApiError::new(ErrorCode::Forbidden, text));
            }
            Some((_, old)) if old.sequence > new.sequence => return Ok(false),
            Some((_, old)) if old.entry == new.entry => {
                *old = new;
                return Ok(false);
            }
            // Peers that it no longer meets hear only of a departure.
            Some((_, old)) if old.rights != new.rights => self.remove(entity),
            Some((change, _)) => drop(self.by_change.remove(change)),
            None => self.check_capacity(new.team.as_deref())?,
        }
        self.last_change += 1;
        self.by_change.insert(self.last_change, entity);
        self.programs.insert(entity, (self.last_change, new));
        Ok(true)
    }

    fn check_capacity(&self, team: Option<&str>) -> Result<(), ApiError> {
        let own = team.map(|_| self.after(None).filter(|it| it.team.as_deref() == team).count());
        if aspen_part::has_capacity(own, self.programs.len(), MAX_PROGRAMS) {
            return Ok(());
        }
        let whose = team.map(|team| format!(" of the team {team}")).unwrap_or_default();
        let text = format!("too many programs{whose} use channels and calls. Stop some of them");
        Err(ApiError::new(ErrorCode::AtCapacity, text))
    }

    pub(crate) fn remove(&mut self, entity: EntityId) {
        let Some((change, program)) = self.programs.remove(&entity) else { return };
        self.by_change.remove(&change);
        self.last_change += 1;
        self.departures.push_back((self.last_change, entity, program.rights));
        if self.departures.len() > MAX_DEPARTURES
            && let Some((change, ..)) = self.departures.pop_front()
        {
            self.forgotten = change;
        }
    }

    /// A page of the changes behind a cursor that concern a reader, without the reader's own rights.
    pub(crate) fn changes(
        &self,
        reader: EntityId,
        rights: &Rights,
        cursor: RosterCursor,
    ) -> RosterChanges {
        let is_reset =
            cursor.epoch != self.epoch || cursor.change.max(cursor.start) < self.forgotten;
        let fresh = RosterCursor { epoch: self.epoch, change: 0, start: self.last_change };
        let cursor = if is_reset { fresh } else { cursor };
        let is_peer = |entity: EntityId, theirs: &Rights| entity != reader && rights.meets(theirs);
        let is_gateway = self.programs.get(&reader).is_some_and(|(_, it)| it.is_gateway);
        let changed = self.by_change.range((Excluded(cursor.change), Unbounded));
        let mut changed = changed
            .filter_map(|(_, entity)| self.programs.get(entity))
            .filter(|(_, it)| !(is_gateway && it.is_gateway))
            .filter(|(_, it)| is_peer(it.entry.addr.entity_id, &it.rights));
        let entries =
            changed.by_ref().take(PAGE_PROGRAMS).map(|(_, it)| it.entry.clone()).collect();
        let next = changed.next().map(|(change, _)| *change);
        let end = next.map_or(self.last_change, |next| next - 1);
        let departed = self.departures.iter().rev();
        let departed = departed
            .take_while(|(change, ..)| *change > cursor.change.max(cursor.start))
            .filter(|(change, entity, theirs)| *change <= end && is_peer(*entity, theirs));
        RosterChanges {
            cursor: RosterCursor { change: end, ..cursor },
            is_reset,
            has_more: next.is_some(),
            relay: self.relay,
            departed: departed.map(|(_, entity, _)| *entity).collect(),
            entries,
            rights: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;

    use aspen_api::NamedRight;
    use aspen_api::codec::Wire;
    use net_node::PeerAddr;

    use super::*;
    use aspen_roster::mesh_rights;

    fn entity(number: usize) -> EntityId {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
        EntityId(bytes)
    }

    fn program(number: usize, right: &str) -> Registration {
        let named = vec![NamedRight::parse(right).unwrap()];
        let rights = mesh_rights(&named);
        let team = Some(right.to_owned());
        let addr = PeerAddr::direct(entity(number), ([10, 0, 0, 1], 1).into());
        let entry =
            RosterEntry { addr, name: String::new(), rights: named, announcements: Vec::new() };
        Registration {
            entry,
            rights,
            team,
            token: None,
            sequence: 1,
            until: Instant::now(),
            is_gateway: false,
        }
    }

    /// A caller of `shop.` that follows a roster.
    #[derive(Default)]
    struct Reader(RosterCursor, BTreeSet<EntityId>);

    impl Reader {
        fn read_page(&mut self, roster: &Roster) -> bool {
            let page = roster.changes(entity(0), &program(0, "call:shop.").rights, self.0);
            self.0 = page.cursor;
            self.1.retain(|peer| !page.is_reset && !page.departed.contains(peer));
            self.1.extend(page.entries.iter().map(|entry| entry.addr.entity_id));
            page.has_more
        }

        fn read(&mut self, roster: &Roster) -> Vec<EntityId> {
            assert!((0..10).any(|_| !self.read_page(roster)), "the pages never end");
            self.1.iter().copied().collect()
        }
    }

    #[test]
    fn a_program_sees_only_the_programs_that_its_rights_meet() {
        let mut roster = Roster::new(1, NodeId(1));
        let rights = ["serve:", "serve:shop.buy", "serve:bank.", "call:shop.", "publish:shop."];
        for (number, right) in (1..).zip(rights) {
            assert!(roster.register(program(number, right)).unwrap());
            assert!(!roster.register(program(number, right)).unwrap(), "a renewal is no change");
        }
        assert_eq!(Reader::default().read(&roster), [entity(1), entity(2)]);
    }

    #[test]
    fn a_reader_misses_no_departure_between_pages_or_after_a_flood() {
        let mut roster = Roster::new(1, NodeId(1));
        let mut reader = Reader::default();
        (1..200).for_each(|number| drop(roster.register(program(number, "serve:"))));
        assert!(reader.read_page(&roster));
        [1, 199, 5].into_iter().for_each(|number| roster.remove(entity(number)));
        roster.register(program(5, "serve:")).unwrap();
        assert_eq!(reader.read(&roster), (2..199).map(entity).collect::<Vec<_>>());
        roster.remove(entity(2));
        for _ in 0..MAX_DEPARTURES {
            roster.register(program(500, "publish:")).unwrap();
            roster.remove(entity(500));
        }
        assert_eq!(reader.read(&roster), (3..199).map(entity).collect::<Vec<_>>());
        assert_eq!(reader.read(&Roster::new(2, NodeId(1))), []);
    }

    #[test]
    fn a_team_leaves_space_for_others() {
        let mut roster = Roster::new(1, NodeId(1));
        let refused = (1..MAX_PROGRAMS).find_map(|n| roster.register(program(n, "serve:")).err());
        assert_eq!(refused.unwrap().code, ErrorCode::AtCapacity);
        roster.register(program(MAX_PROGRAMS, "call:")).unwrap();
    }

    #[test]
    fn the_answer_is_pinned() {
        let changes = Roster::new(7, NodeId(9)).changes(
            entity(0),
            &Rights::default(),
            RosterCursor::default(),
        );
        assert_eq!(changes.to_bytes(), &[7, 0, 0, 1, 0, 9, 0, 0, 0][..]);
    }
}

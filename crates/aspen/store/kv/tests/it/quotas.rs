//! The quotas of teams. Each entry also checks that the sums are those of the rows.

use aspen_api::kv::{Lifetime, Transact, TransactionOperation, WriteOperation};
use aspen_api::lease::{LeaseGrant, LeaseRevoke};
use aspen_api::team::TeamName;
use aspen_api::{ClientId, ErrorCode, LeaseId, RequestId, Revision};
use aspen_kv::limits::{DEDUP_WINDOW_AGE, MAX_TEAM_LEASES};
use aspen_kv::{Command, Reply, TableId, TeamQuota, WriteTables};

use crate::store::{Store, key, put, write};

const KIB: usize = 1 << 10;
const LIMIT: u64 = 10 << 20;

impl Store {
    fn of(&mut self, team: &str) -> &mut Self {
        self.quota =
            Some(TeamQuota { team: TeamName::new(team), limit_bytes: LIMIT, least_bytes: 1 << 20 });
        self
    }

    /// Whether a command fits into the quota.
    fn has_capacity(&mut self, command: Command, id: Option<RequestId>) -> bool {
        match self.apply_named(command, id) {
            Reply::Refused { error } => {
                assert_eq!(error.code, ErrorCode::QuotaExceeded, "{error}");
                let team = &self.quota.as_ref().unwrap().team;
                assert!(error.message.contains(&format!("the team {team} ")), "{error}");
                false
            }
            _ => true,
        }
    }

    fn stores(&mut self, name: &str, bytes: usize) -> bool {
        self.has_capacity(put(name, vec![0; bytes], Lifetime::Forever {}), None)
    }

    /// Stores values until one is refused, and returns their number.
    fn fill(&mut self, prefix: &str, bytes: usize) -> usize {
        (0..).take_while(|at| self.stores(&format!("{prefix}{at}"), bytes)).count()
    }

    fn team_bytes(&self) -> u64 {
        self.view().team_bytes().unwrap()
    }
}

fn delete(name: &str) -> WriteOperation {
    WriteOperation::Delete { key: key(name) }
}

fn id(client: u8, counter: u64) -> Option<RequestId> {
    Some(RequestId { client: ClientId([client; 16]), counter, since: Revision(1 << 40) })
}

#[test]
fn a_full_team_leaves_space_for_other_teams_and_for_administrators() {
    let mut store = Store::default();
    assert_eq!(store.of("a").fill("a/", 256 * KIB), 31, "four fifths");
    assert_eq!(store.item("a/31"), None);
    assert_eq!(store.of("b").fill("b/", 256 * KIB), 7, "four fifths of the rest");
    assert_eq!(store.of("c").fill("c/", 256 * KIB), 3, "the least quota");
    store.quota = None;
    assert!(store.stores("admin", 1_000 * KIB));
}

#[test]
fn a_full_team_replaces_and_frees_its_rows() {
    let mut store = Store::default();
    store.of("a").fill("a/", 256 * KIB);
    store.fill("small/", 20 * KIB);
    store.fill("tiny/", 0);
    assert!(store.stores("a/0", 256 * KIB) && !store.stores("a/0", 300 * KIB));
    assert!(store.stores("a/0", 256 * KIB + 100), "a small change of a row");
    let event = WriteOperation::set(key("event"), vec![0; 200]);
    assert!(store.has_capacity(write(vec![delete("tiny/0"), event]), None));
    assert!(!store.stores("new", 0));
    let new = WriteOperation::set(key("new"), "");
    assert!(!store.has_capacity(write(vec![delete("absent"), new]), None));
    assert!(store.has_capacity(write(vec![delete("a/1")]), None) && store.stores("new", 100 * KIB));

    // The disks have become smaller.
    store.quota.as_mut().unwrap().limit_bytes = 0;
    assert!(store.stores("a/2", 256 * KIB) && !store.stores("a/2", 256 * KIB + 1));
    assert!(store.has_capacity(write(vec![delete("a/2")]), id(1, 1)));
}

#[test]
fn a_row_counts_for_its_last_team_until_it_ends() {
    let mut store = Store::default();
    store.of("a").set_ttl("short", "v", 10);
    store.grant(7, 1);
    store.set_leased("leased", "v", 7);
    store.set("shared", "v");
    let bytes = store.team_bytes();
    store.of("b").set("shared", "w");
    store.quota = None;
    store.set("shared", "longer");
    assert_eq!(store.team_bytes(), bytes + 5, "the cluster's own write leaves the owner");
    store.delete("shared");
    store.now_ms += 2_000;
    store.tick();
    assert_eq!(store.team_bytes(), 0);
}

#[test]
fn recorded_replies_have_a_quota_and_a_refusal_is_not_recorded() {
    let mut store = Store::default();
    store.of("a").stores("large", 70 * KIB);
    let step = TransactionOperation::Read { key: key("large") };
    let read = || Command::Transact { request: Transact::always([step.clone()]) };
    assert!((1..128).all(|counter| store.has_capacity(read(), id(1, counter))));
    let bytes = store.team_bytes();
    assert!(
        (2 << 20..3 << 20).contains(&bytes),
        "later replies are recorded without values: {bytes}"
    );

    // The disks have become so small that even these are too many.
    store.quota =
        Some(TeamQuota { team: TeamName::new("a"), limit_bytes: 0, least_bytes: 1 << 20 });
    assert!(!store.has_capacity(read(), id(2, 1)) && !store.stores("new", 0));
    assert!(store.has_capacity(read(), id(1, 1)), "a repeated request gets its reply");
    assert!(!store.has_capacity(write(vec![delete("absent")]), id(2, 2)));
    let frees = Transact::always([step.clone(), delete("large").into()]);
    assert!(store.has_capacity(Command::Transact { request: frees }, id(2, 3)));
    assert!(store.team_bytes() < bytes - (69 << 10));
    assert!(store.of("b").has_capacity(read(), id(3, 1)));

    store.now_ms += 2 * DEDUP_WINDOW_AGE.as_millis() as u64;
    store.quota = None;
    store.tick();
    assert_eq!(store.team_bytes(), 0);
    assert!(store.of("a").has_capacity(read(), id(2, 1)));
}

#[test]
fn a_team_has_at_most_half_of_the_leases_of_teams() {
    let mut store = Store::default();
    let grant = || Command::LeaseGrant { request: LeaseGrant { lease_id: None, ttl_seconds: 60 } };
    store.of("a").grant(7, 60);
    // Pretends that the one lease stands for so many, which would take too long to grant.
    let mut sums = vec![1];
    aspen_api::codec::put_varint(MAX_TEAM_LEASES / 2, &mut sums);
    sums.push(0);
    let team = xxhash_rust::xxh3::xxh3_64(b"a");
    for owner in [0, team] {
        store.tables.insert(TableId::Usage, &u64::to_be_bytes(owner), &sums).unwrap();
    }
    store.is_unchecked = true;
    assert!(!store.has_capacity(grant(), None) && store.of("b").has_capacity(grant(), None));
    let revoke = Command::LeaseRevoke { request: LeaseRevoke { lease_id: LeaseId(7) } };
    assert!(store.of("a").has_capacity(revoke, None) && store.has_capacity(grant(), None));
}

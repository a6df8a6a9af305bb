//! The store against a naive model: after every entry a whole copy of the world.

use std::collections::BTreeMap;

use aspen_api::kv::{
    BatchRead, Compact, Compare, CompareTarget, Consistency, CountKeys, HashKeys, Item, KeyValue,
    Lifetime, NumberRange, Order, RangeTarget, ReadChanges, Relation, ScanKeys, Transact,
    TransactResult, TransactionOperation, TransactionOutcome, WriteOperation,
};
use aspen_api::lease::{
    LeaseGrant, LeaseGrantResult, LeaseInfo, LeaseList, LeaseRevoke, LeaseRevokeResult,
};
use aspen_api::{ErrorCode, Key, KeyRange, LeaseId, Level, Prefix, Revision};
use aspen_kv::{Command, ReadError, Renewal, Reply, StepResult, TickResult, View};
use bytes::Bytes;
use proptest::prelude::*;

use crate::commands::any_command;
use crate::store::{Store, key};

type World = BTreeMap<Key, Item>;

/// (ttl, deadline) of each lease.
type Leases = BTreeMap<LeaseId, (u64, u64)>;

#[derive(Default)]
struct Model {
    worlds: BTreeMap<u64, World>,
    world: World,
    leases: Leases,
    now_ms: u64,
    /// The oldest readable revision of users' keys, and of systems' rows.
    oldest: [u64; 2],
    /// The same for their changes.
    first_change: [u64; 2],
    revision: u64,
    level: Level,
}

fn alive_at(world: &World, leases: &Leases, now_ms: u64) -> World {
    let mut world = world.clone();
    world.retain(|_, item| {
        let leased = item.lease_id.is_none_or(|id| leases.get(&id).is_some_and(|l| l.1 > now_ms));
        leased && item.expires_at_ms.is_none_or(|at| at.0 > now_ms)
    });
    world
}

fn refuse(code: ErrorCode) -> Reply {
    Reply::Refused { error: aspen_api::ApiError::new(code, "") }
}

impl Model {
    fn apply(&mut self, revision: u64, now_ms: u64, command: &Command) -> Reply {
        self.revision = revision;
        self.now_ms = self.now_ms.max(now_ms);
        self.world = alive_at(&self.world, &self.leases, self.now_ms);
        self.leases.retain(|_, lease| lease.1 > self.now_ms);
        let reply = self.execute(command);
        self.worlds.insert(revision, self.world.clone());
        reply
    }

    fn execute(&mut self, command: &Command) -> Reply {
        match command {
            Command::Transact { request } => self.transact(request),
            Command::Compact { request: Compact { revision } } => {
                if revision.0 > self.revision {
                    return refuse(ErrorCode::InvalidRequest);
                }
                self.compact(1, revision.0, revision.0);
                self.compact(0, revision.0, revision.0)
            }
            Command::Trim { through, .. } if through.0 >= self.revision => {
                refuse(ErrorCode::InvalidRequest)
            }
            Command::Trim { history, through } => {
                self.compact(*history as usize, through.0, through.0 + 1)
            }
            Command::LeaseGrant { request: LeaseGrant { lease_id, ttl_seconds } } => {
                let lease_id = lease_id.filter(|id| id.0 > 0);
                let id = lease_id.unwrap_or(LeaseId(self.revision | 1 << 52));
                if self.leases.contains_key(&id) {
                    return refuse(ErrorCode::Conflict);
                }
                self.leases.insert(id, (*ttl_seconds, self.now_ms + ttl_seconds * 1_000));
                let result = LeaseGrantResult { lease_id: id, ttl_seconds: *ttl_seconds };
                Reply::LeaseGrant { result }
            }
            Command::LeaseRevoke { request: LeaseRevoke { lease_id } } => {
                if self.leases.remove(lease_id).is_none() {
                    return refuse(ErrorCode::NotFound);
                }
                let before = self.world.len();
                self.world.retain(|_, item| item.lease_id != Some(*lease_id));
                let keys_deleted = (before - self.world.len()) as u64;
                Reply::LeaseRevoke { result: LeaseRevokeResult { keys_deleted } }
            }
            Command::KeepAlive { leases } => {
                let now_ms = self.now_ms;
                let mut renew = |id| {
                    let Some((ttl_seconds, deadline)) = self.leases.get_mut(id) else {
                        return Renewal::Gone {};
                    };
                    *deadline = now_ms + *ttl_seconds * 1_000;
                    Renewal::Renewed { ttl_seconds: *ttl_seconds }
                };
                Reply::KeepAlive { renewals: leases.iter().map(&mut renew).collect() }
            }
            Command::Step { level } => {
                self.level = self.level.max(*level);
                Reply::Step { result: StepResult { level: self.level } }
            }
            Command::Tick {} => Reply::Tick { result: TickResult { removed: 0, is_more: false } },
        }
    }

    fn compact(&mut self, history: usize, oldest: u64, first_change: u64) -> Reply {
        self.oldest[history] = self.oldest[history].max(oldest);
        self.first_change[history] = self.first_change[history].max(first_change);
        let oldest_revision = Revision(self.oldest[history]);
        Reply::Compact { result: aspen_api::kv::CompactResult { oldest_revision } }
    }

    fn refused(&self, lifetime: &Lifetime) -> Option<Reply> {
        match lifetime {
            Lifetime::Ttl { ttl_ms: 0 } => Some(refuse(ErrorCode::InvalidRequest)),
            Lifetime::Lease { lease_id } if !self.leases.contains_key(lease_id) => {
                Some(refuse(ErrorCode::NotFound))
            }
            _ => None,
        }
    }

    fn set(&mut self, key: &Key, value: &Bytes, lifetime: &Lifetime) {
        let old = self.world.get(key);
        let item = Item {
            value: value.clone(),
            version: old.map_or(1, |item| item.version + 1),
            create_revision: old.map_or(Revision(self.revision), |item| item.create_revision),
            mod_revision: Revision(self.revision),
            expires_at_ms: match lifetime {
                Lifetime::Ttl { ttl_ms } => Some(aspen_api::LogTime(self.now_ms + ttl_ms)),
                _ => None,
            },
            lease_id: match lifetime {
                Lifetime::Lease { lease_id } => Some(*lease_id),
                _ => None,
            },
        };
        self.world.insert(key.clone(), item);
    }

    fn within(&self, range: &KeyRange) -> Vec<KeyValue> {
        entries_of(&within(&self.world, range))
    }

    fn first_refusal<'a>(
        &self,
        operations: impl IntoIterator<Item = &'a WriteOperation>,
    ) -> Option<Reply> {
        operations.into_iter().find_map(|operation| match operation {
            WriteOperation::Set { lifetime, .. } => self.refused(lifetime),
            WriteOperation::Delete { .. } => None,
        })
    }

    fn transact(&mut self, transaction: &Transact) -> Reply {
        let failed = transaction.compares.iter().position(|compare| !self.holds(compare));
        let branch = match failed {
            None => &transaction.then,
            Some(_) => &transaction.otherwise,
        };
        let writes = branch.iter().filter_map(|step| match step {
            TransactionOperation::Write { operation, .. } => Some(operation),
            _ => None,
        });
        if let Some(reply) = self.first_refusal(writes) {
            return reply;
        }
        let before = self.world.clone();
        let mut outcomes = Vec::new();
        for step in branch {
            match self.step(step) {
                Some(outcome) => outcomes.push(outcome),
                None => {
                    self.world = before;
                    return refuse(ErrorCode::Conflict);
                }
            }
        }
        let failed_compare = failed.map(|at| at as u32);
        let revision = Revision(self.revision);
        Reply::Transact { result: TransactResult { failed_compare, outcomes, revision } }
    }

    /// `None` if there is no number to add to.
    fn step(&mut self, step: &TransactionOperation) -> Option<TransactionOutcome> {
        Some(match step {
            TransactionOperation::Read { key } => {
                TransactionOutcome::Read { item: self.world.get(key).cloned() }
            }
            TransactionOperation::Write { operation, should_return_previous } => {
                let before = self.world.get(operation.key()).cloned();
                let was_there = before.is_some();
                let previous = before.filter(|_| *should_return_previous);
                match operation {
                    WriteOperation::Set { key, value, lifetime } => {
                        self.set(key, value, lifetime);
                        TransactionOutcome::Set { previous }
                    }
                    WriteOperation::Delete { key } => {
                        self.world.remove(key);
                        TransactionOutcome::Deleted { was_deleted: was_there, previous }
                    }
                }
            }
            TransactionOperation::ReadRange { range, order, limit, is_keys_only } => {
                let mut entries = self.within(range);
                if *order == Order::Descending {
                    entries.reverse();
                }
                let is_truncated = entries.len() > *limit as usize;
                entries.truncate(*limit as usize);
                if *is_keys_only {
                    entries.iter_mut().for_each(|entry| entry.item.value = Bytes::new());
                }
                TransactionOutcome::Range { entries, is_truncated }
            }
            TransactionOperation::DeleteRange { range, should_return_previous } => {
                let mut previous = self.within(range);
                self.world.retain(|key, _| !range.contains(key.as_bytes()));
                let count = previous.len() as u64;
                previous.retain(|_| *should_return_previous);
                TransactionOutcome::RangeDeleted { count, previous }
            }
            TransactionOperation::Add { key, amount, is_subtraction, range } => {
                let (low, high) = match range {
                    NumberRange::Unsigned => (0, i128::from(u64::MAX)),
                    NumberRange::Signed => (i64::MIN.into(), i64::MAX.into()),
                };
                let number = self.number(key).filter(|n| (low..=high).contains(n))?;
                let by = i128::from(*amount) * if *is_subtraction { -1 } else { 1 };
                let number = (number + by).min(high).max(low);
                let old = self.world.get(key).cloned();
                self.set(key, &number.to_string().into(), &Lifetime::Forever {});
                if let (Some(item), Some(old)) = (self.world.get_mut(key), old) {
                    (item.expires_at_ms, item.lease_id) = (old.expires_at_ms, old.lease_id);
                }
                TransactionOutcome::Added {
                    magnitude: number.unsigned_abs() as u64,
                    is_negative: number < 0,
                }
            }
        })
    }

    fn number(&self, key: &Key) -> Option<i128> {
        match self.world.get(key) {
            None => Some(0),
            Some(item) => std::str::from_utf8(&item.value).ok()?.parse().ok(),
        }
    }

    fn holds(&self, compare: &Compare) -> bool {
        let item = self.world.get(&compare.key);
        let related = |left: u64, right: u64| match compare.relation {
            Relation::Equal => left == right,
            Relation::NotEqual => left != right,
            Relation::Greater => left > right,
            Relation::Less => left < right,
        };
        match &compare.target {
            CompareTarget::Value { value } => item.is_some_and(|item| match compare.relation {
                Relation::Equal => item.value == value,
                Relation::NotEqual => item.value != value,
                Relation::Greater => item.value > value,
                Relation::Less => item.value < value,
            }),
            CompareTarget::Version { version } => related(item.map_or(0, |i| i.version), *version),
            CompareTarget::CreateRevision { revision } => {
                related(item.map_or(0, |i| i.create_revision.0), revision.0)
            }
            CompareTarget::ModRevision { revision } => {
                related(item.map_or(0, |i| i.mod_revision.0), revision.0)
            }
            CompareTarget::Exists { exists } => related(item.is_some().into(), (*exists).into()),
            CompareTarget::Number { magnitude, is_negative } => {
                let right = i128::from(*magnitude) * if *is_negative { -1 } else { 1 };
                self.number(&compare.key).is_some_and(|left| match compare.relation {
                    Relation::Equal => left == right,
                    Relation::NotEqual => left != right,
                    Relation::Greater => left > right,
                    Relation::Less => left < right,
                })
            }
            CompareTarget::Lease { lease_id } => {
                related(item.and_then(|i| i.lease_id).map_or(0, |id| id.0), lease_id.0)
            }
            CompareTarget::Range { range, target } => {
                let is_inside = |key: &&Key| range.contains(key.as_bytes()) && **key >= compare.key;
                let mut keys = self.world.keys().filter(is_inside);
                let target = match target.clone() {
                    RangeTarget::Count { count } => return related(keys.count() as u64, count),
                    RangeTarget::Value { value } => CompareTarget::Value { value },
                    RangeTarget::Version { version } => CompareTarget::Version { version },
                    RangeTarget::CreateRevision { revision } => {
                        CompareTarget::CreateRevision { revision }
                    }
                    RangeTarget::ModRevision { revision } => {
                        CompareTarget::ModRevision { revision }
                    }
                    RangeTarget::Lease { lease_id } => CompareTarget::Lease { lease_id },
                };
                keys.all(|key| {
                    self.holds(&Compare {
                        key: key.clone(),
                        relation: compare.relation,
                        target: target.clone(),
                    })
                })
            }
        }
    }
}

// ---- the comparison ---------------------------------------------------------------------------

fn entries_of(world: &World) -> Vec<KeyValue> {
    world.iter().map(|(key, item)| KeyValue { key: key.clone(), item: item.clone() }).collect()
}

fn prefix(text: &str) -> KeyRange {
    text.parse::<Prefix>().unwrap().into()
}

/// Prefixes with only users' keys, with only systems' rows, and with both.
const PREFIXES: [&str; 9] = ["", "a", "a\0", "ab", "c", "z", "_sys:", "d", "dns:"];

/// The bound that applies to one of [`PREFIXES`], from the bounds of both histories.
fn bound([users, systems]: [u64; 2], prefix: &str) -> u64 {
    match prefix {
        // `automerge:` is reserved.
        "" | "a" | "d" => users.max(systems),
        "_sys:" | "dns:" => systems,
        _ => users,
    }
}

fn pick_prefix(probe: u64) -> &'static str {
    PREFIXES[(probe / 1_000 % PREFIXES.len() as u64) as usize]
}

fn within(world: &World, range: &KeyRange) -> World {
    world
        .iter()
        .filter(|(key, _)| range.contains(key.as_bytes()))
        .map(|(k, i)| (k.clone(), i.clone()))
        .collect()
}

/// A scan that reads page by page while entries are applied.
struct OpenScan {
    request: ScanKeys,
    prefix: &'static str,
    revision: u64,
    seen: Vec<KeyValue>,
}

struct Run {
    store: Store,
    model: Model,
    open_scan: Option<OpenScan>,
    /// The hash of each revision when it was the newest.
    hashes: BTreeMap<u64, u64>,
}

impl Run {
    fn step(&mut self, command: &Command, probe: u64) -> Result<(), TestCaseError> {
        let is_backlogged = self.store.header().next_deadline_ms <= self.store.now_ms;
        let found = self.store.apply(command.clone());
        let revision = self.store.revision;
        let is_draining_id = is_backlogged
            && matches!(command, Command::LeaseGrant { .. })
            && matches!(&found, Reply::Refused { error } if error.code == ErrorCode::Conflict);
        if is_draining_id {
            // The id of a lease whose keys are still being removed is not free yet.
            self.model.apply(revision, self.store.now_ms, &Command::Tick {});
        } else {
            let expected = self.model.apply(revision, self.store.now_ms, command);
            match (&found, &expected) {
                (Reply::Refused { error }, Reply::Refused { error: wanted }) => {
                    prop_assert_eq!(error.code, wanted.code);
                }
                (Reply::Tick { .. }, Reply::Tick { .. }) => {}
                _ => prop_assert_eq!(&found, &expected),
            }
        }
        self.check_newest(probe % 200)?;
        self.check_history(probe)?;
        self.check_hashes(probe)?;
        self.check_changes(probe)?;
        self.check_leases(probe % 200)?;
        self.continue_scan(probe)
    }

    fn check_newest(&self, ahead_ms: u64) -> Result<(), TestCaseError> {
        let now_ms = self.store.now_ms + ahead_ms;
        let view = View::open(&self.store.tables, now_ms).unwrap();
        let world = alive_at(&self.model.world, &self.model.leases, now_ms);
        let page = view.scan(&ScanKeys::newest(KeyRange::ALL)).unwrap();
        prop_assert_eq!(page.entries, entries_of(&world));
        prop_assert_eq!(page.revision.0, self.store.revision);
        prop_assert_eq!(page.continuation_token, None);
        Ok(())
    }

    fn check_history(&self, probe: u64) -> Result<(), TestCaseError> {
        let revision = probe % (self.store.revision + 2);
        let name = pick_prefix(probe);
        let users = ["a", "a\0", "a\0b", "ab", "b", "β", "crowd07"].map(key).to_vec();
        let systems = ["_sys:a", "dns:a"].map(key).to_vec();
        let read = BatchRead {
            keys: match name {
                "" | "a" | "d" => [users, systems].concat(),
                "_sys:" | "dns:" => systems,
                _ => users,
            },
            consistency: Consistency::Stale,
            revision: Some(Revision(revision)),
        };
        let view = self.store.view();
        let result = view.batch_read(&read);
        let range = prefix(name);
        let order = Order::ALL[(probe / 5 % 2) as usize];
        let scan = ScanKeys { order, revision: read.revision, ..ScanKeys::newest(range.clone()) };
        if revision > self.store.revision {
            let is_refused = matches!(result, Err(ReadError::NotReached { .. }));
            prop_assert!(is_refused);
            return Ok(());
        }
        if revision < bound(self.model.oldest, name) {
            let is_refused = matches!(result, Err(ReadError::Compacted { .. }));
            prop_assert!(is_refused);
            prop_assert!(view.scan(&scan).is_err());
            return Ok(());
        }
        let empty = World::new();
        let world = self.model.worlds.get(&revision).unwrap_or(&empty);
        let expected: Vec<_> = read.keys.iter().map(|key| world.get(key).cloned()).collect();
        prop_assert_eq!(result.unwrap().items, expected, "revision {}", revision);
        let world = within(world, &range);
        let ScanKeys { consistency, revision, .. } = scan;
        let mut page = view.scan(&scan).unwrap();
        if order == Order::Descending {
            page.entries.reverse();
        }
        prop_assert_eq!(page.entries, entries_of(&world), "revision {:?}", revision);
        let count = CountKeys { range, continuation_token: None, consistency, revision };
        prop_assert_eq!(view.count(&count).unwrap().count, world.len() as u64);
        Ok(())
    }

    /// A revision keeps its hash, however the store changes and wherever pages end.
    fn check_hashes(&mut self, probe: u64) -> Result<(), TestCaseError> {
        let view = self.store.view();
        let hash = |range: KeyRange, revision| {
            let request = HashKeys { range, after: None, revision: Some(Revision(revision)) };
            view.hash(&request).unwrap().hash
        };
        let newest = self.store.revision;
        self.hashes.insert(newest, hash(KeyRange::ALL, newest));
        let old = probe % (newest + 1);
        if old >= bound(self.model.oldest, "")
            && let Some(known) = self.hashes.get(&old)
        {
            let middle = Bytes::from(["a", "a\0", "b", "crowd07"][(probe % 4) as usize]);
            let parts = [
                KeyRange::new("", Some(middle.clone())).unwrap(),
                KeyRange::new(middle, None).unwrap(),
            ];
            let parts = parts.map(|part| hash(part, old));
            prop_assert_eq!(parts[0].wrapping_add(parts[1]), *known, "revision {}", old);
        }
        Ok(())
    }

    /// What a watcher that knew the world of an older revision makes of the changes since.
    fn check_changes(&self, probe: u64) -> Result<(), TestCaseError> {
        let known = probe % (self.store.revision + 1);
        let name = pick_prefix(probe);
        let is_user_keys_only = (probe / 100).is_multiple_of(3);
        let limit = Some(1 + (probe % 4) as u32);
        let since = ReadChanges::since(prefix(name), Revision(known + 1));
        let mut request = ReadChanges { limit, is_user_keys_only, ..since };
        let first = bound(self.model.first_change, if is_user_keys_only { "z" } else { name });
        if known + 1 < first {
            let result = self.store.view().changes(&request);
            let is_refused =
                matches!(result, Err(ReadError::Compacted { oldest }) if oldest.0 == first);
            prop_assert!(is_refused);
            return Ok(());
        }
        let watched = |world: &World| {
            let mut world = within(world, &prefix(name));
            world.retain(|key, _| {
                !(is_user_keys_only && aspen_api::is_reserved_key(key.as_bytes()))
            });
            world
        };
        let mut world = self.model.worlds.get(&known).map(watched).unwrap_or_default();
        while request.from.0 <= self.store.revision {
            let page = self.store.view().changes(&request).unwrap();
            for change in page.changes {
                prop_assert!(change.revision >= request.from && change.revision <= page.up_to);
                match change.item {
                    Some(item) => drop(world.insert(change.key, item)),
                    None => drop(world.remove(&change.key)),
                }
            }
            request.from = Revision(page.up_to.0 + 1);
        }
        // What has ended and is not removed yet has no change so far.
        let world = alive_at(&world, &self.model.leases, self.model.now_ms);
        prop_assert_eq!(world, watched(&self.model.world));
        Ok(())
    }

    fn check_leases(&self, ahead_ms: u64) -> Result<(), TestCaseError> {
        let now_ms = self.store.now_ms + ahead_ms;
        let view = View::open(&self.store.tables, now_ms).unwrap();
        let found = view.lease_list(&LeaseList { after: None, limit: None }).unwrap();
        let world = &self.model.world;
        let expected: Vec<_> = self
            .model
            .leases
            .iter()
            .filter(|(_, lease)| lease.1 > now_ms)
            .map(|(id, (ttl, deadline))| LeaseInfo {
                lease_id: *id,
                granted_ttl_seconds: *ttl,
                remaining_ms: deadline - now_ms,
                key_count: world.values().filter(|item| item.lease_id == Some(*id)).count() as u64,
            })
            .collect();
        prop_assert_eq!(found.leases, expected);
        Ok(())
    }

    fn continue_scan(&mut self, probe: u64) -> Result<(), TestCaseError> {
        let mut scan = self.open_scan.take().unwrap_or_else(|| OpenScan {
            request: ScanKeys {
                limit: Some(1 + (probe % 3) as u32),
                ..ScanKeys::newest(prefix(pick_prefix(probe)))
            },
            prefix: pick_prefix(probe),
            revision: self.store.revision,
            seen: Vec::new(),
        });
        if scan.revision < bound(self.model.oldest, scan.prefix) {
            let result = self.store.view().scan(&scan.request);
            let is_refused = matches!(result, Err(ReadError::Compacted { .. }));
            prop_assert!(is_refused);
            return Ok(());
        }
        let page = self.store.view().scan(&scan.request).unwrap();
        prop_assert_eq!(page.revision.0, scan.revision);
        scan.seen.extend(page.entries);
        scan.request.continuation_token = page.continuation_token;
        if scan.request.continuation_token.is_some() {
            self.open_scan = Some(scan);
            return Ok(());
        }
        let world = &self.model.worlds[&scan.revision];
        prop_assert_eq!(scan.seen, entries_of(&within(world, &scan.request.range)));
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn the_store_behaves_as_a_map_of_histories(
        steps in proptest::collection::vec((any_command(), 0u64..150, any::<u64>()), 1..50)
    ) {
        let mut run = Run {
            store: Store::default(),
            model: Model::default(),
            open_scan: None,
            hashes: BTreeMap::new(),
        };
        for (command, passed_ms, probe) in steps {
            run.store.now_ms += passed_ms;
            run.step(&command, probe >> 1)?;
        }
    }
}

//! A store driven entry by entry.

use aspen_api::kv::{
    Change, Item, Lifetime, ReadChanges, ReadKey, ScanKeys, ScanResult, Transact,
    TransactionOutcome, WriteOperation,
};
use aspen_api::lease::LeaseGrant;
use aspen_api::{ErrorCode, Key, KeyRange, KeySet, LeaseId, Level, Prefix, RequestId, Revision};
use aspen_kv::{
    Applier, Command, Header, HistoryPolicy, Holds, MemoryTables, Proposal, Reply, View,
    check_invariants, load_header, maintenance,
};
use bytes::Bytes;

pub(crate) fn key(text: &str) -> Key {
    text.parse().unwrap()
}

/// A transaction that makes changes without a condition.
pub(crate) fn write(operations: Vec<WriteOperation>) -> Command {
    Command::Transact { request: Transact::always(operations) }
}

pub(crate) fn put(k: &str, value: impl Into<Bytes>, lifetime: Lifetime) -> Command {
    write(vec![WriteOperation::Set { key: key(k), value: value.into(), lifetime }])
}

/// The outcomes and the revision of a transaction.
pub(crate) fn outcomes(reply: Reply) -> (Vec<TransactionOutcome>, u64) {
    match reply {
        Reply::Transact { result } => (result.outcomes, result.revision.0),
        other => panic!("{other:?}"),
    }
}

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) tables: MemoryTables,
    pub(crate) revision: u64,
    pub(crate) now_ms: u64,
    /// The team of the next entries.
    pub(crate) quota: Option<aspen_kv::TeamQuota>,
    /// Whether a test has changed rows by hand, so that the invariants do not hold.
    pub(crate) is_unchecked: bool,
}

impl Store {
    pub(crate) fn apply(&mut self, command: Command) -> Reply {
        self.apply_named(command, None)
    }

    /// Applies a command of a caller who may touch some keys of leases.
    pub(crate) fn apply_within(&mut self, command: Command, reach: Option<KeySet>) -> Reply {
        self.apply_proposal(command, None, reach)
    }

    pub(crate) fn apply_named(&mut self, command: Command, request_id: Option<RequestId>) -> Reply {
        self.apply_proposal(command, request_id, None)
    }

    fn apply_proposal(
        &mut self,
        command: Command,
        request_id: Option<RequestId>,
        reach: Option<KeySet>,
    ) -> Reply {
        self.revision += 1;
        let proposal = Proposal {
            wall: None,
            log_time_ms: self.now_ms,
            request_id,
            reach,
            quota: self.quota.clone(),
            command,
        };
        // As a replica would see it.
        let proposal = Proposal::decode(proposal.encode(), Level::TOP).unwrap();
        let mut applier = Applier::open(&mut self.tables).unwrap();
        let reply = applier.apply(Revision(self.revision), &proposal).unwrap();
        applier.finish().unwrap();
        // A walk over everything, so only now and then once there is more.
        let header = load_header(&self.tables).unwrap();
        let is_due =
            header.key_count + header.history_count() < 100 || self.revision.is_multiple_of(64);
        if is_due && !self.is_unchecked {
            check_invariants(&self.tables).unwrap();
        }
        reply
    }

    pub(crate) fn set(&mut self, k: &str, value: &str) -> u64 {
        self.set_living(k, value, Lifetime::Forever {})
    }

    pub(crate) fn set_living(&mut self, k: &str, value: &str, lifetime: Lifetime) -> u64 {
        let value = Bytes::copy_from_slice(value.as_bytes());
        outcomes(self.apply(put(k, value, lifetime))).1
    }

    pub(crate) fn set_ttl(&mut self, k: &str, value: &str, ttl_ms: u64) -> u64 {
        self.set_living(k, value, Lifetime::Ttl { ttl_ms })
    }

    pub(crate) fn set_leased(&mut self, k: &str, value: &str, lease: u64) -> u64 {
        self.set_living(k, value, Lifetime::Lease { lease_id: LeaseId(lease) })
    }

    pub(crate) fn delete(&mut self, k: &str) -> bool {
        let delete = write(vec![WriteOperation::Delete { key: key(k) }]);
        match outcomes(self.apply(delete)).0[..] {
            [TransactionOutcome::Deleted { was_deleted, .. }] => was_deleted,
            ref other => panic!("{other:?}"),
        }
    }

    pub(crate) fn grant(&mut self, id: u64, ttl_seconds: u64) -> Reply {
        let lease_id = Some(LeaseId(id));
        self.apply(Command::LeaseGrant { request: LeaseGrant { lease_id, ttl_seconds } })
    }

    pub(crate) fn view(&self) -> View<'_, MemoryTables> {
        View::open(&self.tables, 0).unwrap()
    }

    pub(crate) fn header(&self) -> Header {
        load_header(&self.tables).unwrap()
    }

    pub(crate) fn item(&self, k: &str) -> Option<Item> {
        self.view().read(&ReadKey::newest(key(k))).unwrap().item
    }

    pub(crate) fn value(&self, k: &str) -> Option<String> {
        self.item(k).map(|item| String::from_utf8(item.value.to_vec()).unwrap())
    }

    pub(crate) fn value_at(&self, k: &str, revision: u64) -> Option<String> {
        let read = ReadKey { revision: Some(Revision(revision)), ..ReadKey::newest(key(k)) };
        let item = self.view().read(&read).unwrap().item;
        item.map(|item| String::from_utf8(item.value.to_vec()).unwrap())
    }

    pub(crate) fn scan(&self, prefix: &str, limit: u32, after: Option<Bytes>) -> ScanResult {
        let prefix: Prefix = prefix.parse().unwrap();
        let scan =
            ScanKeys { limit: Some(limit), continuation_token: after, ..ScanKeys::newest(prefix) };
        self.view().scan(&scan).unwrap()
    }

    /// What happened from a revision on, as text: revision, key, kind and value.
    pub(crate) fn changes(&self, from: u64) -> Vec<String> {
        let request = ReadChanges::since(KeyRange::ALL, Revision(from));
        let found = self.view().changes(&request).unwrap();
        let show = |change: &Change| {
            let value =
                change.item.as_ref().map_or("", |item| str::from_utf8(&item.value).unwrap());
            format!("{} {} {} {value}", change.revision, change.key, change.kind.name())
        };
        found.changes.iter().map(|change| show(change).trim_end().to_owned()).collect()
    }

    /// What a leader of an ordinary node would propose.
    pub(crate) fn maintenance(&self) -> Option<Command> {
        maintenance(&self.view(), self.now_ms, &HistoryPolicy::default(), &Holds::default())
            .unwrap()
    }

    pub(crate) fn tick(&mut self) -> bool {
        match self.apply(Command::Tick {}) {
            Reply::Tick { result } => result.is_more,
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) fn refusal(reply: Reply) -> ErrorCode {
    match reply {
        Reply::Refused { error } => error.code,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn keys_of(page: &ScanResult) -> Vec<&str> {
    page.entries.iter().map(|entry| entry.key.as_text().unwrap()).collect()
}

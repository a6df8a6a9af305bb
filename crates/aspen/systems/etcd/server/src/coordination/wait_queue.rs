//! The queue of clients that wait for a lock or an election of the etcd API, in order of arrival.

use std::time::Duration;

use aspen_api::kv::{
    ChangeKind, ChangesResult, Compare, CompareTarget, ReadChanges, Relation, Transact,
    TransactionOperation, TransactionOutcome, WriteOperation,
};
use aspen_api::lease::{LeaseGrant, LeaseRevoke};
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_api::{ErrorCode, Key, KeyRange, Prefix, Revision};
use bytes::Bytes;

use crate::kv::{put_step, range, refusal};
use crate::lease::lease_id;
use crate::proto::{KeyValue, PutRequest, RangeRequest, SortOrder, SortTarget};
use crate::session::{Session, revision, signed};
use crate::status::{Code, Status};

/// Time to live, in seconds, of the lease that the server creates if a lock request names no lease.
const DEFAULT_TTL: u64 = 60;
/// Time between two retries while the node cannot read.
const PAUSE: Duration = Duration::from_millis(100);

/// A position in the queue of a name.
pub(super) struct QueueSlot {
    session: Session,
    pub(super) key: Bytes,
    pub(super) lease: i64,
    /// The revision that created the key.
    pub(super) created: Revision,
    /// What the key holds.
    pub(super) value: Bytes,
    /// Whether to delete the key on drop.
    is_new: bool,
    /// Whether to revoke the lease on drop.
    owns_lease: bool,
}

/// The keys of a name, as a request.
fn queue(name: &Bytes) -> Result<RangeRequest, Status> {
    let prefix = [name, &b"/"[..]].concat();
    let range = KeyRange::from(Prefix::new(prefix.clone())?);
    let range_end = range.end().map_or(Bytes::from_static(&[0]), Bytes::copy_from_slice);
    Ok(RangeRequest { key: prefix.into(), range_end, ..RangeRequest::default() })
}

/// A condition: the key was created at this revision. Revision 0 means that the key is absent.
pub(super) fn created_at(key: &Bytes, revision: Revision) -> Result<Compare, Status> {
    let target = CompareTarget::CreateRevision { revision };
    Ok(Compare { key: Key::new(key.clone())?, relation: Relation::Equal, target })
}

/// The oldest key of a name, and the revision at which it was.
pub(super) async fn oldest(
    session: &Session,
    name: &Bytes,
) -> Result<(Option<KeyValue>, Revision), Status> {
    let first = RangeRequest {
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..queue(name)?
    };
    let found = range(session.clone(), first).await?;
    let at = found.header.map_or(Revision(0), |header| revision(header.revision));
    Ok((found.kvs.into_iter().next(), at))
}

/// Waits for a change of the keys after a revision.
pub(super) async fn changed(
    session: &Session,
    keys: impl Into<KeyRange>,
    after: Revision,
) -> Result<ChangesResult, Status> {
    let since = ReadChanges::since(keys, Revision(after.0 + 1));
    let mut read = ReadChanges { wait_ms: MAX_WATCH_WAIT.as_millis() as u64, ..since };
    loop {
        match session.try_ask(&read).await {
            Ok(page) if page.changes.is_empty() => {
                read.from = read.from.max(Revision(page.up_to.0 + 1));
            }
            Ok(page) => return Ok(page),
            Err(error) if error.code == ErrorCode::ServiceUnavailable => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(session.refusal(error)),
        }
    }
}

/// All keys of a name.
pub(super) fn keys_of(name: &Bytes) -> Result<KeyRange, Status> {
    Ok(Prefix::new([name, &b"/"[..]].concat())?.into())
}

async fn deleted(session: &Session, key: &Key, mut after: Revision) -> Result<(), Status> {
    loop {
        let page = changed(session, key, after).await?;
        if page.changes.iter().any(|change| change.kind != ChangeKind::Set) {
            return Ok(());
        }
        after = page.up_to;
    }
}

impl QueueSlot {
    /// Joins the queue of a name. A lease that is in the queue keeps its position.
    pub(super) async fn join(
        session: &Session,
        name: &Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Self, Status> {
        // If the caller gives up meanwhile, the task drops the position, which deletes the key.
        let enter = net_task::spawn(Self::enter(session.clone(), name.clone(), lease, value));
        enter.await.map_err(|_| Status::STOPPED)?
    }

    async fn enter(
        session: Session,
        name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Self, Status> {
        let owns_lease = lease == 0;
        let mut lease = lease;
        if owns_lease {
            let grant = LeaseGrant { lease_id: None, ttl_seconds: DEFAULT_TTL };
            lease = signed(session.ask(&grant).await?.lease_id.0);
        }
        let key = Bytes::from([&name, format!("/{lease:x}").as_bytes()].concat());
        let created = Revision(0);
        let mut slot = Self { session, key, lease, created, value, is_new: false, owns_lease };
        let key = slot.key.clone();
        let value = slot.value.clone();
        let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
        let transaction = Transact {
            compares: vec![created_at(&key, created)?],
            then: vec![put_step(&put, None)?],
            otherwise: vec![TransactionOperation::Read { key: Key::new(key)? }],
        };
        let done = slot.session.try_ask(&transaction).await;
        let done = done.map_err(|error| refusal(&slot.session, error))?;
        slot.created = done.revision;
        match done.outcomes.into_iter().next() {
            Some(TransactionOutcome::Read { item: Some(item) }) => {
                (slot.created, slot.value) = (item.create_revision, item.value);
            }
            _ => slot.is_new = true,
        }
        Ok(slot)
    }

    /// Waits until this key is the oldest one of the name.
    pub(super) async fn wait_until_first(&self, name: &Bytes) -> Result<(), Status> {
        let own = Key::new(self.key.clone())?;
        loop {
            let newest = RangeRequest {
                limit: 2,
                sort_order: SortOrder::Descend as i32,
                sort_target: SortTarget::Create as i32,
                max_create_revision: signed(self.created.0),
                keys_only: true,
                ..queue(name)?
            };
            let found = range(self.session.clone(), newest).await?;
            let at = found.header.map_or(Revision(0), |header| revision(header.revision));
            if found.kvs.first().is_none_or(|newest| newest.key != self.key) {
                return Err(Status::new(Code::Unknown, "mutex: session is expired"));
            }
            let Some(before) = found.kvs.into_iter().nth(1) else { return Ok(()) };
            let before = Key::new(before.key)?;
            // A long wait must not hold the memory for responses.
            drop(self.session.take_permits());
            tokio::select! {
                gone = deleted(&self.session, &before, at) => gone?,
                gone = deleted(&self.session, &own, at) => gone?,
                status = self.session.node.stopping() => return Err(status),
            }
        }
    }

    /// Keeps the key after drop.
    pub(super) fn keep(mut self) -> (Bytes, i64) {
        (self.is_new, self.owns_lease) = (false, false);
        (core::mem::take(&mut self.key), self.lease)
    }
}

impl Drop for QueueSlot {
    fn drop(&mut self) {
        if !self.is_new && !self.owns_lease {
            return;
        }
        let session = self.session.clone();
        let key = self.key.clone();
        let created = self.created;
        let lease = lease_id(self.lease).ok().filter(|_| self.owns_lease);
        net_task::spawn(async move {
            // If this fails, the lease ends the key.
            if let Some(lease_id) = lease {
                return drop(session.try_ask(&LeaseRevoke { lease_id }).await);
            }
            let Ok(key_of_store) = Key::new(key.clone()) else { return };
            let Ok(is_same) = created_at(&key, created) else { return };
            let then = vec![WriteOperation::Delete { key: key_of_store }.into()];
            let leave = Transact { compares: vec![is_same], then, otherwise: Vec::new() };
            drop(session.try_ask(&leave).await);
        });
    }
}

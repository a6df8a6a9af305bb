//! The sessions of mounts, and their locks.
//!
//! A silent mount keeps its locks until another mount wants one, as with a courteous server of NFS (RFC 7530,
//! 9.6.3.1). So an outage of the cluster costs no lock.
//!
//! Invariant: a session that has ended never returns, so a write that names it as its fence fails.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Role, Scope};
use aspen_table::Txn;
use aspen_volumes::limits::LOCK_LEASE;
use aspen_volumes::{EndMount, Fault, Locked, RenewMount, SetFileLocks, is_in_snapshots, random};

use crate::limits::{MAX_LOCKING_MOUNTS, MAX_VOLUME_MOUNTS};
use crate::rows::{Holder, Holders, LOCKS, Rows, SESSIONS, Session};
use crate::snapshots::view::SnapshotReader;
use crate::{Volumes, outside_quota};

impl Volumes {
    /// Whether a mount has not renewed its session although it could.
    pub(crate) fn is_silent(&self, session: &Session) -> bool {
        let Some(since) = self.serving_since() else { return false };
        u128::from(self.site.member.log_time().ms_since(session.renewed.max(since)))
            > LOCK_LEASE.as_millis()
    }

    async fn renew(&self, txn: Txn, most: usize, request: &RenewMount) -> Result<u64, ApiError> {
        let rows = Rows::open(txn, &request.volume, None).await?;
        let id = match request.session {
            Some(id) if rows.txn.get(&SESSIONS, &rows.key(id)).await?.is_some() => id,
            _ if SESSIONS.scan().under(&rows.id).keys(&self.site.store, most).await?.len()
                < most =>
            {
                random()
            }
            _ => {
                let text = format!("the volume has {most} mounts already. Unmount it elsewhere");
                return Err(ApiError::new(ErrorCode::Conflict, text));
            }
        };
        let session = Session {
            machine: request.machine.clone(),
            renewed: self.site.member.log_time(),
            renewed_at_ms: self.site.member.wall().0,
            open: request.open.clone(),
        };
        rows.txn.allow_on_full_disk();
        rows.txn.set(&SESSIONS, &rows.key(id), &session);
        Ok(id)
    }

    async fn set_locks(&self, txn: Txn, request: &SetFileLocks) -> Result<Locked, ApiError> {
        let SetFileLocks { session, sequence, ref locks, .. } = *request;
        let rows = Rows::open(txn, &request.volume, Some(session)).await?;
        if is_in_snapshots(request.inode) {
            // Readers such as SQLite need their locks, and there is no writer to exclude.
            let reader = SnapshotReader { volumes: self, rows: &rows };
            let (inode, _) = reader.inode(request.inode, None).await?;
            return Ok(Locked { conflict: None, inode });
        }
        let key = rows.key(request.inode);
        let inode = rows.inode(request.inode).await?;
        let mut all = Vec::new();
        let mut silent = Vec::new();
        for holder in rows.txn.get(&LOCKS, &key).await?.unwrap_or_default().all {
            if holder.session == session {
                Fault::Superseded.unless(holder.sequence <= sequence)?;
            } else if let Some(other) = rows.txn.get(&SESSIONS, &rows.key(holder.session)).await? {
                match holder
                    .locks
                    .iter()
                    .find(|held| locks.iter().any(|it| it.conflicts_with(held)))
                {
                    None => all.push(holder),
                    Some(_) if self.is_silent(&other) => silent.push(holder.session),
                    conflict => return Ok(Locked { conflict: conflict.copied(), inode }),
                }
            }
        }
        if !request.is_test {
            // After a failure even an empty list stays, since its number stops the earlier request.
            if !locks.is_empty() || (request.follows_failure && all.len() < MAX_LOCKING_MOUNTS) {
                all.push(Holder { session, sequence, locks: locks.clone() });
            }
            Fault::TooManyLocks.unless(all.len() <= MAX_LOCKING_MOUNTS)?;
            silent.into_iter().for_each(|session| rows.txn.delete(&SESSIONS, &rows.key(session)));
            rows.txn.allow_on_full_disk();
            rows.txn.write(if all.is_empty() {
                LOCKS.delete(&key)
            } else {
                LOCKS.set(&key, &Holders { all })
            });
        }
        Ok(Locked { conflict: None, inode })
    }
}

pub(crate) async fn renew(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: RenewMount,
) -> Result<u64, ApiError> {
    let may_write = caller.may(Role::Write, Scope::Volumes, &request.volume.name);
    let most = if may_write { MAX_VOLUME_MOUNTS } else { MAX_VOLUME_MOUNTS / 2 };
    outside_quota(async move {
        volumes.transactor().run(|txn| volumes.renew(txn, most, &request)).await
    })
    .await
}

pub(crate) async fn end(
    volumes: Arc<Volumes>,
    _: Caller,
    request: EndMount,
) -> Result<Done, ApiError> {
    let EndMount { ref volume, session } = request;
    let end = |txn| async move {
        let rows = Rows::open(txn, volume, None).await?;
        rows.txn.delete(&SESSIONS, &rows.key(session));
        Ok(Done {})
    };
    volumes.transactor().run(end).await
}

pub(crate) async fn set_locks(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: SetFileLocks,
) -> Result<Locked, ApiError> {
    let _guard = volumes.inode_locks.lock((request.volume.name.clone(), request.inode)).await;
    // A delayed repetition must not bring back a lock. A repeated release is harmless, and needs no stored
    // reply.
    let id = caller.request_id.filter(|_| !request.locks.is_empty());
    volumes.transactor().once(id, |txn| volumes.set_locks(txn, &request)).await
}

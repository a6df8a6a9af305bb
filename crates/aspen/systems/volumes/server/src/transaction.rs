//! Carries out one change of a volume, and keeps the counts that all changes share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use aspen_api::ApiError;
use aspen_api::kv::Lifetime;
use aspen_api::service::Caller;
use aspen_blobs::Hold;
use aspen_volumes::limits::{MAX_XATTR_BYTES, MAX_XATTRS};
use aspen_volumes::{Change, ChangeVolume, Changed, Edit, Fault, Inode, Xattr, is_in_snapshots};
use bytes::Bytes;
use net_types::lock;

use crate::limits::{REPLY_LIFE, USAGE_SHARDS};
use crate::rows::{INODES, REPLIES, Reply, Rows, USAGE, XATTRS};
use crate::{Volumes, outside_quota};

/// One attempt of a change.
pub(crate) struct Transaction<'r> {
    pub(crate) volumes: &'r Volumes,
    pub(crate) caller: &'r Caller,
    pub(crate) request: &'r ChangeVolume,
    pub(crate) rows: Rows,
    /// The blobs that the leader has stored for the change.
    pub(crate) hold: &'r Mutex<Hold>,
}

pub(crate) async fn change(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: ChangeVolume,
) -> Result<Changed, ApiError> {
    match request.change {
        Change::Remove { .. } => outside_quota(Box::pin(carry_out(volumes, caller, request))).await,
        _ => Box::pin(carry_out(volumes, caller, request)).await,
    }
}

async fn carry_out(
    volumes: Arc<Volumes>,
    caller: Caller,
    request: ChangeVolume,
) -> Result<Changed, ApiError> {
    let volumes = &*volumes;
    let caller = &caller;
    let request = &request;
    let hold = &Mutex::default();
    Fault::ReadOnly.unless(!touches_snapshots(&request.change))?;
    if let Change::Update { edit: Some(Edit::Write { extents, .. }), .. } = &request.change {
        volumes.check_extents(extents).await?;
    }
    let contended = match &request.change {
        Change::Create { entry, .. } | Change::Remove { entry, .. } => [entry.folder; 2],
        Change::Link { link } => [link.entry.folder, link.inode],
        Change::Rename { from, to, .. } => [from.folder, to.folder],
        Change::Update { inode, .. } | Change::SetXattr { inode, .. } => [*inode; 2],
    };
    let mut guards = Vec::new();
    for inode in BTreeSet::from(contended) {
        guards.push(volumes.inode_locks.lock((request.volume.name.clone(), inode)).await);
    }
    let attempt = |txn| async move {
        let rows = Rows::open(txn, &request.volume, request.fence).await?;
        Transaction { volumes, caller, request, rows, hold }.apply_once().await
    };
    let id = caller.request_id.filter(|_| request.slot.is_none());
    let changed = volumes.transactor().once(id, attempt).await?;
    let hold = std::mem::take(&mut *lock(hold));
    hold.end().await;
    Ok(changed)
}

/// The answer to a change that leaves the contents as they are.
pub(crate) fn changed(inode: Inode, folders: Vec<Inode>) -> Changed {
    Changed { previous_version: inode.version, inode, replaced: None, folders }
}

fn touches_snapshots(change: &Change) -> bool {
    match change {
        Change::Create { entry, .. } | Change::Remove { entry, .. } => entry.is_in_snapshots(),
        Change::Link { link } => link.entry.is_in_snapshots() || is_in_snapshots(link.inode),
        Change::Rename { from, to, .. } => from.is_in_snapshots() || to.is_in_snapshots(),
        Change::Update { inode, .. } | Change::SetXattr { inode, .. } => is_in_snapshots(*inode),
    }
}

/// Whether a change can store more than a name.
fn needs_space(change: &Change) -> bool {
    match change {
        Change::Create { .. } | Change::Link { .. } => true,
        Change::Remove { .. } | Change::Rename { .. } => false,
        Change::Update { edit, .. } => matches!(edit, Some(Edit::Write { .. })),
        Change::SetXattr { value, .. } => value.is_some(),
    }
}

impl Transaction<'_> {
    /// Answers a repetition from its slot. Replies by request id last only ten minutes, and a mount waits
    /// longer.
    async fn apply_once(&self) -> Result<Changed, ApiError> {
        let ChangeVolume { slot, sequence, ref change, .. } = *self.request;
        let Some(slot) = slot else { return self.apply().await };
        let txn = &self.rows.txn;
        let key = self.rows.key(slot);
        if let Some(last) = txn.get(&REPLIES, &key).await?.filter(|it| it.sequence >= sequence) {
            return Fault::Superseded.unless(last.sequence == sequence).map(|()| last.changed);
        }
        let reply = Reply { sequence, changed: self.apply().await? };
        if !needs_space(change) {
            // The reply alone must not make a change fail.
            txn.allow_on_full_disk();
        }
        let lifetime = Lifetime::Ttl { ttl_ms: REPLY_LIFE.as_millis() as u64 };
        txn.set_with_lifetime(&REPLIES, &key, &reply, lifetime);
        Ok(reply.changed)
    }

    async fn apply(&self) -> Result<Changed, ApiError> {
        match &self.request.change {
            Change::Create { entry, new } => self.create(entry, new.clone()).await,
            Change::Link { link } => self.link(link).await,
            Change::Remove { entry, is_folder } => self.remove(entry, *is_folder).await,
            Change::Rename { from, to, mode } => self.rename(from, to, *mode).await,
            Change::Update { inode, attributes, edit } => {
                let mut inode = self.rows.inode(*inode).await?;
                let previous_version = inode.version;
                if let Some(edit) = edit {
                    Box::pin(self.edit(&mut inode, edit)).await?;
                }
                attributes.apply(&mut inode);
                Ok(Changed { previous_version, ..changed(self.save(inode).await?, Vec::new()) })
            }
            Change::SetXattr { inode, name, value, must_exist } => {
                self.set_xattr(*inode, name, value.clone(), *must_exist).await
            }
        }
    }

    pub(crate) async fn save(&self, inode: Inode) -> Result<Inode, ApiError> {
        let inode = Inode { changes: inode.changes + 1, changed: self.request.time, ..inode };
        self.rows.set(&INODES, &self.rows.key(inode.number), inode.clone()).await?;
        Ok(inode)
    }

    /// Adds to the usage of the volume.
    pub(crate) async fn count(&self, inode: u64, inodes: i64, bytes: i64) -> Result<(), ApiError> {
        let key = self.rows.key(inode % USAGE_SHARDS);
        let mut usage = self.rows.txn.get(&USAGE, &key).await?.unwrap_or_default();
        usage.inodes = usage.inodes.saturating_add_signed(inodes);
        usage.bytes = usage.bytes.saturating_add_signed(bytes);
        self.rows.txn.set(&USAGE, &key, &usage);
        Ok(())
    }

    async fn set_xattr(
        &self,
        inode: u64,
        name: &Bytes,
        value: Option<Bytes>,
        must_exist: Option<bool>,
    ) -> Result<Changed, ApiError> {
        Fault::Invalid.unless(!name.is_empty() && !name.contains(&0))?;
        let key = self.rows.key(inode);
        let inode = self.rows.inode(inode).await?;
        let mut xattrs = self.rows.get(&XATTRS, &key).await?.unwrap_or_default();
        let exists = xattrs.all.iter().any(|xattr| xattr.name == name);
        let fault = if exists { Fault::Exists } else { Fault::NoXattr };
        fault.unless(must_exist.is_none_or(|must| must == exists))?;
        xattrs.all.retain(|xattr| xattr.name != name);
        xattrs.all.extend(value.map(|value| Xattr { name: name.clone(), value }));
        let bytes: usize = xattrs.all.iter().map(|xattr| xattr.value.len()).sum();
        Fault::XattrsFull.unless(xattrs.all.len() <= MAX_XATTRS && bytes <= MAX_XATTR_BYTES)?;
        let has_xattrs = !xattrs.all.is_empty();
        if has_xattrs {
            self.rows.set(&XATTRS, &key, xattrs).await?;
        } else {
            self.rows.delete(&XATTRS, &key).await?;
        }
        Ok(changed(self.save(Inode { has_xattrs, ..inode }).await?, Vec::new()))
    }
}

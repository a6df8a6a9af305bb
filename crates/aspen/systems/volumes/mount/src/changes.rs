//! Sends changes, and repeats them until the cluster answers.
//!
//! The leader keeps the last reply of each slot, as in the sessions of NFS (RFC 8881, 2.10.6.1). So a
//! repetition gets the first reply, and a delayed copy fails once the slot has a later change.
//!
//! Invariants: a slot has one change at a time; its sequence numbers rise; no change is sent after its reply
//! may have expired.

use std::sync::{Arc, Mutex};

use aspen_api::ApiError;
use aspen_volumes::limits::MAX_REPEAT_TIME;
use aspen_volumes::{Change, ChangeVolume, Changed, Fault, Timestamp, random};
use fuser::Errno;
use net_types::lock;
use tokio::time::Instant;

use crate::{Mount, Result, errno};

/// The slots without a change. Their number is that of the most changes at once.
pub(crate) type FreeSlots = Arc<Mutex<Vec<u64>>>;

/// The identity of one change. The cluster applies all requests with one id at most once.
pub(crate) struct ChangeId {
    slot: u64,
    sequence: u64,
    asked: Instant,
    /// The monotonic clock stands still while a machine sleeps.
    asked_at_ms: u64,
    free: FreeSlots,
}

impl ChangeId {
    fn has_expired(&self) -> bool {
        let age_ms = Timestamp::now().unix_ms().saturating_sub(self.asked_at_ms);
        u128::from(age_ms).max(self.asked.elapsed().as_millis()) > MAX_REPEAT_TIME.as_millis()
    }
}

impl Drop for ChangeId {
    fn drop(&mut self) {
        lock(&self.free).push(self.slot);
    }
}

impl Mount {
    pub(crate) fn change_id(&self) -> ChangeId {
        let slot = lock(&self.free_slots).pop().unwrap_or_else(random);
        ChangeId {
            slot,
            sequence: self.volume.next_sequence(),
            asked: Instant::now(),
            asked_at_ms: Timestamp::now().unix_ms(),
            free: self.free_slots.clone(),
        }
    }

    pub(crate) async fn change(&self, change: Change) -> Result<Changed> {
        self.send_change(&self.change_id(), self.volume.request(change)).await
    }

    /// `EAGAIN` if the blobs of a write must be uploaded again.
    pub(crate) async fn send_change(
        &self,
        id: &ChangeId,
        request: ChangeVolume,
    ) -> Result<Changed> {
        // The fence comes first: a session that begins afterwards cannot let this change through.
        let fence = request.fence.or(self.session.fence());
        self.check_writable()?;
        if id.has_expired() {
            return Err(Errno::EIO);
        }
        let request = ChangeVolume { fence, sequence: id.sequence, slot: Some(id.slot), ..request };
        let may_repeat =
            |error: &ApiError| !id.has_expired() && Fault::of(error) != Some(Fault::MissingBlob);
        let changed = Box::pin(self.volume.send_while(request, may_repeat)).await;
        let changed = changed.map_err(|error| errno(&error))?;
        self.nodes.observe(&changed, id.asked);
        Ok(changed)
    }
}

//! Disk quotas for blobs: counts the bytes of each team on this node's [`DiskQuotas`].
//!
//! A piece counts for the team that first stores it here, until garbage collection deletes it. So unfinished
//! uploads and copies count too, and sizes that callers claim do not matter.
//!
//! A team may store for other teams, as workers do. Each of these teams gets a part of the storing team's
//! quota, by the same rule. So a team name that a client claims can only restrict that client.
//!
//! Invariant: a team stays within its quota, even with parallel uploads.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use net_disk::{DiskQuotas, Growth, OverQuota, Pending, TeamId};
use net_types::lock_for_disk;
use net_wire::DecodeError;
use net_wire::schema::{Input, Wire};

use crate::BlobHash;
use crate::limits::{MAX_BLOB_QUOTA_PARTS, MAX_PIECE_BYTES};
use crate::pieces::{Body, Pieces, Written};
use crate::pressure::on_disk;

/// Joins the name of a team and that of the team for which it stores.
const TEAM_SEPARATOR: &str = " for ";
/// Time after a refusal for which a quota counts as full. A quota that refuses a large upload may have space
/// for a piece, and the pieces of a failed upload must be an hour old before a collection removes them.
const REFUSAL_TIME: Duration = Duration::from_secs(2 * 3_600);

/// The name under which a team stores for another team.
pub(crate) fn on_behalf(own: &str, other: &str) -> String {
    format!("{own}{TEAM_SEPARATOR}{other}")
}

/// A team's quota, or a part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QuotaId {
    team: TeamId,
    part: Option<u32>,
}

impl Wire for QuotaId {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.team.0);
        self.part.put(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { team: TeamId(input.array()?), part: Wire::take(input)? })
    }
}

/// The team that a new piece counts for.
#[derive(Clone, Debug)]
pub(crate) struct Charge {
    pub(crate) team: String,
    growth: Growth,
}

impl Charge {
    /// For a piece that a team sends.
    pub(crate) fn upload(team: String) -> Self {
        Self { team, growth: Growth::New }
    }

    /// For a piece that another node has accepted already.
    pub(crate) fn copy(team: String) -> Self {
        Self { team, growth: Growth::Copy }
    }

    fn id(&self) -> QuotaId {
        let Some((own, _)) = self.team.split_once(TEAM_SEPARATOR) else {
            return QuotaId { team: TeamId::of(&self.team), part: None };
        };
        let [low, high, ..] = TeamId::of(&self.team).0;
        let part = u16::from_le_bytes([low, high]) % MAX_BLOB_QUOTA_PARTS;
        QuotaId { team: TeamId::of(own), part: Some(part.into()) }
    }
}

/// Why a piece is not stored for a team.
pub(crate) enum Refusal {
    /// The team would exceed its quota.
    Quota(OverQuota),
    /// The disk has failed.
    Disk(io::Error),
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

/// What the pieces in each quota take [`on_disk`].
type Sums = BTreeMap<QuotaId, u64>;

/// The pieces of each team on this node.
pub(crate) struct TeamQuotas {
    pub(crate) disk_quotas: DiskQuotas,
    /// With the pieces that are being written.
    sums: Mutex<Sums>,
}

impl Drop for TeamQuotas {
    fn drop(&mut self) {
        for (id, bytes) in lock_for_disk(&self.sums).iter() {
            self.disk_quotas.count(id.team, *bytes, 0);
        }
    }
}

impl TeamQuotas {
    /// Counts the stored pieces against a disk's quotas.
    pub(crate) fn new(sums: Sums, disk_quotas: DiskQuotas) -> Self {
        sums.iter().for_each(|(id, bytes)| disk_quotas.count(id.team, 0, *bytes));
        Self { disk_quotas, sums: Mutex::new(sums) }
    }

    /// Notes that some pieces of a team had `before` bytes, and have `now`.
    fn count(&self, sums: &mut Sums, id: QuotaId, before: u64, now: u64) {
        let old = sums.remove(&id).unwrap_or(0);
        let new = (old + now).saturating_sub(before);
        if new > 0 {
            sums.insert(id, new);
        }
        self.disk_quotas.count(id.team, old, new);
    }

    /// Fails unless more bytes fit into a team's quota, and into the part of it that `id` names.
    fn fits(
        &self,
        sums: &Sums,
        (id, growth): (QuotaId, Growth),
        more: u64,
        free_bytes: u64,
    ) -> Result<(), Refusal> {
        let within = |used, free| growth.check(used, free, more.max(1)).map_err(Refusal::Quota);
        let left = within(self.disk_quotas.used(id.team), free_bytes)?;
        match id.part {
            Some(_) => within(sums.get(&id).copied().unwrap_or(0), left).map(drop),
            None => Ok(()),
        }
    }

    /// Counts so many bytes more for a team, if they fit. `free` reads the bytes that are free for teams.
    fn reserve(
        &self,
        charge: &Charge,
        more: u64,
        free: impl FnOnce() -> io::Result<u64>,
    ) -> Result<Pending, Refusal> {
        let id = charge.id();
        let mut sums = lock_for_disk(&self.sums);
        let fits = self.fits(&sums, (id, charge.growth), more, free()?);
        fits.inspect_err(|_| self.disk_quotas.note_refusal())?;
        self.count(&mut sums, id, 0, more);
        self.disk_quotas
            .note_name(id.team, charge.team.split(TEAM_SEPARATOR).next().unwrap_or_default());
        Ok(self.disk_quotas.pending(more))
    }

    /// Fails if a team is above its quota.
    pub(crate) fn check(
        &self,
        charge: &Charge,
        free: impl FnOnce() -> io::Result<u64>,
    ) -> Result<(), Refusal> {
        self.reserve(charge, 0, free).map(drop)
    }

    /// Stores a piece within the quota of a team.
    pub(crate) fn put(
        &self,
        charge: &Charge,
        pieces: &Pieces,
        (hash, body): (&BlobHash, Body<'_>),
        free: impl FnOnce() -> io::Result<u64>,
    ) -> Result<Written, Refusal> {
        let id = charge.id();
        let bytes = body.bytes.len() as u64;
        let pending = self.reserve(charge, on_disk(bytes), free)?;
        let written = pieces.put(hash, body, Some(id));
        drop(pending);
        if !matches!(written, Ok(Written::New)) {
            self.release(id, bytes);
        }
        Ok(written?)
    }

    /// Notes that a piece has another size now. A repair is never refused.
    pub(crate) fn resize(&self, id: QuotaId, old_bytes: u64, new_bytes: u64) {
        self.count(&mut lock_for_disk(&self.sums), id, old_bytes, new_bytes);
    }

    /// Gives back the space of a piece with so many bytes.
    pub(crate) fn release(&self, id: QuotaId, piece_bytes: u64) {
        self.count(&mut lock_for_disk(&self.sums), id, on_disk(piece_bytes), 0);
    }

    /// Whether some team has no space for one more piece, or was refused lately.
    pub(crate) fn is_any_full(&self, free_bytes: u64) -> bool {
        let sums = lock_for_disk(&self.sums);
        let piece = on_disk(MAX_PIECE_BYTES as u64);
        let is_full =
            |id: &QuotaId| self.fits(&sums, (*id, Growth::New), piece, free_bytes).is_err();
        self.disk_quotas.has_refused_within(REFUSAL_TIME) || sums.keys().any(is_full)
    }
}

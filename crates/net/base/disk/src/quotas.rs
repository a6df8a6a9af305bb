//! How a database and the files of teams divide one disk.
//!
//! The *capacity* is what they can have together: the free bytes, and the bytes that they use. Other programs'
//! files are not part of it, so a large disk that is nearly full counts as a small one.
//!
//! Blobs, logs and caches of a team count for one quota, which follows a [`QuotaRule`].
//!
//! Invariants: however much teams store, [`DiskQuotas::limit`] stays the same, and that much stays free; teams
//! leave a reserve for files of no team.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use net_types::{NodeId, QuotaExceeded, QuotaRule, lock};

use crate::DiskUsage;
use crate::limits::{
    DATABASE_LOG_BYTES, DATABASE_LOG_PARTS, DATABASE_SPACE_PARTS, ROW_DISK_FACTOR, ROW_SPACE_BYTES,
    ROW_SPACE_PARTS, SMALL_TEAM_PARTS, TEAM_RESERVE_PARTS,
};

/// Tells the team of a node that stores something; `None` for administrators and members.
pub type Teams = Arc<dyn Fn(NodeId) -> Option<String> + Send + Sync>;

/// The hash of a team's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TeamId(pub [u8; 32]);

impl TeamId {
    /// The id of the team with this name.
    pub fn of(name: &str) -> Self {
        Self(*blake3::hash(name.as_bytes()).as_bytes())
    }
}

/// Why a team needs more space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// For data that it sends.
    New,
    /// For a copy of data that another node has accepted. Copies have a higher quota, so that a team with a
    /// full quota still gets lost copies replaced.
    Copy,
}

impl Growth {
    /// The rule for the team's quota.
    pub fn rule(self) -> QuotaRule {
        match self {
            Self::New => QuotaRule::FourFifths,
            Self::Copy => QuotaRule::NineTenths,
        }
    }

    /// The bytes that a team may still take, if these are at least `more`. It has `used_bytes`, and
    /// `free_bytes` are free for all teams.
    pub fn check(self, used_bytes: u64, free_bytes: u64, more: u64) -> Result<u64, OverQuota> {
        let limit_bytes = self.rule().limit(used_bytes, free_bytes);
        let available = limit_bytes.saturating_sub(used_bytes);
        if available >= more { Ok(available) } else { Err(OverQuota { used_bytes, limit_bytes }) }
    }
}

/// More bytes do not fit into a team's quota of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverQuota {
    /// Bytes that the team has.
    pub used_bytes: u64,
    /// Bytes that it may have.
    pub limit_bytes: u64,
}

impl OverQuota {
    /// The error for users. `advice` says what to delete.
    pub fn explain(self, team: &str, node: impl Display, advice: &str) -> QuotaExceeded {
        let who = format_args!("the team {team}");
        let resource = format!("disk space on node {node}");
        QuotaExceeded::bytes(who, &resource, self.used_bytes, self.limit_bytes, advice)
    }
}

/// The files of one team on a disk.
#[derive(Clone, Debug, Default)]
pub struct TeamFiles {
    /// The team's name. Blobs store only its hash, so it is absent until the team stores something again.
    pub name: Option<String>,
    /// Their bytes.
    pub bytes: u64,
}

#[derive(Debug, Default)]
struct Sums {
    teams: BTreeMap<TeamId, TeamFiles>,
    /// The bytes of all accounts, and of the rows of teams.
    accounts: u64,
    /// The bytes of these rows.
    rows: u64,
    /// The part of all sums that is still being written, and so still seems free.
    pending: u64,
}

impl Sums {
    fn change(&mut self, team: TeamId, before: u64, now: u64) {
        let files = self.teams.entry(team).or_default();
        files.bytes = (files.bytes + now).saturating_sub(before);
        if files.bytes == 0 {
            self.teams.remove(&team);
        }
    }

    fn note_name(&mut self, team: TeamId, name: &str) {
        if let Some(files) = self.teams.get_mut(&team) {
            files.name.get_or_insert_with(|| name.to_owned());
        }
    }
}

#[derive(Debug, Default)]
struct Shared {
    wanted_bytes: AtomicU64,
    blob_bytes: Arc<AtomicU64>,
    /// A folder of the disk, if accounts have limits.
    folder: Option<PathBuf>,
    sums: Mutex<Sums>,
    refused_at: Mutex<Option<Instant>>,
}

/// Bytes of rows that teams may have in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLimit {
    /// All teams together.
    pub all_bytes: u64,
    /// Each team, even if others have used that up. It shrinks with the free disk, so the disk never fills.
    pub least_bytes: u64,
}

impl RowLimit {
    /// No limit.
    pub const NONE: Self = Self { all_bytes: u64::MAX, least_bytes: u64::MAX };
}

/// The quotas on one disk. Clones are handles of the same quotas.
#[derive(Clone, Debug, Default)]
pub struct DiskQuotas(Arc<Shared>);

impl DiskQuotas {
    /// Quotas for the disk of a folder. The default value only counts bytes, and has no limits.
    pub fn with_quotas(folder: PathBuf) -> Self {
        Self(Arc::new(Shared { folder: Some(folder), ..Shared::default() }))
    }

    /// Whether accounts have limits.
    pub fn has_quotas(&self) -> bool {
        self.0.folder.is_some()
    }

    /// Sets the bytes that the database gets on a disk that is large enough.
    pub fn ask_for(&self, bytes: u64) {
        self.0.wanted_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The bytes that all blobs take of the disk, of teams and of no team. Their store keeps it up to date.
    pub fn blob_bytes(&self) -> &Arc<AtomicU64> {
        &self.0.blob_bytes
    }

    fn file_bytes(&self) -> u64 {
        self.0.blob_bytes.load(Ordering::Relaxed) + lock(&self.0.sums).accounts
    }

    /// The bytes that the database may store, of which it has stored some.
    pub fn limit(&self, disk: DiskUsage, stored_bytes: u64) -> u64 {
        let own = disk.available_bytes.saturating_add(stored_bytes);
        let capacity = own.saturating_add(self.file_bytes());
        let part = capacity.min(disk.total_bytes) / DATABASE_SPACE_PARTS;
        // Other files may have taken what teams have left.
        part.min(own / 3 * 2).min(self.0.wanted_bytes.load(Ordering::Relaxed))
    }

    /// The disk as files see it. They leave one and a half times the limit, since a database has its own rows
    /// beside the data, space for its log, and some space for the rows of teams.
    pub fn for_files(&self, disk: DiskUsage) -> DiskUsage {
        let log = DATABASE_LOG_BYTES.min(disk.total_bytes / DATABASE_LOG_PARTS);
        let left = self.limit(disk, 0) / 2 * 3 + log + self.row_reserve(disk);
        DiskUsage { available_bytes: disk.available_bytes.saturating_sub(left), ..disk }
    }

    fn row_reserve(&self, disk: DiskUsage) -> u64 {
        let capacity = disk.available_bytes.saturating_add(self.file_bytes()).min(disk.total_bytes);
        if self.has_quotas() { ROW_SPACE_BYTES.min(capacity / ROW_SPACE_PARTS) } else { 0 }
    }

    /// Notes the bytes of the rows that teams have in the database, and returns how many they may have. Rows
    /// take from the space of teams, and those of small teams also from the space that files leave.
    pub fn row_limit(&self, disk: DiskUsage, stored_bytes: u64) -> RowLimit {
        let mut sums = lock(&self.0.sums);
        sums.accounts = sums.accounts - sums.rows + stored_bytes;
        sums.rows = stored_bytes;
        drop(sums);
        let free = self.free_for_teams(disk);
        RowLimit {
            all_bytes: stored_bytes + free / ROW_DISK_FACTOR,
            least_bytes: ROW_SPACE_BYTES.min(disk.spare_bytes() / SMALL_TEAM_PARTS),
        }
    }

    fn free_for_teams(&self, disk: DiskUsage) -> u64 {
        let blob_bytes = self.0.blob_bytes.load(Ordering::Relaxed);
        self.for_teams(self.for_files(disk).spare_bytes(), blob_bytes)
    }

    /// The part of `free` bytes that teams may use, if blobs have `blob_bytes`.
    pub fn for_teams(&self, free: u64, blob_bytes: u64) -> u64 {
        let sums = lock(&self.0.sums);
        let reserve = (free + blob_bytes + sums.accounts) / TEAM_RESERVE_PARTS;
        free.saturating_sub(reserve + sums.pending)
    }

    /// The bytes that a team has.
    pub fn used(&self, team: TeamId) -> u64 {
        lock(&self.0.sums).teams.get(&team).map_or(0, |files| files.bytes)
    }

    /// Notes the name of a team that has files, for [`DiskQuotas::usage`].
    pub fn note_name(&self, team: TeamId, name: &str) {
        lock(&self.0.sums).note_name(team, name);
    }

    /// The files of each team, and the bytes that are free for all teams. Asks the system for the disk's usage.
    pub fn usage(&self) -> std::io::Result<(BTreeMap<TeamId, TeamFiles>, u64)> {
        let folder = self.0.folder.as_deref().ok_or(std::io::ErrorKind::Unsupported)?;
        let free_bytes = self.free_for_teams(DiskUsage::of(folder)?);
        Ok((lock(&self.0.sums).teams.clone(), free_bytes))
    }

    /// Notes that some blobs of a team had `before` bytes, and have `now`.
    pub fn count(&self, team: TeamId, before: u64, now: u64) {
        lock(&self.0.sums).change(team, before, now);
    }

    /// Takes bytes from the free space until the result is dropped, which is when the disk shows them as used.
    pub fn pending(&self, bytes: u64) -> Pending {
        lock(&self.0.sums).pending += bytes;
        Pending { quotas: self.clone(), bytes }
    }

    /// Notes that some bytes did not fit into a quota.
    pub fn note_refusal(&self) {
        *lock(&self.0.refused_at) = Some(Instant::now());
    }

    /// Whether any quota has refused bytes within this time.
    pub fn has_refused_within(&self, time: Duration) -> bool {
        lock(&self.0.refused_at).is_some_and(|at| at.elapsed() < time)
    }

    /// An empty account for some files of a team.
    pub fn account(&self, team: &str) -> Account {
        Account { quotas: self.clone(), id: TeamId::of(team), team: team.to_owned(), bytes: 0 }
    }
}

/// Bytes that are counted, and not written yet.
#[derive(Debug)]
#[must_use = "the bytes are pending until this is dropped"]
pub struct Pending {
    quotas: DiskQuotas,
    bytes: u64,
}

impl Drop for Pending {
    fn drop(&mut self) {
        lock(&self.quotas.0.sums).pending -= self.bytes;
    }
}

/// Files that count for the quota of a team until this is dropped, such as the files of one log.
#[derive(Debug)]
pub struct Account {
    quotas: DiskQuotas,
    team: String,
    id: TeamId,
    bytes: u64,
}

impl Account {
    /// Notes the bytes that the files take now. Returns their growth.
    pub fn set(&mut self, bytes: u64) -> Pending {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let mut sums = lock(&self.quotas.0.sums);
        sums.change(self.id, before, bytes);
        sums.note_name(self.id, &self.team);
        sums.accounts = sums.accounts + bytes - before;
        drop(sums);
        self.quotas.pending(bytes.saturating_sub(before))
    }

    /// The team that the files count for.
    pub fn team(&self) -> &str {
        &self.team
    }

    /// The bytes that were noted last.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes that the team may still take, if these are at least `more`. Asks the system for the disk's
    /// usage; a disk that does not answer is taken to have space, since writes will tell.
    pub fn check(&self, more: u64, growth: Growth) -> Result<u64, OverQuota> {
        let disk = self.quotas.0.folder.as_deref().and_then(|folder| DiskUsage::of(folder).ok());
        disk.map_or(Ok(u64::MAX), |disk| self.check_on(disk, more, growth))
    }

    fn check_on(&self, disk: DiskUsage, more: u64, growth: Growth) -> Result<u64, OverQuota> {
        let free_bytes = self.quotas.free_for_teams(disk);
        let available = growth.check(self.quotas.used(self.id), free_bytes, more);
        available.inspect_err(|_| self.quotas.note_refusal())
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        drop(self.set(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    #[test]
    fn blobs_neither_shrink_the_limit_nor_take_its_space() {
        for (total_bytes, free) in
            [(200 * MIB, 170 * MIB), (20 * GIB, 19 * GIB), (500 * GIB, 8 * GIB), (1 << 40, 1 << 40)]
        {
            let quotas = DiskQuotas::default();
            let mut disk = DiskUsage { total_bytes, available_bytes: free };
            quotas.ask_for(8 * GIB);
            let limit = quotas.limit(disk, 0);
            let blob = free / 1_000;
            while quotas.for_files(disk).spare_bytes() >= blob {
                disk.available_bytes -= blob;
                quotas.blob_bytes().fetch_add(blob, Ordering::Relaxed);
            }
            assert!(disk.available_bytes < free / 4 * 3, "blobs have space on {disk:?}");
            assert_eq!((limit, quotas.limit(disk, 0)), ((free / 5).min(8 * GIB), limit));
            assert!(disk.available_bytes > limit + 3 * disk.low_bytes(), "{disk:?}");
            let taken = DiskUsage { available_bytes: MIB, ..disk };
            assert!(quotas.limit(taken, 0) < MIB, "space that others have taken is not promised");
        }
    }

    #[test]
    fn rows_have_space_beside_blobs_and_leave_the_reserve() {
        let empty = DiskUsage { total_bytes: 20 * GIB, available_bytes: 20 * GIB };
        let quotas = DiskQuotas::with_quotas(PathBuf::new());
        let mut disk = empty;
        let mut rows = 0;
        quotas.ask_for(8 * GIB);
        let jobs = quotas.limit(disk, 0);
        while quotas.row_limit(disk, rows).all_bytes > rows + MIB {
            (rows, disk.available_bytes) = (rows + MIB, disk.available_bytes - MIB);
        }
        assert!(rows > 8 * GIB && quotas.for_files(disk).spare_bytes() > GIB / 2, "{rows}");
        assert_eq!(quotas.limit(disk, 0), jobs);

        (disk, rows) = (empty, 0);
        quotas.row_limit(disk, rows);
        let blobs = quotas.for_files(disk).spare_bytes();
        quotas.blob_bytes().store(blobs, Ordering::Relaxed);
        disk.available_bytes -= blobs;
        assert!(quotas.row_limit(disk, rows).least_bytes > GIB);
    }

    /// Grows an account by single MiB while it may. Its growth stays pending, so the disk stays the same.
    fn fill(account: &mut Account, disk: DiskUsage, growth: Growth) -> Vec<Pending> {
        let grow = || {
            account.check_on(disk, MIB, growth).ok()?;
            Some(account.set(account.bytes() + MIB))
        };
        std::iter::from_fn(grow).collect()
    }

    #[test]
    fn all_accounts_of_a_team_have_one_quota() {
        let quotas = DiskQuotas::default();
        let disk = DiskUsage { total_bytes: 4 * GIB, available_bytes: 4 * GIB };
        let all = quotas.for_files(disk).spare_bytes();
        let percent = |account: &Account| (account.bytes() * 100).div_ceil(all);
        let [mut first, mut second, mut other] = ["a", "a", "b"].map(|team| quotas.account(team));
        assert!(!quotas.has_refused_within(Duration::MAX));
        let mut pending = fill(&mut first, disk, Growth::New);
        assert!(quotas.has_refused_within(Duration::MAX));
        assert!((64..=72).contains(&percent(&first)), "{}", percent(&first));
        assert_eq!(fill(&mut second, disk, Growth::New).len(), 0);
        pending.extend(fill(&mut second, disk, Growth::Copy));
        assert!(second.bytes() > 0, "copies have a higher quota");
        pending.extend(fill(&mut other, disk, Growth::New));
        assert!(percent(&other) >= 5, "{}", percent(&other));
        drop((first, second, pending));
        assert_eq!((quotas.used(TeamId::of("a")), quotas.file_bytes()), (0, other.bytes()));
    }
}

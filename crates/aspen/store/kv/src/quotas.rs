//! The quotas of teams: each row counts for the team that wrote it last.
//!
//! An entry of a team carries the bytes that all teams may have together, which the leader derives from the
//! disks. A [`QuotaRule`] divides them. A write without a team is never refused here, and leaves a row with its
//! owner.
//!
//! Invariants: the table `Usage` has the sums of all owned keys, leases and recorded replies; a team can
//! always free space; a refused entry changes nothing of the team, so it is not recorded either.

use std::collections::BTreeMap;

use aspen_api::codec::Wire;
use aspen_api::team::TeamName;
use aspen_api::{ApiError, record};
use net_types::{QuotaExceeded, QuotaRule};
use xxhash_rust::xxh3::xxh3_64;

use crate::applier::Applier;
use crate::layout::{Lease, decode_record};
use crate::limits::{
    FULL_QUOTA_NEW_ROWS, FULL_QUOTA_STEP_BYTES, MAX_TEAM_LEASES, REPLY_QUOTA_PARTS,
    ROW_OVERHEAD_BYTES,
};
use crate::{Command, Fault, Proposal, ReadTables, Reply, Rows, TableId, View, WriteTables};

record! {
    /// The team that an entry counts for.
    pub struct TeamQuota {
        /// The team.
        pub team: TeamName,
        /// Bytes that the rows of all teams may have together.
        pub limit_bytes: u64,
        /// Bytes that the team may have in any case, so that a neighbour or a lost node does not stop it.
        pub least_bytes: u64,
    }

    /// The rows of one team, or of all teams.
    #[derive(Copy, Default)]
    pub struct Usage {
        /// Bytes of keys and leases.
        pub bytes: u64,
        /// Leases.
        pub leases: u64,
        /// Bytes of recorded replies.
        pub reply_bytes: u64,
    }

    /// A row of the table `Usage`.
    #[derive(Default)]
    pub struct TeamUsage {
        /// The sums.
        pub usage: Usage,
        /// The team's name, since other rows have only its hash. Absent in the row for all teams.
        pub team: Option<TeamName> = None,
    }
}

/// The hash of a team's name, as rows store it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owner(pub(crate) u64);

impl Owner {
    /// Stands for the sum of all teams.
    pub(crate) const ALL: Self = Self(0);

    pub(crate) fn of(team: &TeamName) -> Self {
        Self(xxh3_64(team.as_str().as_bytes()).max(1))
    }

    /// The key of its row in `Usage`.
    pub(crate) fn key(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

impl Usage {
    /// A key with a value of so many bytes. A deadline or a lease repeats the key in an index.
    pub(crate) fn of_key(key: &[u8], value_bytes: usize, is_indexed: bool) -> Self {
        let bytes = key.len() * (1 + usize::from(is_indexed)) + value_bytes;
        Self { bytes: bytes as u64 + ROW_OVERHEAD_BYTES, ..Self::default() }
    }

    pub(crate) fn of_lease(lease: &Lease) -> Self {
        let rights = lease.owner.as_ref().map_or(0, |rights| rights.len() as u64);
        Self { bytes: rights + 2 * ROW_OVERHEAD_BYTES, leases: 1, reply_bytes: 0 }
    }

    pub(crate) fn of_reply(row_bytes: usize) -> Self {
        Self { reply_bytes: row_bytes as u64 + 2 * ROW_OVERHEAD_BYTES, ..Self::default() }
    }

    pub(crate) fn combine(self, other: Self, sum: fn(u64, u64) -> u64) -> Self {
        Self {
            bytes: sum(self.bytes, other.bytes),
            leases: sum(self.leases, other.leases),
            reply_bytes: sum(self.reply_bytes, other.reply_bytes),
        }
    }
}

/// The changes of usage within one entry.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    /// The team of the entry.
    pub(crate) payer: Option<Owner>,
    payer_name: Option<TeamName>,
    /// The new sums.
    changed: BTreeMap<Owner, TeamUsage>,
    /// Bytes by which keys and leases of all owners have grown.
    growth: i64,
    /// Keys that were removed.
    pub(crate) removed: u64,
    /// Whether the reply is recorded without the values that it read, since its team has many replies.
    pub(crate) drops_values: bool,
}

fn stored<T: ReadTables>(tables: &T, owner: Owner) -> Result<TeamUsage, Fault<T>> {
    let row = tables.row(TableId::Usage, &owner.key())?;
    row.map_or(Ok(TeamUsage::default()), |row| Ok(decode_record(TableId::Usage, row.as_ref())?))
}

impl<T: ReadTables> View<'_, T> {
    /// Bytes of the keys, leases and recorded replies of all teams.
    pub fn team_bytes(&self) -> Result<u64, Fault<T>> {
        let all = stored(self.tables, Owner::ALL)?.usage;
        Ok(all.bytes.saturating_add(all.reply_bytes))
    }

    /// The usage of each team that has rows.
    pub fn team_usage(&self) -> Result<Vec<TeamUsage>, Fault<T>> {
        let mut teams = Vec::new();
        for row in self.tables.rows(TableId::Usage, &Owner(1).key(), None)? {
            teams.push(decode_record(TableId::Usage, row?.1.as_ref())?);
        }
        Ok(teams)
    }
}

impl TeamQuota {
    /// The bytes of keys and leases that the team may have, if it has `own`, and all teams together have `all`.
    pub fn limit(&self, own: u64, all: u64) -> u64 {
        self.limit_of_part(QuotaRule::FourFifths, own, all, 1)
    }

    /// The same by any rule, for one of so many parts of the limits.
    fn limit_of_part(&self, rule: QuotaRule, own: u64, all: u64, parts: u64) -> u64 {
        let left_by_others = (self.limit_bytes / parts).saturating_sub(all.saturating_sub(own));
        rule.limit(0, left_by_others).max(self.least_bytes / parts)
    }
}

/// The steps that a command carries out at most.
fn steps(command: &Command) -> u64 {
    let Command::Transact { request } = command else { return 1 };
    request.then.len().max(request.otherwise.len()) as u64
}

/// The state of a quota.
struct Standing<'s> {
    quota: &'s TeamQuota,
    own: Usage,
    all: Usage,
}

/// What an entry has done.
struct Effect {
    /// Bytes that keys and leases have grown by.
    growth: i64,
    /// Bytes of its recorded reply without values.
    reply_bytes: u64,
    /// Whether it has created no rows, or only a few for each row that it has deleted.
    is_upkeep: bool,
    steps: u64,
}

impl Standing<'_> {
    /// Whether an entry stays within the quota.
    fn judge(&self, effect: &Effect) -> Result<(), QuotaExceeded> {
        if effect.growth.saturating_add_unsigned(effect.reply_bytes) <= 0 {
            return Ok(());
        }
        // Also for writes without a reply, or their rows could pay for the replies to later deletions.
        self.ensure_replies()?;
        match u64::try_from(effect.growth) {
            Ok(0) | Err(_) => Ok(()),
            Ok(growth) if effect.is_upkeep && growth <= effect.steps * FULL_QUOTA_STEP_BYTES => {
                self.ensure_bytes(growth, QuotaRule::NineTenths)
            }
            Ok(growth) => self.ensure_bytes(growth, QuotaRule::FourFifths),
        }
    }

    fn who(&self) -> String {
        format!("the team {}", self.quota.team)
    }

    fn ensure_bytes(&self, more: u64, rule: QuotaRule) -> Result<(), QuotaExceeded> {
        let used = self.own.bytes;
        let limit = self.quota.limit_of_part(rule, used, self.all.bytes, 1);
        if used.saturating_add(more) <= limit {
            return Ok(());
        }
        let advice = "Delete keys or other data of this team, or make the data disks larger";
        Err(QuotaExceeded::bytes(self.who(), "the store", used, limit, advice))
    }

    /// The bytes of replies that the team may have, if the limits are so many times as high.
    fn reply_limit(&self, times: u64) -> u64 {
        let [own, all] = [self.own, self.all].map(|usage| usage.reply_bytes / times);
        let limit = self.quota.limit_of_part(QuotaRule::FourFifths, own, all, REPLY_QUOTA_PARTS);
        limit.saturating_mul(times)
    }

    /// Replies without values are small, so a team may have as much again of them.
    fn ensure_replies(&self) -> Result<(), QuotaExceeded> {
        let used = self.own.reply_bytes;
        let limit = self.reply_limit(2);
        if used <= limit {
            return Ok(());
        }
        let resource = "the replies that the cluster keeps for repeated requests";
        let advice = "They end ten minutes after a client's last write. Keep clients connected instead of \
                      starting one for each write";
        Err(QuotaExceeded::bytes(self.who(), resource, used, limit, advice))
    }

    fn ensure_lease(&self) -> Result<(), QuotaExceeded> {
        let used = self.own.leases;
        let free = MAX_TEAM_LEASES.saturating_sub(self.all.leases);
        // Half, rounded up.
        let limit = QuotaRule::Half.limit(used, free + 1);
        if used < limit {
            return Ok(());
        }
        let advice = "Revoke some, or attach several keys to one lease";
        Err(QuotaExceeded::count(self.who(), "leases", used, limit, advice))
    }
}

impl<T: WriteTables> Applier<'_, T> {
    fn usage(&self, owner: Owner) -> Result<TeamUsage, Fault<T>> {
        let changed = self.ledger.changed.get(&owner).cloned();
        changed.map_or_else(|| stored(&*self.tables, owner), Ok)
    }

    fn change(
        &mut self,
        owner: Option<Owner>,
        by: Usage,
        sum: fn(u64, u64) -> u64,
    ) -> Result<(), Fault<T>> {
        for owner in owner.into_iter().flat_map(|owner| [owner, Owner::ALL]) {
            let mut row = self.usage(owner)?;
            row.usage = row.usage.combine(by, sum);
            if self.ledger.payer == Some(owner) {
                row.team.clone_from(&self.ledger.payer_name);
            }
            self.ledger.changed.insert(owner, row);
        }
        Ok(())
    }

    /// Counts a new row.
    pub(crate) fn charge(&mut self, owner: Option<Owner>, row: Usage) -> Result<(), Fault<T>> {
        self.ledger.growth = self.ledger.growth.saturating_add_unsigned(row.bytes);
        self.change(owner, row, u64::saturating_add)
    }

    /// Counts a row that was replaced or removed.
    pub(crate) fn refund(&mut self, owner: Option<Owner>, row: Usage) -> Result<(), Fault<T>> {
        self.ledger.growth = self.ledger.growth.saturating_sub_unsigned(row.bytes);
        self.change(owner, row, u64::saturating_sub)
    }

    /// Ends an entry.
    pub(crate) fn put_usage(&mut self) -> Result<(), Fault<T>> {
        for (owner, row) in core::mem::take(&mut self.ledger).changed {
            if row.usage == Usage::default() {
                self.tables.delete_row(TableId::Usage, &owner.key())?;
            } else {
                self.tables.put_row(TableId::Usage, &owner.key(), &row.to_bytes())?;
            }
        }
        Ok(())
    }

    fn standing<'s>(&self, quota: &'s TeamQuota) -> Result<Standing<'s>, Fault<T>> {
        let own = self.usage(Owner::of(&quota.team))?.usage;
        let all = self.usage(Owner::ALL)?.usage;
        Ok(Standing { quota, own, all })
    }

    /// Carries out an entry of a team, or says why it does not fit into the team's quota.
    pub(crate) fn execute_in_quota(
        &mut self,
        quota: &TeamQuota,
        proposal: &Proposal,
        budget: &mut usize,
    ) -> Result<Result<Reply, ApiError>, Fault<T>> {
        self.ledger.payer = Some(Owner::of(&quota.team));
        self.ledger.payer_name = Some(quota.team.clone());
        let before = self.standing(quota)?;
        let command = &proposal.command;
        if matches!(command, Command::LeaseGrant { .. })
            && let Err(error) = before.ensure_lease()
        {
            return Ok(Err(error.into()));
        }
        self.ledger.drops_values = before.own.reply_bytes > before.reply_limit(1);
        let most_bytes = steps(command) * 2 * ROW_OVERHEAD_BYTES + 2 * command.size_hint() as u64;
        if before.ensure_replies().is_ok()
            && before.ensure_bytes(most_bytes, QuotaRule::FourFifths).is_ok()
        {
            return self.execute(proposal, budget).map(Ok);
        }
        // Only its effect tells whether the entry needs space.
        let rows = |own: &Self| own.header.key_count + own.header.lease_count;
        let savepoint = self.savepoint();
        let rows_before = rows(self);
        (self.ledger.growth, self.ledger.removed) = (0, 0);
        let reply = self.execute(proposal, budget)?;
        // The keys of a revoked lease may be removed by later entries.
        if matches!(reply, Reply::LeaseRevoke { .. }) {
            return Ok(Ok(reply));
        }
        let Ledger { growth, removed, .. } = self.ledger;
        let recorded = proposal.request_id.map(|_| reply.without_values().size_hint());
        let effect = Effect {
            growth,
            reply_bytes: recorded.map_or(0, |bytes| Usage::of_reply(bytes).reply_bytes),
            is_upkeep: rows(self) + removed <= rows_before + removed * FULL_QUOTA_NEW_ROWS,
            steps: steps(command),
        };
        let verdict = before.judge(&effect);
        if verdict.is_err() {
            self.roll_back(savepoint);
        }
        Ok(verdict.map(|()| reply).map_err(ApiError::from))
    }
}

//! The shares of teams: each row counts for the team that wrote it last.
//!
//! An entry of a team carries the bytes that all teams may have together, which the leader derives from the
//! disks. A team may grow until it has some times what stays free of them, as in "Dynamic queue length
//! thresholds" (Choudhury and Hahne, 1998). A write without a team is never refused here, and leaves a row with
//! its owner.
//!
//! Invariants: the table `Shares` has the sums of all owned keys, leases and recorded replies; a team can
//! always free room; a refused entry changes nothing of the team, so it is not recorded either.

use std::collections::BTreeMap;

use aspen_api::codec::Wire;
use aspen_api::team::TeamName;
use aspen_api::{ApiError, ErrorCode, record};
use xxhash_rust::xxh3::xxh3_64;

use crate::applier::Applier;
use crate::layout::{Lease, decode_record};
use crate::limits::{
    FULL_SHARE_FACTOR, FULL_SHARE_NEW_ROWS, FULL_SHARE_STEP_BYTES, MAX_TEAM_LEASES,
    REPLY_SHARE_PARTS, ROW_OVERHEAD_BYTES, SHARE_FACTOR,
};
use crate::{Command, Fault, Proposal, ReadTables, Reply, Rows, TableId, View, WriteTables};

record! {
    /// The team that an entry counts for.
    pub struct Share {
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

    /// The key of its row in `Shares`.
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

/// The changes of shares within one entry.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    /// The team of the entry.
    pub(crate) payer: Option<Owner>,
    /// The new sums.
    changed: BTreeMap<Owner, Usage>,
    /// Bytes by which keys and leases of all owners have grown.
    growth: i64,
    /// Keys that were removed.
    pub(crate) removed: u64,
    /// Whether the reply is recorded without the values that it read, since its team has many replies.
    pub(crate) drops_values: bool,
}

fn stored<T: ReadTables>(tables: &T, owner: Owner) -> Result<Usage, Fault<T>> {
    let Some(row) = tables.row(TableId::Shares, &owner.key())? else { return Ok(Usage::default()) };
    Ok(decode_record(TableId::Shares, row.as_ref())?)
}

impl<T: ReadTables> View<'_, T> {
    /// Bytes of the keys, leases and recorded replies of all teams.
    pub fn team_bytes(&self) -> Result<u64, Fault<T>> {
        stored(self.tables, Owner::ALL).map(|all| all.bytes.saturating_add(all.reply_bytes))
    }
}

impl Share {
    /// Whether the team may have `own`, of which all teams have `all`, within one of so many parts of its
    /// limits.
    fn fits(&self, [own, all]: [u64; 2], parts: u64, factor: u64) -> bool {
        let free = (self.limit_bytes / parts).saturating_sub(all);
        own <= self.least_bytes / parts || own <= free.saturating_mul(factor)
    }
}

/// The steps that a command carries out at most.
fn steps(command: &Command) -> u64 {
    let Command::Transact { request } = command else { return 1 };
    request.then.len().max(request.otherwise.len()) as u64
}

/// The state of a share.
struct Standing<'s> {
    share: &'s Share,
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
    /// Whether an entry stays within the share.
    fn judge(&self, effect: &Effect) -> Result<(), ApiError> {
        if effect.growth.saturating_add_unsigned(effect.reply_bytes) <= 0 {
            return Ok(());
        }
        // Also for writes without a reply, or their rows could pay for the replies to later deletions.
        self.ensure_replies()?;
        match u64::try_from(effect.growth) {
            Ok(0) | Err(_) => Ok(()),
            Ok(growth) if effect.is_upkeep && growth <= effect.steps * FULL_SHARE_STEP_BYTES => {
                self.ensure_bytes(growth, FULL_SHARE_FACTOR)
            }
            Ok(growth) => self.ensure_bytes(growth, SHARE_FACTOR),
        }
    }

    fn full(&self, what: &str) -> ApiError {
        let text = format!("the team \"{}\" has used its share of {what}", self.share.team);
        ApiError::new(ErrorCode::DiskFull, text)
    }

    fn ensure_bytes(&self, more: u64, factor: u64) -> Result<(), ApiError> {
        let bytes = [self.own, self.all].map(|usage| usage.bytes.saturating_add(more));
        let free = self.share.limit_bytes.saturating_sub(self.all.bytes);
        self.share.fits(bytes, 1, factor).then_some(()).ok_or_else(|| {
            self.full(&format!(
                "the store: it has {} MiB, and {} MiB are free for all teams. Delete keys or other data of \
                 this team, or make the data disks larger",
                self.own.bytes >> 20,
                free >> 20
            ))
        })
    }

    /// Whether the team's replies are within so many times their share.
    fn has_replies_within(&self, times: u64) -> bool {
        let bytes = [self.own, self.all].map(|usage| usage.reply_bytes / times);
        self.share.fits(bytes, REPLY_SHARE_PARTS, SHARE_FACTOR)
    }

    /// Replies without values are small, so a team may have as much again of them.
    fn ensure_replies(&self) -> Result<(), ApiError> {
        self.has_replies_within(2).then_some(()).ok_or_else(|| {
            self.full(
                "the replies that the cluster keeps for repeated requests. They end ten minutes after a \
                 client's last write. Keep clients connected instead of starting one for each write",
            )
        })
    }

    fn ensure_lease(&self) -> Result<(), ApiError> {
        let fits = self.own.leases < MAX_TEAM_LEASES.saturating_sub(self.all.leases);
        let text =
            || format!("leases: it has {}. Revoke some, or let keys share one", self.own.leases);
        fits.then_some(()).ok_or_else(|| self.full(&text()))
    }
}

impl<T: WriteTables> Applier<'_, T> {
    fn usage(&self, owner: Owner) -> Result<Usage, Fault<T>> {
        self.ledger.changed.get(&owner).map_or_else(|| stored(&*self.tables, owner), |own| Ok(*own))
    }

    fn change(
        &mut self,
        owner: Option<Owner>,
        by: Usage,
        sum: fn(u64, u64) -> u64,
    ) -> Result<(), Fault<T>> {
        for owner in owner.into_iter().flat_map(|owner| [owner, Owner::ALL]) {
            let usage = self.usage(owner)?.combine(by, sum);
            self.ledger.changed.insert(owner, usage);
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
    pub(crate) fn put_shares(&mut self) -> Result<(), Fault<T>> {
        for (owner, usage) in core::mem::take(&mut self.ledger).changed {
            if usage == Usage::default() {
                self.tables.delete_row(TableId::Shares, &owner.key())?
            } else {
                self.tables.put_row(TableId::Shares, &owner.key(), &usage.to_bytes())?
            }
        }
        Ok(())
    }

    fn standing<'s>(&self, share: &'s Share) -> Result<Standing<'s>, Fault<T>> {
        let own = self.usage(Owner::of(&share.team))?;
        let all = self.usage(Owner::ALL)?;
        Ok(Standing { share, own, all })
    }

    /// Carries out an entry of a team, or says why the team has no room for it.
    pub(crate) fn execute_in_share(
        &mut self,
        share: &Share,
        proposal: &Proposal,
        budget: &mut usize,
    ) -> Result<Result<Reply, ApiError>, Fault<T>> {
        self.ledger.payer = Some(Owner::of(&share.team));
        let before = self.standing(share)?;
        let command = &proposal.command;
        if matches!(command, Command::LeaseGrant { .. })
            && let Err(error) = before.ensure_lease()
        {
            return Ok(Err(error));
        }
        self.ledger.drops_values = !before.has_replies_within(1);
        let most_bytes = steps(command) * 2 * ROW_OVERHEAD_BYTES + 2 * command.size_hint() as u64;
        if before.ensure_replies().is_ok() && before.ensure_bytes(most_bytes, SHARE_FACTOR).is_ok()
        {
            return self.execute(proposal, budget).map(Ok);
        }
        // Only its effect tells whether the entry needs room.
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
            is_upkeep: rows(self) + removed <= rows_before + removed * FULL_SHARE_NEW_ROWS,
            steps: steps(command),
        };
        let verdict = before.judge(&effect);
        if verdict.is_err() {
            self.roll_back(savepoint);
        }
        Ok(verdict.map(|()| reply))
    }
}

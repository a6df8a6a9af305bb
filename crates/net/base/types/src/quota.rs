//! Quotas: how teams divide a resource.
//!
//! A team may use a fraction of what all others leave (Choudhury and Hahne, "Dynamic queue length thresholds
//! for shared-memory packet switches", 1998). That needs no settings and no list of teams, and a new team still
//! finds free capacity. The arithmetic uses only integers, so replicas agree. `docs/quotas.md` has examples.

use core::fmt;
use std::collections::BTreeMap;

use crate::{Exit, Failure};

/// How much of a resource one team may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaRule {
    /// Half of what the others leave.
    Half,
    /// Four fifths of what the others leave. For storage, where one team often has most of the data.
    FourFifths,
    /// Nine tenths of what the others leave. For copies and cleanup, which must work in a full quota.
    NineTenths,
    /// This amount, as long as it is free.
    Fixed(u64),
}

impl QuotaRule {
    /// The quota of a team that uses `used`, while `free` is free for all teams. Any unit works.
    pub fn limit(self, used: u64, free: u64) -> u64 {
        let left_by_others = used.saturating_add(free);
        let kept_free = match self {
            Self::Half => left_by_others.div_ceil(2),
            Self::FourFifths => left_by_others.div_ceil(5),
            Self::NineTenths => left_by_others.div_ceil(10),
            Self::Fixed(amount) => left_by_others.saturating_sub(amount),
        };
        left_by_others - kept_free
    }

    /// How much more that team may take.
    pub fn available(self, used: u64, free: u64) -> u64 {
        self.limit(used, free).saturating_sub(used)
    }
}

/// What each team uses of a resource. The team `None` stands for administrators, who may use all that is free.
///
/// A team can be over its quota, since data grows and capacities shrink. The excess takes nothing from others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    capacity: u64,
    rule: QuotaRule,
    teams: BTreeMap<String, u64>,
    administrators: u64,
    /// See [`Quota::charged`].
    charged: u64,
}

impl Quota {
    /// An unused resource.
    pub fn new(capacity: u64, rule: QuotaRule) -> Self {
        Self { capacity, rule, teams: BTreeMap::new(), administrators: 0, charged: 0 }
    }

    /// The amount for all callers together.
    pub fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Changes the capacity and the rule, and keeps the usage.
    pub fn reconfigure(&mut self, capacity: u64, rule: QuotaRule) {
        self.capacity = capacity;
        self.rule = rule;
        self.charged = self.usage().map(|(team, used)| self.charge(team, used)).sum();
    }

    /// What a team uses.
    pub fn used(&self, team: Option<&str>) -> u64 {
        team.map_or(self.administrators, |team| self.teams.get(team).copied().unwrap_or(0))
    }

    /// All teams that use something, with their amounts.
    pub fn usage(&self) -> impl Iterator<Item = (Option<&str>, u64)> {
        let teams = self.teams.iter().map(|(team, used)| (Some(team.as_str()), *used));
        [(None, self.administrators)].into_iter().filter(|(_, used)| *used > 0).chain(teams)
    }

    /// The part of the capacity that is taken: all usage, without the excess of teams.
    pub fn charged(&self) -> u64 {
        self.charged
    }

    /// A team is charged at most the quota that it would have alone.
    fn charge(&self, team: Option<&str>, used: u64) -> u64 {
        team.map_or(used, |_| used.min(self.rule.limit(0, self.capacity)))
    }

    /// The most that a team may use, while the others use what they do now.
    pub fn limit(&self, team: Option<&str>) -> u64 {
        let own = self.charge(team, self.used(team));
        let left_by_others = self.capacity.saturating_sub(self.charged - own);
        team.map_or(left_by_others, |_| self.rule.limit(0, left_by_others))
    }

    /// Whether a team may use `more` in addition.
    pub fn allows(&self, team: Option<&str>, more: u64) -> bool {
        self.used(team).saturating_add(more) <= self.limit(team)
    }

    /// Adds to a team's usage, even above its quota.
    pub fn add(&mut self, team: Option<&str>, amount: u64) {
        self.set(team, self.used(team).saturating_add(amount));
    }

    /// Subtracts from a team's usage.
    pub fn remove(&mut self, team: Option<&str>, amount: u64) {
        self.set(team, self.used(team).saturating_sub(amount));
    }

    fn set(&mut self, team: Option<&str>, used: u64) {
        self.charged = self.charged - self.charge(team, self.used(team)) + self.charge(team, used);
        let Some(team) = team else {
            self.administrators = used;
            return;
        };
        if used == 0 {
            self.teams.remove(team);
        } else if let Some(known) = self.teams.get_mut(team) {
            *known = used;
        } else {
            self.teams.insert(team.to_owned(), used);
        }
    }
}

/// Stored data would exceed a quota. A retry does not help: the text says what to delete or to raise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaExceeded(pub String);

impl QuotaExceeded {
    /// The error code, in all programs and protocols that have names for errors.
    pub const CODE: &str = "QUOTA_EXCEEDED";

    /// For a number of things. `who` is a phrase such as "the team shop", and `advice` is a sentence.
    pub fn count(
        who: impl fmt::Display,
        resource: &str,
        used: impl fmt::Display,
        limit: impl fmt::Display,
        advice: &str,
    ) -> Self {
        Self(format!(
            "{who} would exceed its quota of {resource}: it uses {used} of {limit}. {advice}"
        ))
    }

    /// The same for bytes.
    pub fn bytes(
        who: impl fmt::Display,
        resource: &str,
        used: u64,
        limit: u64,
        advice: &str,
    ) -> Self {
        Self::count(who, resource, size(used), size(limit), advice)
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        ..10_240 => format!("{bytes} bytes"),
        10_240..10_485_760 => format!("{} KiB", bytes >> 10),
        _ => format!("{} MiB", bytes >> 20),
    }
}

impl fmt::Display for QuotaExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for QuotaExceeded {}

impl From<QuotaExceeded> for Failure {
    fn from(error: QuotaExceeded) -> Self {
        Self { exit: Exit::Failed, code: QuotaExceeded::CODE, message: error.0 }
    }
}

/// No permit is free for a caller. A retry helps once other work has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AtCapacity {
    /// What the permits stand for, such as "SQL engines".
    pub resource: &'static str,
    /// The caller's team; `None` for an administrator.
    pub team: Option<String>,
    /// What the team uses.
    pub used: u64,
    /// What it may use now.
    pub limit: u64,
}

impl fmt::Display for AtCapacity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, team, used, limit } = self;
        let who =
            team.as_ref().map_or("administrators use".into(), |it| format!("the team {it} uses"));
        write!(f, "too many {resource} are in use on this node: {who} {used} of {limit}. Try again")
    }
}

impl core::error::Error for AtCapacity {}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(quota: &mut Quota, team: Option<&str>) -> u64 {
        while quota.allows(team, 1) {
            quota.add(team, 1);
        }
        quota.used(team)
    }

    #[test]
    fn each_team_gets_a_fraction_of_what_the_others_leave() {
        for (rule, expected) in [
            (QuotaRule::Half, [500, 250, 125, 125]),
            (QuotaRule::FourFifths, [800, 160, 32, 8]),
            (QuotaRule::NineTenths, [900, 90, 9, 1]),
            (QuotaRule::Fixed(400), [400, 400, 200, 0]),
        ] {
            let mut quota = Quota::new(1_000, rule);
            let teams = [Some("a"), Some("b"), Some("c"), None];
            assert_eq!(teams.map(|team| fill(&mut quota, team)), expected, "{rule:?}");
        }
        assert_eq!(QuotaRule::Half.available(u64::MAX, u64::MAX), 0);
    }

    #[test]
    fn the_excess_of_a_team_takes_nothing_from_others() {
        let mut quota = Quota::new(1_000, QuotaRule::Half);
        quota.add(Some("a"), 500);
        quota.reconfigure(100, QuotaRule::Half);
        assert!(!quota.allows(Some("a"), 1));
        assert_eq!(fill(&mut quota, Some("b")), 25);
        quota.remove(Some("a"), 500);
        quota.remove(Some("b"), 25);
        assert_eq!(quota, Quota::new(100, QuotaRule::Half));
    }

    #[test]
    fn the_error_says_who_uses_how_much_of_which_quota() {
        let error = QuotaExceeded::bytes("the team a", "keys", 20 << 10, 30 << 20, "Delete keys");
        let text =
            "the team a would exceed its quota of keys: it uses 20 KiB of 30 MiB. Delete keys";
        assert_eq!(error.to_string(), text);
    }
}

//! How teams share a limit.
//!
//! A team may use as much as stays free, so one team gets half of a limit, and a second one half of the rest
//! (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches", 1998). That needs
//! no settings, and no list of teams.
//!
//! Invariants: whatever teams do, administrators have a fifth of the limit; whatever anybody else does, hooks
//! have half of the limit. One hook may use a tenth, and a five-hundredth once all hooks together use a fifth.

use std::collections::BTreeMap;

use aspen_api::{ApiError, ErrorCode};
use aspen_jobs::Team;

/// What each team uses of a limit.
#[derive(Debug, PartialEq, Eq)]
pub struct Shares<const LIMIT: usize> {
    /// `LIMIT`, unless it was replaced.
    limit: usize,
    used: BTreeMap<Team, usize>,
    /// The sum of [`Shares::charge`] for all teams but hooks.
    total: usize,
    /// The same for hooks.
    hooks: usize,
}

impl<const LIMIT: usize> Default for Shares<LIMIT> {
    fn default() -> Self {
        Self { limit: LIMIT, used: BTreeMap::new(), total: 0, hooks: 0 }
    }
}

impl<const LIMIT: usize> Shares<LIMIT> {
    /// What a team uses.
    pub(crate) fn used(&self, team: &Team) -> usize {
        self.used.get(team).copied().unwrap_or(0)
    }

    /// What all teams use.
    pub(crate) fn sum(&self) -> usize {
        self.used.values().sum()
    }

    /// The limit.
    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Replaces the limit.
    pub fn set_limit(&mut self, limit: usize) {
        let used = std::mem::replace(self, Self { limit, ..Self::default() }).used;
        used.iter().for_each(|(team, amount)| self.count(team, *amount, true));
    }

    /// How much of a team's use counts against others. A team can be above its share, since rows grow and
    /// limits shrink.
    fn charge(limit: usize, team: &Team, used: usize) -> usize {
        match team {
            Team::Administrators {} => used,
            Team::Hook { .. } => used.min(limit / 10),
            Team::Named { .. } => used.min(limit / 2),
        }
    }

    /// Adds to the use of a team, or takes from it.
    pub fn count(&mut self, team: &Team, amount: usize, is_added: bool) {
        let before = self.used(team);
        let after = if is_added { before + amount } else { before.saturating_sub(amount) };
        let sum = if matches!(team, Team::Hook { .. }) { &mut self.hooks } else { &mut self.total };
        *sum =
            *sum - Self::charge(self.limit, team, before) + Self::charge(self.limit, team, after);
        match self.used.get_mut(team) {
            _ if after == 0 => drop(self.used.remove(team)),
            Some(used) => *used = after,
            None => drop(self.used.insert(team.clone(), after)),
        }
    }

    /// Whether a team may use so much more.
    pub fn allows(&self, team: &Team, more: usize) -> bool {
        let limit = self.limit;
        let own = self.used(team) + more;
        let total = self.total + more;
        match team {
            Team::Administrators {} => total <= limit || own <= limit / 5,
            Team::Hook { .. } if self.hooks + more <= limit / 5 => own <= limit / 10,
            Team::Hook { .. } => own <= limit / 500 && self.hooks + more <= limit / 2,
            Team::Named { .. } => own + total <= limit,
        }
    }

    /// Whether a hook that uses nothing may use so much. One job may pass the least share of a hook, so that
    /// other hooks cannot keep it from working.
    pub(crate) fn allows_first_of_hook(&self, hook: &Team, amount: usize) -> bool {
        self.used(hook) == 0 && amount <= self.limit / 10 && self.hooks + amount <= self.limit / 2
    }

    /// `RATE_LIMITED` unless a team may use so much more. `what` names the unit.
    pub fn check_quota(
        &self,
        team: &Team,
        more: usize,
        what: &str,
        advice: &str,
    ) -> Result<(), ApiError> {
        if more == 0 || self.allows(team, more) {
            return Ok(());
        }
        let limit = self.limit;
        let own = self.used(team);
        let total = self.total;
        let text = match team {
            Team::Administrators {} => {
                format!("{team} has {total} {what}, and its limit is {limit}")
            }
            Team::Hook { .. } => format!("{team} has used its share: it has {own} {what}"),
            Team::Named { .. } => format!(
                "{team} has used its share: it has {own} {what}, all teams have {total} of {limit}, and a team may \
                 have as many as stay free"
            ),
        };
        Err(ApiError::new(ErrorCode::RateLimited, format!("{text}. {advice}")))
    }

    /// Whether so little is free that even small teams are refused.
    pub(crate) fn is_crowded(&self) -> bool {
        self.total >= self.limit - self.limit / 10
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes all that a team gets.
    fn fill(shares: &mut Shares<1_000>, team: &Team) -> usize {
        while shares.allows(team, 1) {
            shares.count(team, 1, true);
        }
        shares.used(team)
    }

    fn named(name: impl ToString) -> Team {
        Team::Named { name: name.to_string() }
    }

    #[test]
    fn each_team_leaves_as_much_as_it_takes_and_the_reserves_stay() {
        let mut shares = Shares::default();
        assert_eq!([0, 1, 2].map(|team| fill(&mut shares, &named(team))), [500, 250, 125]);
        assert!(!shares.is_crowded());
        (3..100).for_each(|team| _ = fill(&mut shares, &named(team)));
        assert!(shares.is_crowded());
        assert_eq!(fill(&mut shares, &Team::Administrators {}), 200);
        let hooks: Vec<_> = (0..200)
            .map(|hook| fill(&mut shares, &Team::Hook { name: hook.to_string() }))
            .collect();
        assert_eq!((&hooks[..3], hooks[127], hooks[199]), (&[100, 100, 2][..], 2, 0));
        assert!(shares.used.values().sum::<usize>() <= aspen_jobs::limits::with_reserves(1_000));
    }

    #[test]
    fn a_team_that_outgrows_its_share_takes_nothing_from_others() {
        let mut shares = Shares::default();
        shares.count(&named("a"), 5_000, true);
        assert_eq!(fill(&mut shares, &named("b")), 250);
        shares.count(&named("a"), 5_000, false);
        shares.count(&named("b"), 250, false);
        assert_eq!(shares, Shares::default());
        assert_eq!(fill(&mut shares, &Team::Administrators {}), 1_000);
    }
}

//! Shares of teams in memory and threads.
//!
//! Invariant: a team holds at most half of a budget. Administrators have no team, and may use all of it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use aspen_api::{ApiError, ErrorCode};
use net_types::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) type Team = Option<String>;

/// Bytes of memory. Clones are handles of the same budget.
#[derive(Clone)]
pub(crate) struct Budget {
    limit: u64,
    /// Whether a team gets only half of what the others leave.
    keeps_headroom: bool,
    used: Arc<Mutex<Used>>,
}

#[derive(Default)]
struct Used {
    total: u64,
    teams: HashMap<String, u64>,
}

/// Holds a part of a budget until it is dropped.
pub(crate) struct Charge {
    budget: Budget,
    pub(crate) team: Team,
    bytes: u64,
}

impl Budget {
    pub(crate) fn new(limit: u64) -> Self {
        Self { limit, keeps_headroom: false, used: Arc::default() }
    }

    /// For memory that the node cannot take back. Two teams must not fill it.
    pub(crate) fn with_headroom(limit: u64) -> Self {
        Self { keeps_headroom: true, ..Self::new(limit) }
    }

    pub(crate) fn used(&self) -> u64 {
        lock(&self.used).total
    }

    pub(crate) fn empty(&self, team: &Team) -> Charge {
        Charge { budget: self.clone(), team: team.clone(), bytes: 0 }
    }

    pub(crate) fn take(&self, team: &Team, bytes: u64) -> Result<Charge, ApiError> {
        let mut charge = self.empty(team);
        charge.resize(bytes).map(|()| charge)
    }
}

impl Charge {
    /// `AT_CAPACITY` if the budget or the team's share lacks the room.
    pub(crate) fn resize(&mut self, bytes: u64) -> Result<(), ApiError> {
        let mut used = lock(&self.budget.used);
        let resized = |sum: u64| (sum - self.bytes).saturating_add(bytes);
        let own = self.team.as_ref().map_or(0, |team| resized(*used.teams.get(team).unwrap_or(&0)));
        let total = resized(used.total);
        let limit = self.budget.limit;
        let others = if self.budget.keeps_headroom { total - own } else { 0 };
        if bytes > self.bytes && (total > limit || own > (limit - others) / 2) {
            let text =
                "the node's memory for documents, or your team's share, is in use; try again";
            return Err(ApiError::new(ErrorCode::AtCapacity, text));
        }
        used.total = total;
        match &self.team {
            Some(team) if own == 0 => used.teams.remove(team),
            Some(team) => used.teams.insert(team.clone(), own),
            None => None,
        };
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        // Shrinking cannot fail.
        let _ = self.resize(0);
    }
}

/// Lets each team run a number of tasks at once, so that no team waits for another.
pub(crate) struct Turns {
    each: usize,
    teams: Mutex<HashMap<Team, Weak<Semaphore>>>,
}

impl Turns {
    pub(crate) fn new(each: usize) -> Self {
        Self { each, teams: Mutex::default() }
    }

    pub(crate) async fn wait(&self, team: &Team) -> OwnedSemaphorePermit {
        self.of(team).acquire_owned().await.expect("nothing closes the semaphore")
    }

    fn of(&self, team: &Team) -> Arc<Semaphore> {
        let mut teams = lock(&self.teams);
        teams.get(team).and_then(Weak::upgrade).unwrap_or_else(|| {
            let turns = Arc::new(Semaphore::new(self.each));
            teams.retain(|_, turns| turns.strong_count() > 0);
            teams.insert(team.clone(), Arc::downgrade(&turns));
            turns
        })
    }
}

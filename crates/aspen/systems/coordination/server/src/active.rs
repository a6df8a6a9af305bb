//! Tracks the locks, queues and other objects in use on a node. Each counts against the quota of the team that
//! first used it.

use std::collections::HashMap;

use aspen_api::Key;
use aspen_api::team::TeamName;
use net_types::QuotaRule;

use crate::limits::{MAX_ACTIVE_OBJECTS, MAX_TEAM_OBJECTS};

/// A value for each object.
pub(crate) struct Active<T> {
    objects: HashMap<Key, (T, Option<TeamName>)>,
    counts: HashMap<String, usize>,
}

impl<T> Default for Active<T> {
    fn default() -> Self {
        Self { objects: HashMap::new(), counts: HashMap::new() }
    }
}

impl<T> Active<T> {
    pub(crate) fn get(&self, key: &Key) -> Option<&T> {
        self.objects.get(key).map(|(value, _)| value)
    }

    /// Adds a new object, or says why there is no capacity for it.
    pub(crate) fn insert(
        &mut self,
        key: Key,
        team: Option<TeamName>,
        value: T,
    ) -> Result<(), String> {
        if self.objects.len() >= MAX_ACTIVE_OBJECTS {
            return Err(format!("{MAX_ACTIVE_OBJECTS} objects of this kind are in use"));
        }
        if let Some(team) = &team {
            let own = self.counts.get(team.as_str()).copied().unwrap_or(0);
            let free = MAX_TEAM_OBJECTS.saturating_sub(self.objects.len());
            if QuotaRule::Half.available(own as u64, free as u64) == 0 {
                return Err(format!(
                    "the team \"{team}\" has reached its quota of objects of this kind in use: {own}"
                ));
            }
            self.counts.insert(team.to_string(), own + 1);
        }
        self.objects.insert(key, (value, team));
        Ok(())
    }

    pub(crate) fn remove(&mut self, key: &Key) {
        let Some((_, Some(team))) = self.objects.remove(key) else { return };
        if let Some((name, own @ 2..)) = self.counts.remove_entry(team.as_str()) {
            self.counts.insert(name, own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_team_leaves_objects_to_other_teams_and_to_administrators() {
        let mut active = Active::default();
        let key = |at: usize| Key::new(at.to_string()).unwrap();
        let mut fill = |team: Option<&str>, from: usize| {
            let team = team.map(TeamName::new);
            (from..).take_while(|at| active.insert(key(*at), team.clone(), ()).is_ok()).count()
        };
        let counts = [fill(Some("a"), 0), fill(Some("b"), 100_000), fill(None, 200_000)];
        assert_eq!(counts, [40_000, 20_000, 40_000]);
        (0..300_000).for_each(|at| active.remove(&key(at)));
        assert!(active.counts.is_empty());
    }
}

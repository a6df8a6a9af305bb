//! Places for engines.
//!
//! Invariant: a team gets a further place only while it has fewer than stay free, so others always find one.

use tokio::sync::watch;

pub(crate) type Team = Option<String>;

pub(crate) struct Slots {
    capacity: usize,
    holders: watch::Sender<Vec<Team>>,
}

/// Holds a place until it is dropped.
pub(crate) struct Slot(watch::Sender<Vec<Team>>, Team);

impl Slots {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity, holders: watch::Sender::default() }
    }

    pub(crate) fn try_take(&self, team: &Team) -> Option<Slot> {
        let is_taken = self.holders.send_if_modified(|holders| {
            let own =
                team.as_ref().map_or(0, |_| 1 + holders.iter().filter(|it| *it == team).count());
            let has_room = holders.len() + own < self.capacity;
            holders.extend(has_room.then(|| team.clone()));
            has_room
        });
        is_taken.then(|| Slot(self.holders.clone(), team.clone()))
    }

    pub(crate) async fn take(&self, team: &Team) -> Slot {
        let mut changes = self.holders.subscribe();
        loop {
            if let Some(slot) = self.try_take(team) {
                return slot;
            }
            // This holds the sender.
            let _ = changes.changed().await;
        }
    }
}

impl Slot {
    pub(crate) fn team(&self) -> &Team {
        &self.1
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.send_modify(|holders| {
            if let Some(at) = holders.iter().position(|team| *team == self.1) {
                holders.swap_remove(at);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn teams_leave_places_for_others_and_for_administrators() {
        let slots = Slots::new(8);
        let fill = |team: Option<&str>| {
            std::iter::from_fn(|| slots.try_take(&team.map(str::to_owned))).collect::<Vec<_>>()
        };
        let held = [Some("a"), Some("b"), Some("c"), Some("d"), None].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [4, 2, 1, 0, 1]);
        drop(held);
        assert_eq!(fill(None).len(), 8);
    }
}

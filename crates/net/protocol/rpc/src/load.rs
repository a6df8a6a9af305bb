//! Counts the calls in flight per caller and per service, and decides whether another call gets a slot.
//!
//! Invariant: a call counts from before its handler runs until its end.

/// Calls in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    /// All of them.
    pub(crate) begun: usize,
    /// Calls whose handlers may still answer at once.
    pub(crate) fresh: usize,
}

/// When a slot is free for another call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SlotAvailability {
    /// Now.
    Free,
    /// Perhaps in a moment.
    Soon,
    /// Not before a handler that takes time has ended.
    None,
}

/// The stage of an open call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// It waits for a slot.
    Waiting,
    /// Its handler may answer at once.
    Fresh,
    /// Its handler takes time.
    Working,
    /// Its cancel came, and it has not.
    Cancelled,
}

impl Load {
    pub(crate) fn availability(self, limit: usize) -> SlotAvailability {
        match self {
            Self { begun, .. } if begun < limit => SlotAvailability::Free,
            Self { fresh: 0, .. } => SlotAvailability::None,
            _ => SlotAvailability::Soon,
        }
    }

    pub(crate) fn begin(&mut self) {
        self.begun += 1;
        self.fresh += 1;
    }

    // A service that was removed and added again ends calls that it has not begun.

    /// The handler of a fresh call takes time.
    pub(crate) fn settle(&mut self) {
        self.fresh = self.fresh.saturating_sub(1);
    }

    /// A call ended.
    pub(crate) fn end(&mut self, is_fresh: bool) {
        self.begun = self.begun.saturating_sub(1);
        self.fresh = self.fresh.saturating_sub(usize::from(is_fresh));
    }
}

//! The current team, as a task-local value. The store charges the task's writes to this team's quota.
//!
//! The registry sets the caller's team around each handler, so a system cannot forget it. Listeners with their
//! own credentials set it with [`scope`]. A spawned task starts without a team.

use core::cell::RefCell;
use core::fmt;
use core::future::{Future, poll_fn};
use core::pin::Pin;
use std::sync::Arc;

use crate::codec::{Bounded, DecodeError, Input, Wire};
use crate::limits::MAX_TEAM_BYTES;

/// The name of a team. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TeamName(Arc<str>);

impl TeamName {
    /// The team with this name. Only the first [`MAX_TEAM_BYTES`] count.
    pub fn new(name: &str) -> Self {
        Self(name[..name.floor_char_boundary(MAX_TEAM_BYTES)].into())
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TeamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Wire for TeamName {
    fn put(&self, out: &mut Vec<u8>) {
        self.as_str().to_owned().put_bounded(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        String::take_bounded(input, "team", MAX_TEAM_BYTES).map(|name| Self(name.into()))
    }

    fn size_hint(&self) -> usize {
        2 + self.0.len()
    }
}

thread_local! {
    static CURRENT: RefCell<Option<TeamName>> = const { RefCell::new(None) };
}

/// The team of the running task. `None` for administrators and for the cluster's own work.
pub fn current() -> Option<TeamName> {
    CURRENT.with_borrow(Clone::clone)
}

/// Runs `work` for a team. With `None`, it runs for the team of the task that awaits it.
pub fn scope<F: Future + Unpin>(
    team: Option<TeamName>,
    mut work: F,
) -> impl Future<Output = F::Output> + Unpin {
    poll_fn(move |context| {
        let _outer = team.clone().map(|team| Restore(CURRENT.replace(Some(team))));
        Pin::new(&mut work).poll(context)
    })
}

/// Puts the outer team back, also after a panic.
struct Restore(Option<TeamName>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use core::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn a_team_holds_only_while_its_work_is_polled() {
        let [outer, inner] = ["a", "b"].map(|name| Some(TeamName::new(name)));
        let seen = RefCell::new(Vec::new());
        let look = || {
            poll_fn(|_| {
                seen.borrow_mut().push(current());
                Poll::Ready(())
            })
        };
        let work = Box::pin(async {
            scope(inner.clone(), look()).await;
            scope(None, look()).await;
            core::future::pending::<()>().await;
        });
        let context = &mut Context::from_waker(Waker::noop());
        assert!(Pin::new(&mut scope(outer.clone(), work)).poll(context).is_pending());
        assert_eq!((seen.take(), current()), (vec![inner, outer], None));
    }

    #[test]
    fn a_long_name_is_cut_between_characters() {
        let team = TeamName::new(&format!("a{}", "é".repeat(MAX_TEAM_BYTES)));
        assert_eq!(team.as_str().len(), MAX_TEAM_BYTES - 1);
        assert_eq!(TeamName::from_bytes(team.to_bytes()), Ok(team));
    }
}

//! The state of one execution of a query.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use datafusion::catalog::Session;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use net_sql_wire::{Conditions, ErrorKind, Extent, Notice, QueryError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::error::{fail, wrap};
use crate::link::{Handle, Link};
use crate::settings::Options;
use crate::{conditions, lock};

/// The state of the data for one statement, or for a transaction that repeats its reads. The first read of the
/// store or of a log fixes its part.
#[derive(Debug)]
pub(crate) struct Snapshot {
    /// The node keeps one revision under this number.
    pub(crate) handle: Handle,
    /// By the names of logs, so that two reads of one log see the same events.
    pub(crate) extents: Mutex<HashMap<String, Extent>>,
}

impl Snapshot {
    pub(crate) fn new(link: &Arc<Link>) -> Arc<Self> {
        Arc::new(Self { handle: link.handle(), extents: Mutex::default() })
    }
}

#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) link: Arc<Link>,
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) options: Options,
    pub(crate) is_explained: bool,
    notices: Mutex<Vec<Notice>>,
    deadline: Mutex<Instant>,
    cancels: watch::Receiver<()>,
}

impl Statement {
    pub(crate) fn new(
        link: &Arc<Link>,
        snapshot: Arc<Snapshot>,
        options: Options,
        is_explained: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            link: link.clone(),
            snapshot,
            options,
            is_explained,
            notices: Mutex::default(),
            deadline: Mutex::new(Instant::now() + options.timeout),
            cancels: link.cancels.subscribe(),
        })
    }

    /// The statement that a session is planning.
    pub(crate) fn of(session: &dyn Session) -> Result<Arc<Self>> {
        let current = session.config().get_extension::<std::sync::Weak<Self>>();
        current
            .and_then(|it| it.upgrade())
            .ok_or_else(|| internal_datafusion_err!("no statement runs"))
    }

    pub(crate) fn conditions(&self, filters: &[Expr]) -> Conditions {
        conditions::of_all(filters.iter().filter(|_| self.options.pushes_down))
    }

    /// Keeps a notice for the user. Fails if rows are missing and the user has not allowed that.
    pub(crate) fn note(&self, notice: Notice) -> Result<()> {
        if let Notice::Missing(what) = &notice
            && !self.options.allows_partial
        {
            let advice = "To accept an incomplete answer, use --partial or SET allow_partial = on";
            return fail(ErrorKind::Unavailable, format!("cannot read {what}. {advice}"));
        }
        let mut notices = lock(&self.notices);
        if !notices.contains(&notice) {
            notices.push(notice);
        }
        Ok(())
    }

    pub(crate) fn take_notices(&self) -> Vec<Notice> {
        std::mem::take(&mut *lock(&self.notices))
    }

    /// Gives the statement its whole time again. Each `FETCH` of a cursor has a limit of its own.
    pub(crate) fn restart_timer(&self) {
        *lock(&self.deadline) = Instant::now() + self.options.timeout;
    }

    /// Does work until the time is over, or the user cancels.
    pub(crate) async fn guard<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut cancels = self.cancels.clone();
        let deadline = *lock(&self.deadline);
        tokio::select! {
            biased;
            _ = cancels.changed() => fail(ErrorKind::Interrupted, "the query was cancelled"),
            () = sleep_until(deadline) => Err(wrap(QueryError::timeout(self.options.timeout))),
            result = work => result,
        }
    }
}

//! Special rules for the system logs: the name list, the operators' commands, and the audit notes.
//!
//! Invariant: replicas of a system log reject removal, trimming and invalid events, whatever rights the caller
//! has.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use net_node::NodeId;
use net_reconcile::{Failed, Freeze};

use crate::limits::{MAX_NOTES, MAX_NOTES_BYTES};
use crate::names::{Change, NAMES, Names};
use crate::protocol::{Append, LogsResult};
use crate::{Log, Logs, LogsError, Manifest, Settings};

/// The log of what operators command. It keeps all events, because its readers need all of them.
pub const ADMIN_LOG: &str = "sys/admin";
/// The log of what only the audit shows. It drops old events.
pub const NOTES_LOG: &str = "sys/notes";
/// Start of the names of logs with the histories of daemons.
pub(crate) const HISTORIES: &str = "daemon/";

/// Says whether an event is a valid entry for [`ADMIN_LOG`] or [`NOTES_LOG`].
pub type EntryCheck = Arc<dyn Fn(&Bytes) -> bool + Send + Sync>;
/// Gives such an entry the name in its sender's token, in place of any name that it has. Other events stay as
/// they are.
pub type EntryStamp = Arc<dyn Fn(&Bytes, Option<&str>) -> Bytes + Send + Sync>;

/// What [`ADMIN_LOG`] says about who may change a mesh.
#[derive(Clone, Debug, Default)]
pub struct Authority {
    /// The names of the operators.
    pub operators: Vec<String>,
    /// Present while nothing may change.
    pub freeze: Option<Freeze>,
}

/// Reads [`ADMIN_LOG`] to its end.
pub type ReadAuthority =
    Arc<dyn Fn(Logs) -> BoxFuture<'static, Result<Authority, LogsError>> + Send + Sync>;

impl From<&LogsError> for Failed {
    fn from(error: &LogsError) -> Self {
        match error {
            LogsError::NotFound { .. } | LogsError::Settings(_) => Self::Invalid,
            LogsError::Denied(_) => Self::Denied,
            _ => Self::Uncertain,
        }
    }
}

fn denied(what: &str, name: &str) -> LogsError {
    LogsError::Denied(format!("cannot {what} {name}: the mesh maintains this log itself"))
}

pub(crate) fn is_system(name: &str) -> bool {
    [NAMES, ADMIN_LOG, NOTES_LOG].contains(&name)
}

/// Refuses to remove a system log, unless it has ended with a merge of two lists.
pub(crate) fn check_removal(log: &Manifest, names: &Names) -> LogsResult<()> {
    let is_replaced = names.is_displaced(log);
    if is_system(&log.name) && !is_replaced { Err(denied("remove", &log.name)) } else { Ok(()) }
}

/// Refuses to drop events of a system log.
pub(crate) fn check_trim(name: &str) -> LogsResult<()> {
    if is_system(name) { Err(denied("trim", name)) } else { Ok(()) }
}

/// Refuses events that the readers of a system log would reject.
pub(crate) fn check_events(
    name: &str,
    events: &[Bytes],
    check: Option<&EntryCheck>,
) -> LogsResult<()> {
    let is_valid = match name {
        NAMES => events.iter().all(|event| serde_json::from_slice::<Change>(event).is_ok()),
        ADMIN_LOG | NOTES_LOG => check.is_none_or(|check| events.iter().all(&**check)),
        _ => true,
    };
    if is_valid { Ok(()) } else { Err(denied("append to", name)) }
}

/// The settings with which a log is created.
pub(crate) fn settings_for(name: &str, settings: Settings) -> Settings {
    match name {
        ADMIN_LOG => Settings::default(),
        NOTES_LOG => {
            Settings { keep_events: MAX_NOTES, keep_bytes: MAX_NOTES_BYTES, ..Settings::default() }
        }
        _ => settings,
    }
}

impl Logs {
    /// Refuses to change a log while the mesh is frozen.
    pub(crate) async fn check_freeze(&self, what: &str, name: &str) -> LogsResult<()> {
        match &self.reconciler.current_conditions().await.freeze {
            Some(freeze) => Err(LogsError::Denied(format!(
                "cannot {what} {name}: {freeze}. End the freeze with `aspen admin thaw`"
            ))),
            None => Ok(()),
        }
    }

    /// Notes for the audit what a caller has had this node do with a log, which its id may stand for. `verb` is
    /// in the present and in the past, and `rest` follows the name of the log.
    pub(crate) async fn audited<T>(
        &self,
        caller: NodeId,
        (verb, log, rest): ([&str; 2], &str, String),
        work: impl Future<Output = LogsResult<T>>,
    ) -> LogsResult<T> {
        let name = self.name_of(log).unwrap_or_else(|| log.to_owned());
        self.audit.record(caller, (verb, format!("the log {name}{rest}")), work).await
    }

    /// Names the client in the entries that it appends to the logs of operators.
    pub(crate) async fn stamp(
        &self,
        client: NodeId,
        append: &mut Append,
        stamp: &EntryStamp,
    ) -> LogsResult<()> {
        if append.is_import && self.name_of(&append.log_id).is_none() {
            // This waits for the newest list.
            self.is_listed(&append.log).await?;
        }
        // The name in the request proves nothing, so an unknown id may be that of a system log.
        if self.name_of(&append.log_id).is_some_and(|name| !is_system(&name)) {
            return Ok(());
        }
        if append.is_import {
            let text =
                format!("cannot import into {}: it is a system log, or was removed", append.log);
            return Err(LogsError::Denied(text));
        }
        let holder = self.audit.holder(client);
        append.events.iter_mut().for_each(|event| *event = stamp(event, holder.as_deref()));
        Ok(())
    }

    /// Refuses a client that wants to change a log which only nodes write: the list of names, or the history of
    /// a daemon.
    pub(crate) fn check_client(&self, what: &str, id: &str) -> LogsResult<()> {
        let home = self.registry.as_ref().and_then(|registry| registry.home());
        if home.is_some_and(|home| home.id.eq_ignore_ascii_case(id)) {
            return Err(denied(what, NAMES));
        }
        match self.name_of(id) {
            Some(name) if name.starts_with(HISTORIES) => Err(denied(what, &name)),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the list of logs has a name, as a majority has decided. For a node that stores logs.
    #[net_task::boxed]
    pub async fn is_listed(&self, name: &str) -> Result<bool, LogsError> {
        let registry = self.registry.as_ref().ok_or(LogsError::TooFewNodes { have: 0, need: 1 })?;
        self.catch_up(registry, "read the list of logs").await?;
        Ok(registry.names().get(name).is_some())
    }

    /// Waits until the list of logs that this node follows has a log of this name, with another id than
    /// `known`. Asks no other node. Never returns on a node that stores no logs.
    #[net_task::boxed]
    pub async fn listed(&self, name: &str, known: Option<&str>) -> Log {
        let Some(registry) = &self.registry else { return std::future::pending().await };
        let find = |names: &Names| names.get(name).map(|log| log.id.clone());
        let mut changes = registry.changes();
        loop {
            changes.borrow_and_update();
            let found = find(&registry.names()).filter(|id| Some(id.as_str()) != known);
            if let Some(id) = found {
                return Log::new(self.clone(), name.to_owned(), id);
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }
}

//! Authorizes the console's access to blobs, logs and daemons.
//!
//! These mesh services check node identities and not tokens, and this node has all rights there. So pages get
//! their handles only from this module, which applies the same check as for `aspen`.

use std::collections::BTreeMap;

use aspen_api::cluster::GetMembers;
use aspen_api::{ApiError, ErrorCode, Prefix, Request, Role, Scope, invalid};
use aspen_blobs::{OpenBlobs, Rights};
use aspen_console_ui::limits::ACTION_LINE_LIFE;
use aspen_console_ui::text::visible;
use aspen_console_ui::{Fields, Person, Visit};
use aspen_logs::{Intent, OpenLogs, is_internal};
use net_blobs::Blobs;
use net_daemons::{Daemons, history_of};
use net_redex::{LogSummary, Logs};
use net_types::{Exit, Failure, NodeId};

use crate::limits::MESH_TIMEOUT;

/// An error of the mesh as an error of a page.
pub(crate) fn failed(error: impl Into<Failure>) -> ApiError {
    let Failure { exit, message, .. } = error.into();
    let code = match exit {
        Exit::NotFound => ErrorCode::NotFound,
        Exit::Denied => ErrorCode::Forbidden,
        Exit::Usage => ErrorCode::InvalidRequest,
        Exit::Timeout => ErrorCode::Timeout,
        Exit::NotConnected | Exit::Unavailable => ErrorCode::ServiceUnavailable,
        Exit::Done | Exit::Failed | Exit::Exists | Exit::Declined | Exit::Command(_) => {
            ErrorCode::Conflict
        }
    };
    ApiError::new(code, message)
}

pub(crate) fn blobs(visit: &Visit, rights: Rights) -> Result<Blobs, ApiError> {
    visit.person.require(&OpenBlobs { rights }.needs())?;
    Ok(visit.site.blobs.for_team(visit.person.team()))
}

/// The name of a log or a daemon, in the one spelling that rights know.
pub(crate) fn name_of(fields: &Fields) -> Result<String, ApiError> {
    Ok(fields.required::<String>("name")?.to_ascii_lowercase())
}

fn require(visit: &Visit, name: &str, want: fn(Prefix) -> Intent) -> Result<(), ApiError> {
    let prefix =
        Prefix::new(name.to_ascii_lowercase()).map_err(|error| invalid(error.to_string()))?;
    visit.person.require(&OpenLogs { wants: vec![want(prefix)] }.needs())
}

fn all_logs(visit: &Visit) -> Result<Logs, ApiError> {
    let logs = visit.site.logs.get().ok_or_else(|| {
        ApiError::new(ErrorCode::ServiceUnavailable, "the member is starting. Try again")
    })?;
    Ok(logs.for_team(visit.person.team()).with_timeout(MESH_TIMEOUT))
}

/// Whether rights over names say nothing about a log: it is internal, or the name can be the id of any log.
fn is_special(log: &str) -> bool {
    is_internal(log) || log.len() == 32 && log.bytes().all(|digit| digit.is_ascii_hexdigit())
}

pub(crate) fn to_read(visit: &Visit, log: &str) -> Result<Logs, ApiError> {
    match log.strip_prefix(&history_of("")) {
        Some(daemon) => require(visit, daemon, |prefix| Intent::ReadDaemons { prefix })?,
        None if is_special(log) => require(visit, log, |_| Intent::Operate {})?,
        None => require(visit, log, |prefix| Intent::Read { prefix })?,
    }
    all_logs(visit)
}

pub(crate) fn to_append(visit: &Visit, log: &str) -> Result<Logs, ApiError> {
    if is_special(log) {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            "the name is an id, or for the cluster's own use. Choose another name",
        ));
    }
    require(visit, log, |prefix| Intent::Write { prefix })?;
    all_logs(visit)
}

pub(crate) fn to_consume(visit: &Visit, log: &str) -> Result<Logs, ApiError> {
    require(visit, log, |prefix| Intent::Consume { prefix })?;
    to_read(visit, log)
}

/// Whether the person has a role for any name of a scope.
pub(crate) fn has_role(visit: &Visit, role: Role, scope: Scope) -> bool {
    let Person::Holder(_, token) = &visit.person else { return visit.person.is_admin() };
    token
        .grant
        .named_rights()
        .is_none_or(|all| all.iter().any(|it| it.allows(role, scope, &it.prefix)))
}

/// The logs that the person may read, by name. The histories of daemons are among them.
pub(crate) async fn readable_logs(visit: &Visit) -> Result<Vec<LogSummary>, ApiError> {
    let (mut logs, _) = all_logs(visit)?.list().await.map_err(failed)?;
    logs.retain(|log| !log.is_nameless && to_read(visit, &log.manifest.name).is_ok());
    Ok(logs)
}

pub(crate) fn daemons(visit: &Visit, daemon: &str) -> Result<Daemons, ApiError> {
    require(visit, daemon, |prefix| Intent::Daemons { prefix })?;
    daemons_to_read(visit, daemon)
}

pub(crate) fn daemons_to_read(visit: &Visit, daemon: &str) -> Result<Daemons, ApiError> {
    require(visit, daemon, |prefix| Intent::ReadDaemons { prefix })?;
    Ok(Daemons::through(&visit.site.mesh, visit.site.mesh.node_id()))
}

/// Notes who asks for a change, before the change. The mesh notes its outcome under the name of this member.
pub(crate) async fn audit(visit: &Visit, what: String) -> Result<(), ApiError> {
    let holder = if let Person::Holder(_, token) = &visit.person {
        token.holder.clone()
    } else {
        String::new()
    };
    let line = (holder, format!("ask the console to {what}"), true);
    visit.mark_audited();
    match visit.site.member.audit(vec![line.clone()], ACTION_LINE_LIFE).await {
        // As for requests: removing a file is a way out of full disks.
        Err(error) if error.code.is_out_of_space() => {
            tracing::warn!(?line, "the store has no space for this line of the audit");
            Ok(())
        }
        written => written,
    }
}

/// The names of the members, by their ids in the mesh.
pub(crate) struct Members(pub(crate) BTreeMap<u64, String>);

impl Members {
    pub(crate) async fn of(visit: &Visit) -> Result<Self, ApiError> {
        let told = visit.ask(GetMembers { asker: None }).await?;
        Ok(Self(
            told.state
                .nodes
                .iter()
                .map(|it| (it.addr.entity_id.node_id().0, visible(told.name(it.node_id))))
                .collect(),
        ))
    }

    pub(crate) fn names(&self, nodes: impl IntoIterator<Item = u64>) -> String {
        let name = |node| self.0.get(&node).cloned().unwrap_or_else(|| NodeId(node).to_string());
        let mut names: Vec<_> = nodes.into_iter().map(name).collect();
        names.sort();
        if names.is_empty() { "–".to_owned() } else { names.join(", ") }
    }

    /// A text of the mesh with names in place of ids.
    pub(crate) fn rename(&self, text: &str) -> String {
        self.0.iter().fold(visible(text), |text, (node, name)| {
            text.replace(&NodeId(*node).to_string(), name)
        })
    }
}

//! The errors that stop a node from running, with advice for its operator.

use std::borrow::Cow;
use std::error::Error;
use std::io::{self, ErrorKind};

use aspen_api::MemberId;
use aspen_api::service::RegistryError;
use aspen_cluster::disk::LockError;
use aspen_cluster::log::LogError;
use aspen_cluster::{Refused, StartError};
use aspen_listener::WebError;
use net_host::HostError;
use net_listener::OpenError;
use net_node::{BindError, ServeError};
use thiserror::Error;

use crate::node::identity::IdentityError;
use crate::node::settings::SettingsError;

/// Why a node does not run.
#[derive(Debug, Error)]
pub(crate) enum RunError {
    /// Two systems declare tables that conflict.
    #[error("this program was built with a fault: {0}")]
    Tables(String),
    /// The data folder cannot be used.
    #[error("data folder {path}: {source}")]
    Folder { path: String, source: io::Error },
    /// Another process has it, or that cannot be found out.
    #[error("data folder {path}: {source}")]
    Locked { path: String, source: LockError },
    /// It has rows or logs that this version cannot read.
    #[error(
        "data folder {path}: an older version wrote it, and this version cannot read it. Keep the \
         folder: it has all keys and secrets, and the older program still runs on it. Start this version with a new \
         --data-dir, and copy the data with `aspen`"
    )]
    OlderFolder { path: String },
    /// The identity cannot be used.
    #[error("data folder: {0}")]
    Identity(#[from] IdentityError),
    /// The mesh did not start.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The port by which other members know the node is taken.
    #[error(
        "{0}; it is the port at which the other members reach this node: stop the program that uses it, especially \
         if it is a copy of this node, or name another with --bind-port, which the members are told"
    )]
    KnownPort(BindError),
    /// Log or state cannot be used.
    #[error("{source}")]
    Start { node: MemberId, source: StartError },
    /// The backup to restore cannot be read.
    #[error("cannot restore: {0}")]
    Backup(#[from] net_backup::BackupError),
    /// The settings cannot be used.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// `init` or `join` cannot work as it was typed.
    #[error("{0}")]
    Setup(String),
    /// `init` or `join` has failed, and may work if it is repeated.
    #[error("{0}")]
    Unfinished(String),
    /// A service name is taken.
    #[error(transparent)]
    Serve(#[from] ServeError),
    /// The program's services do not fit together.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// Two parts measure under one name.
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
    /// A service did not start.
    #[error("a service did not start: {0}")]
    Service(aspen_api::ApiError),
    /// The logs, blobs or daemons of the data folder cannot be used.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The pages of the HTTP port do not fit together.
    #[error(transparent)]
    Web(#[from] WebError),
    /// A server cannot listen on its address.
    #[error(transparent)]
    Listener(#[from] OpenError),
    /// The new cluster did not form.
    #[error("cannot create the new cluster: {0}")]
    Init(aspen_api::ApiError),
    /// The ticket cannot be written.
    #[error("cannot write the ticket file: {0}")]
    Ticket(#[source] io::Error),
    /// The root token cannot be written.
    #[error("--output-root-token: {0}")]
    RootToken(io::Error),
    /// A cluster is to be recovered that needs none of it.
    #[error(
        "the quorum is not lost: the member at {0} takes writes, and this node would begin a second \
         cluster beside it; start this node as always, or replace it. If the machines went back in time, add \
         --keep-members"
    )]
    NotLost(String),
    /// The operator has not agreed to a recovery.
    #[error("nothing was changed. To give up the data that only other members have, add --yes")]
    Unconfirmed,
    /// The other members know another process, or a later state of the folder.
    #[error("{why}")]
    Refused { node: MemberId, why: Refused },
    /// The cluster has a later era.
    #[error(
        "the cluster was recovered or restored without this node, so this node must not serve its old data. To \
         add the machine again, run \"aspen join\" here, with a new invitation from \"aspen cluster invite\". If \
         this node has the right data, switch the other cluster off, and run \"aspen cluster recover \
         --keep-members\" and then \"aspen cluster rotate-keys --all\" here"
    )]
    Superseded,
    /// The servers do not list this agent.
    #[error(
        "this agent is not a member of its cluster any more. Switch it off, or add it again: run \"aspen join \
         --agent\" here, with a new invitation from \"aspen cluster invite --agent\""
    )]
    AgentRemoved,
    /// The cluster's feature level is above that of this agent.
    #[error(
        "this agent runs version {}, and its cluster has finished the upgrade to a newer one. Install the \
         version that the servers run",
        env!("CARGO_PKG_VERSION")
    )]
    AgentTooOld,
    /// The cluster has a later era, which the next start joins.
    #[error("the cluster was recovered. Start this node again, and it joins by itself")]
    Rejoins,
    /// The node cannot go on.
    #[error(
        "consensus has ended: {0}; if the data disk is full or failing, nothing that was acknowledged \
         is lost: see to that, then start again. If the disk is sound and this recurs, replace the node"
    )]
    Ended(String),
    /// Signals cannot be caught.
    #[error("cannot catch signals: {0}")]
    Signal(io::Error),
}

impl RunError {
    /// What can be done about a reason of the system, which says only what happened.
    pub(crate) fn advice(&self) -> Cow<'static, str> {
        match self {
            Self::Start { node, source } if is_lost(source) => replace(*node).into(),
            Self::Refused { node, why: Refused::Outdated(_) } => replace(*node).into(),
            Self::Listener(error) => match self.reason() {
                Some(kind) => about_listener(error.name, kind),
                None => "".into(),
            },
            _ => self.short_advice().into(),
        }
    }

    fn short_advice(&self) -> &'static str {
        match self {
            Self::Start { source: StartError::Log(LogError::Foreign), .. } => {
                "; node_key or node_id changed: restore them, or start with an empty folder"
            }
            Self::Locked { source: LockError::Held, .. } => {
                "; stop it, or choose another folder with --data-dir"
            }
            Self::Refused { .. } => {
                "; each node needs a folder of its own: for one more, run \"aspen join\" on an \
                 empty folder; to move this one, stop the other process first"
            }
            // These say it themselves.
            Self::Identity(IdentityError::Key(_)) => "",
            Self::Bind(_) => self.reason().map_or("", about_udp),
            Self::Folder { .. }
            | Self::Locked { .. }
            | Self::Identity(_)
            | Self::Start { .. }
            | Self::Ticket(_)
            | Self::RootToken(_) => self.reason().map_or("", about_a_folder),
            // These name what is wrong with something other than a file.
            Self::KnownPort(_)
            | Self::Backup(_)
            | Self::Settings(_)
            | Self::Listener(_)
            | Self::Serve(_)
            | Self::Registry(_)
            | Self::Web(_)
            | Self::Metrics(_)
            | Self::Service(_)
            | Self::Host(_)
            | Self::Init(_)
            | Self::NotLost(_)
            | Self::Setup(_)
            | Self::Unfinished(_)
            | Self::AgentRemoved
            | Self::AgentTooOld
            | Self::Superseded
            | Self::Rejoins
            | Self::Unconfirmed
            | Self::OlderFolder { .. }
            | Self::Ended(_)
            | Self::Tables(_)
            | Self::Signal(_) => "",
        }
    }

    /// What the system refused.
    fn reason(&self) -> Option<ErrorKind> {
        let mut reason: Option<&dyn Error> = Some(self);
        while let Some(error) = reason {
            if let Some(refusal) = error.downcast_ref::<io::Error>() {
                return Some(refusal.kind());
            }
            reason = error.source();
        }
        None
    }
}

/// Whether a part of what the node has promised with is gone.
fn is_lost(error: &StartError) -> bool {
    match error {
        StartError::Inconsistent(_) => true,
        StartError::State(error) => error.is_damage(),
        StartError::Log(error) => matches!(
            error,
            LogError::Corrupt { .. }
                | LogError::BadSegmentHeader { .. }
                | LogError::Missing { .. }
                | LogError::Outdated { .. }
        ),
        StartError::Io(_) | StartError::Config(_) | StartError::TokensRequired => false,
    }
}

/// What to do with a node whose folder is lost.
fn replace(node: MemberId) -> String {
    format!(
        "; a member that forgets what it acknowledged could undo it for all, so this one does not \
         start: bring its whole data folder back as it was when the node stopped, or replace the \
         node: run \"aspen cluster expunge {node}\" on another member, empty the folder, and run \
         \"aspen join\" with a new invitation. If most machines went back in time, as with snapshots, run \
         \"aspen cluster recover --keep-members\" on the one with the newest data"
    )
}

fn about_udp(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::AddrInUse => {
            "; another process uses the port: stop it, or choose another port with --bind-port"
        }
        ErrorKind::AddrNotAvailable => {
            "; this machine does not have the address: pass one of its addresses with --host, or 0.0.0.0 \
             for all. If a cloud maps the address to this machine, pass it with --advertise"
        }
        ErrorKind::PermissionDenied => "; choose a port above 1023 with --bind-port",
        _ => "",
    }
}

fn about_listener(name: &str, kind: ErrorKind) -> Cow<'static, str> {
    match kind {
        ErrorKind::AddrNotAvailable => {
            "; this machine does not have the address: pass one of its addresses with --http-host"
                .into()
        }
        _ => format!("; choose another with --{name}-port").into(),
    }
}

fn about_a_folder(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::StorageFull => {
            "; nothing that was acknowledged is lost: free some space, then start again"
        }
        ErrorKind::PermissionDenied => {
            "; run the node as the folder's owner, or choose another folder with --data-dir"
        }
        ErrorKind::ReadOnlyFilesystem => {
            "; the disk is read-only: mount it writable, or choose another folder with --data-dir"
        }
        ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
            "; it is not a folder: choose another with --data-dir"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_fits_what_was_refused() {
        let path = || "d".to_owned();
        let io = |kind| io::Error::from(kind);
        let addr = "10.0.0.1:7000".parse().unwrap();
        let bind = |kind| RunError::Bind(BindError::Socket { addr, source: io(kind) });
        let folder = |kind| RunError::Folder { path: path(), source: io(kind) };
        let of = |name, kind| RunError::Listener(OpenError { name, addr, source: io(kind) });
        let listener = |kind| of("http", kind);
        let lock = |source| RunError::Locked { path: path(), source };
        for (error, advice) in [
            (bind(ErrorKind::AddrInUse), "another process uses the port"),
            (bind(ErrorKind::AddrNotAvailable), "--host"),
            (bind(ErrorKind::PermissionDenied), "--bind-port"),
            (folder(ErrorKind::ReadOnlyFilesystem), "mount it writable"),
            (folder(ErrorKind::PermissionDenied), "as the folder's owner"),
            (RunError::Ticket(io(ErrorKind::PermissionDenied)), "as the folder's owner"),
            (lock(LockError::Held), "stop it"),
            (lock(LockError::Io(io(ErrorKind::PermissionDenied))), "as the folder's owner"),
            (listener(ErrorKind::AddrInUse), "--http-port"),
            (of("etcd", ErrorKind::AddrInUse), "--etcd-port"),
            (of("s3", ErrorKind::AddrInUse), "--s3-port"),
            (listener(ErrorKind::AddrNotAvailable), "--http-host"),
        ] {
            assert!(error.advice().contains(advice), "{error}{}", error.advice());
        }
    }
}

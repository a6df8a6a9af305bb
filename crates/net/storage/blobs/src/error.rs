//! Errors of blob operations. Nodes send these errors to each other.

use net_disk::OverQuota;
use net_node::{RpcError, STOPPING, Status};
use net_types::{Exit, Failure, QuotaExceeded};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::BlobHash;

/// Why something with a blob failed.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum BlobError {
    /// No node that answers has the blob.
    #[error("no blob {0}")]
    NotFound(BlobHash),
    /// Nodes have the blob, but none of them has this piece.
    #[error("the blob {0} is damaged: no node that answers has all of it")]
    Incomplete(BlobHash),
    /// The tree of a blob breaks the rules of its format.
    #[error("the blob {0} is malformed")]
    Malformed(BlobHash),
    /// A folder was asked for as a file.
    #[error("{0} is a folder, not a file")]
    IsFolder(BlobHash),
    /// A file was asked for as a folder.
    #[error("{0} is a file, not a folder")]
    IsFile(BlobHash),
    /// Fewer nodes have stored the blob than were asked for.
    #[error("{have} of {need} nodes have stored the blob{why}")]
    TooFewReplicas {
        /// Nodes that have stored it.
        have: usize,
        /// Nodes that were asked for.
        need: usize,
        /// What the last other node said, behind a colon, or nothing.
        why: String,
    },
    /// A name, a number of replicas or a path is not allowed.
    #[error("{0}")]
    Invalid(String),
    /// There is something at the destination already.
    #[error("{0} exists already")]
    Exists(String),
    /// The node does not answer this one.
    #[error("node {0} does not let this node use its blobs")]
    Denied(String),
    /// A system of the cluster keeps the blob by this name, and releases it itself.
    #[error(
        "the cluster keeps this blob by the name {0:?}, and releases it once nothing needs it. To release a name of \
         your own, say which"
    )]
    InUse(String),
    /// A disk has no free space.
    #[error("the disk of node {0} is almost full")]
    DiskFull(String),
    /// A team would exceed its quota of a node's disk.
    #[error("{0}")]
    QuotaExceeded(String),
    /// A file cannot be read or written.
    #[error("{0}")]
    Storage(String),
    /// A node does not answer.
    #[error("{0}")]
    Unreachable(String),
}

impl BlobError {
    /// Whether the same question may have an answer a moment later.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable(_))
    }
}

impl From<RpcError> for BlobError {
    fn from(error: RpcError) -> Self {
        match error {
            RpcError::ServerError { status: Status::NOT_FOUND, .. } => {
                Self::Invalid("the node does not store blobs".to_owned())
            }
            RpcError::ServerError { ref kind, .. } if kind == STOPPING => {
                Self::Unreachable(error.explanation())
            }
            RpcError::Timeout
            | RpcError::NoRoute(_)
            | RpcError::Transport
            | RpcError::Backpressure => Self::Unreachable(error.explanation()),
            error => Self::Storage(error.explanation()),
        }
    }
}

impl From<std::io::Error> for BlobError {
    fn from(error: std::io::Error) -> Self {
        Self::Storage(error.to_string())
    }
}

impl BlobError {
    /// The error for blobs that do not fit into a team's quota.
    pub fn over_quota(over: OverQuota, team: &str, node: impl std::fmt::Display) -> Self {
        let advice = "Trim logs, or delete large values, jobs, objects or repositories; these and failed uploads \
                      count for up to two more hours. Or ask an administrator to run \"blob unpin\" and \"blob gc\", \
                      or for a larger disk";
        Self::QuotaExceeded(over.explain(team, node, advice).0)
    }
}

impl From<BlobError> for Failure {
    fn from(error: BlobError) -> Self {
        let exit = match error {
            BlobError::NotFound(_) => Exit::NotFound,
            BlobError::Exists(_) => Exit::Exists,
            BlobError::Denied(_) => Exit::Denied,
            BlobError::Invalid(_) | BlobError::IsFolder(_) | BlobError::IsFile(_) => Exit::Usage,
            BlobError::Unreachable(_) => Exit::NotConnected,
            BlobError::QuotaExceeded(text) => return QuotaExceeded(text).into(),
            BlobError::Incomplete(_)
            | BlobError::Malformed(_)
            | BlobError::InUse(_)
            | BlobError::TooFewReplicas { .. }
            | BlobError::DiskFull(_)
            | BlobError::Storage(_) => Exit::Failed,
        };
        let help = match error {
            BlobError::NotFound(_) => ". List blobs with: aspen blob ls",
            BlobError::IsFolder(_) => ". Receive it with: aspen blob recv-dir",
            BlobError::IsFile(_) => ". Receive it with: aspen blob get",
            _ => "",
        };
        Self::new(exit, format!("{error}{help}"))
    }
}

//! The [`Catalog`] trait, through which a program authorizes callers and adds its own SQL tables.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use net_sql_wire::{ErrorKind, PageWriter, QueryError, QueryResult, Scan, TableSchema};
use net_types::{Exit, Failure, NodeId};
use serde::{Deserialize, Serialize};

/// Who asks. Replicas get them too, and check them again.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Credentials {
    /// The identity of the caller's session. The client of a foreign protocol has none.
    pub entity: Option<[u8; 32]>,
    /// The record of its token.
    pub token: Option<Bytes>,
}

/// Things of the mesh that need a right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The log with this name.
    Log(&'a str),
    /// The daemon with this name.
    Daemon(&'a str),
    /// The audit, and the list of all blobs.
    Operations,
}

/// Checks callers.
#[async_trait]
pub trait Catalog: Send + Sync {
    /// The data for one statement of a caller. It must be cheap: nodes also call it to notice revocations.
    async fn view(&self, caller: &Credentials) -> QueryResult<Arc<dyn View>>;

    /// Whether a node may send steps in the name of a caller.
    fn is_member(&self, node: NodeId) -> bool;
}

/// The data that a caller may read. All of its scans see one revision.
#[async_trait]
pub trait View: Send + Sync {
    /// The team whose quota of engines the caller uses; `None` for an administrator.
    fn team(&self) -> Option<String> {
        None
    }

    /// Whether the caller may read something of the mesh.
    fn may_read(&self, resource: Resource<'_>) -> bool;

    /// Whether the caller sees the tables of the mesh, such as `nodes`.
    fn has_mesh_tables(&self) -> bool {
        true
    }

    /// Its own tables. Tables with one name have the same columns, and appear as one.
    fn tables(&self) -> Vec<TableSchema> {
        Vec::new()
    }

    /// A cursor for each of its tables with the scan's name.
    async fn open(self: Arc<Self>, _scan: &Scan) -> QueryResult<Vec<Box<dyn Cursor>>> {
        Ok(Vec::new())
    }
}

/// Reads a table page by page.
#[async_trait]
pub trait Cursor: Send {
    /// How it reads, for `EXPLAIN`.
    fn plan(&self) -> String {
        "all rows".to_owned()
    }

    /// Adds the next rows, and says whether more may follow.
    async fn fill(&mut self, page: &mut PageWriter<'_>) -> QueryResult<bool>;
}

/// A mesh without tokens: each holder of its secret reads everything.
pub struct OpenMesh;

#[async_trait]
impl Catalog for OpenMesh {
    async fn view(&self, _: &Credentials) -> QueryResult<Arc<dyn View>> {
        Ok(Arc::new(Self))
    }

    fn is_member(&self, _: NodeId) -> bool {
        true
    }
}

impl View for OpenMesh {
    fn may_read(&self, _: Resource<'_>) -> bool {
        true
    }
}

/// The error of a query whose data cannot be read.
pub fn query_error(error: impl Into<Failure>) -> QueryError {
    let Failure { exit, message, .. } = error.into();
    let kind = match exit {
        Exit::Denied => ErrorKind::Denied,
        Exit::Usage => ErrorKind::Invalid,
        _ => ErrorKind::Unavailable,
    };
    kind.error(message)
}

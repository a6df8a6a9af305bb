//! The SDK's operations for the task and memory collections that are stored in logs.

use std::sync::Arc;

use futures_util::{Stream, stream};
use net_db::{
    Changes, DbError, Memory as Row, MemoryQuery, NetDb, Order, Task as TaskRow, TaskQuery,
};

use crate::{Error, ErrorKind, Items, operations, record};

/// Something to do.
#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    /// Its number, from 1.
    pub id: u64,
    /// The title.
    pub title: String,
    /// Whether it is done.
    pub done: bool,
    /// When it was created, in seconds since 1970.
    pub created: f64,
    /// When it changed last.
    pub updated: f64,
}

/// Something that agents remember.
#[derive(Clone, Debug, PartialEq)]
pub struct Memory {
    /// Its number, from 1.
    pub id: u64,
    /// The text.
    pub content: String,
    /// Words to find it by.
    pub tags: Vec<String>,
    /// Where it comes from.
    pub source: String,
    /// Whether it is pinned.
    pub pinned: bool,
    /// When it was created, in seconds since 1970.
    pub created: f64,
    /// When it changed last.
    pub updated: f64,
}

record! {
    Task { id, title, done, created, updated }
    Memory { id, content, tags, source, pinned, created, updated }
}

pub(crate) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

impl From<&TaskRow> for Task {
    fn from(row: &TaskRow) -> Self {
        let created = seconds(row.created_ms);
        let updated = seconds(row.updated_ms);
        Self { id: row.id, title: row.title.clone(), done: row.done, created, updated }
    }
}

impl From<&Row> for Memory {
    fn from(row: &Row) -> Self {
        Self {
            id: row.id,
            content: row.content.clone(),
            tags: row.tags.clone(),
            source: row.source.clone(),
            pinned: row.pinned,
            created: seconds(row.created_ms),
            updated: seconds(row.updated_ms),
        }
    }
}

impl From<DbError> for Error {
    fn from(error: DbError) -> Self {
        let kind = match error {
            DbError::Log(error) => return error.into(),
            DbError::NotFound { .. } => ErrorKind::NotFound,
            DbError::Timeout { .. } => ErrorKind::TimedOut,
            DbError::Invalid(_) | DbError::WrongLog => ErrorKind::InvalidArgument,
            DbError::TooManyWaiters => ErrorKind::Unavailable,
            DbError::Stopped { .. } | DbError::Skipped(_) | DbError::Snapshot(_) => {
                ErrorKind::Internal
            }
        };
        Self::new(kind, error.to_string())
    }
}

fn order(name: Option<&str>) -> Result<Order, Error> {
    match name {
        None | Some("created") => Ok(Order::Created),
        Some("newest") => Ok(Order::CreatedDown),
        Some("updated") => Ok(Order::Updated),
        Some(other) => {
            let error = Error::new(ErrorKind::InvalidArgument, format!("no order {other:?}"));
            Err(error.with_hint("Use created, newest or updated"))
        }
    }
}

/// The numbers after the last event of a collection, each time that it has changed.
fn told(changes: Changes) -> impl Stream<Item = Result<u64, Error>> + Send + 'static {
    stream::unfold(changes, |mut changes| async { Some((Ok(changes.next().await?), changes)) })
}

/// The tasks of the mesh. A read sees everything that any node wrote before.
pub(crate) struct OpenTasks(pub(crate) Arc<NetDb>);

operations! {
    "Tasks": OpenTasks as db {
        create(title: String) => Ok(db.0.tasks().await?.create(&title).await?.id);
        rename(id: u64, title: String) => {
            db.0.tasks().await?.rename(id, &title).await?;
            Ok(())
        };
        complete(id: u64) => {
            db.0.tasks().await?.complete(id).await?;
            Ok(())
        };
        delete(id: u64) => {
            db.0.tasks().await?.delete(id).await?;
            Ok(())
        };
        get(id: u64) => {
            let tasks = db.0.tasks().await?;
            tasks.refresh().await?;
            Ok(tasks.find_unique(id).map(|task| Task::from(&*task)))
        };
        find(
            title: Option<String>,
            done: Option<bool>,
            order_by: Option<String>,
            offset: Option<usize>,
            limit: Option<usize>,
        ) => {
            let order = order(order_by.as_deref())?;
            let tasks = db.0.tasks().await?;
            tasks.refresh().await?;
            let query = TaskQuery { done, title, order, offset: offset.unwrap_or(0), limit };
            Ok(tasks.find_many(&query).iter().map(|task| Task::from(&**task)).collect::<Vec<_>>())
        };
        changes() => Ok(Items::new(told(db.0.tasks().await?.changes())));
    }
}

/// The memories of the mesh. A read sees everything that any node wrote before.
pub(crate) struct OpenMemories(pub(crate) Arc<NetDb>);

operations! {
    "Memories": OpenMemories as db {
        create(content: String, tags: Option<Vec<String>>, source: Option<String>) => {
            let tags = tags.unwrap_or_default();
            let source = source.unwrap_or_default();
            Ok(db.0.memories().await?.create(&content, &tags, &source).await?.id)
        };
        retag(id: u64, tags: Vec<String>) => {
            db.0.memories().await?.retag(id, &tags).await?;
            Ok(())
        };
        pin(id: u64) => {
            db.0.memories().await?.pin(id).await?;
            Ok(())
        };
        unpin(id: u64) => {
            db.0.memories().await?.unpin(id).await?;
            Ok(())
        };
        delete(id: u64) => {
            db.0.memories().await?.delete(id).await?;
            Ok(())
        };
        get(id: u64) => {
            let memories = db.0.memories().await?;
            memories.refresh().await?;
            Ok(memories.find_unique(id).map(|memory| Memory::from(&*memory)))
        };
        find(
            text: Option<String>,
            all_tags: Option<Vec<String>>,
            any_tag: Option<Vec<String>>,
            pinned: Option<bool>,
            order_by: Option<String>,
            offset: Option<usize>,
            limit: Option<usize>,
        ) => {
            let query = MemoryQuery {
                text,
                all_tags: all_tags.unwrap_or_default(),
                any_tag: any_tag.unwrap_or_default(),
                pinned,
                order: order(order_by.as_deref())?,
                offset: offset.unwrap_or(0),
                limit,
            };
            let memories = db.0.memories().await?;
            memories.refresh().await?;
            let found = memories.find_many(&query);
            Ok(found.iter().map(|memory| Memory::from(&**memory)).collect::<Vec<_>>())
        };
        changes() => Ok(Items::new(told(db.0.memories().await?.changes())));
    }
}

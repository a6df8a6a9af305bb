//! The collection of tasks: a to-do list.

use std::collections::BTreeMap;
use std::sync::Arc;

use net_wire::record;
use serde::{Deserialize, Serialize};

use crate::collection::{Collection, Write};
use crate::model::split_map;
use crate::query::{arrange, contains};
use crate::{Change, Changes, DbError, FoldError, Model, Order};

/// Maximum size of a title in bytes.
const MAX_TITLE_BYTES: usize = 1_024;

const CREATED: u8 = 1;
const RENAMED: u8 = 2;
const COMPLETED: u8 = 3;
const DELETED: u8 = 4;

record! {
    /// A new task.
    pub struct Created {
        /// Its title.
        pub title: String [MAX_TITLE_BYTES],
    }

    /// Another title.
    pub struct Renamed {
        /// The task.
        pub id: u64,
        /// Its title.
        pub title: String [MAX_TITLE_BYTES],
    }

    /// A task that is done or deleted.
    pub struct Chosen {
        /// The task.
        pub id: u64,
    }
}

/// A task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// Its number, from 1; never given to another task.
    pub id: u64,
    /// What is to be done.
    pub title: String,
    /// Whether it is done.
    pub done: bool,
    /// When it was created, Unix milliseconds.
    pub created_ms: u64,
    /// When it changed last.
    pub updated_ms: u64,
    /// Sequence number of the event that created it.
    pub seq: u64,
}

/// Which tasks to find.
#[derive(Clone, Debug, Default)]
pub struct TaskQuery {
    /// Only those that are done, or are not.
    pub done: Option<bool>,
    /// Only those with this text in their title, in any case of its letters.
    pub title: Option<String>,
    /// The order.
    pub order: Order,
    /// Tasks to leave out at the beginning.
    pub offset: usize,
    /// The most tasks to return.
    pub limit: Option<usize>,
}

/// All tasks.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TaskState {
    last_id: u64,
    tasks: BTreeMap<u64, Arc<Task>>,
}

impl TaskState {
    fn change(&mut self, id: u64, time: u64, change: impl FnOnce(&mut Task)) {
        // One that was deleted meanwhile stays so.
        if let Some(task) = self.tasks.get_mut(&id) {
            let task = Arc::make_mut(task);
            change(task);
            task.updated_ms = time;
        }
    }

    fn find(&self, query: &TaskQuery) -> Vec<Arc<Task>> {
        let is_fit = |task: &&Arc<Task>| {
            query.done.is_none_or(|done| task.done == done)
                && query.title.as_ref().is_none_or(|part| contains(&task.title, part))
        };
        let tasks = self.tasks.values().filter(is_fit).cloned();
        arrange(tasks, query.order, |task| task.updated_ms, query.offset, query.limit)
    }
}

impl Model for TaskState {
    const NAME: &str = "tasks";

    fn apply(&mut self, change: &Change) -> Result<(), FoldError> {
        let time = change.time.0;
        match change.dispatch {
            CREATED => {
                let title = change.body::<Created>()?.title;
                self.last_id += 1;
                let id = self.last_id;
                let seq = change.seq;
                let created_ms = time;
                let updated_ms = time;
                let task = Task { id, title, done: false, created_ms, updated_ms, seq };
                self.tasks.insert(id, Arc::new(task));
            }
            RENAMED => {
                let Renamed { id, title } = change.body()?;
                self.change(id, time, |task| task.title = title);
            }
            COMPLETED => {
                self.change(change.body::<Chosen>()?.id, time, |task| task.done = true);
            }
            DELETED => {
                self.tasks.remove(&change.body::<Chosen>()?.id);
            }
            _ => return Err(change.unknown()),
        }
        Ok(())
    }

    fn split(&mut self, bytes: usize) -> Option<Self> {
        let tasks = split_map(&mut self.tasks, bytes, |_, task| task.title.len() * 2 + 160)?;
        Some(Self { last_id: self.last_id, tasks })
    }

    fn merge(&mut self, rows: Self) {
        self.last_id = self.last_id.max(rows.last_id);
        self.tasks.extend(rows.tasks);
    }
}

/// The tasks of the mesh.
pub struct Tasks(pub(crate) Collection<TaskState>);

impl Tasks {
    async fn exists_or_fail(&self, id: u64) -> Result<(), DbError> {
        let key = ("task", &id.to_string()[..]);
        self.0.find(key, |state| state.tasks.get(&id).map(drop)).await
    }

    /// Creates a task; [`Write::id`] is its number, or 0 if another node has deleted it already.
    #[net_task::boxed]
    pub async fn create(&self, title: &str) -> Result<Write, DbError> {
        if title.trim().is_empty() {
            return Err(DbError::Invalid("the title is empty".to_owned()));
        }
        let token = self.0.write(CREATED, &Created { title: title.to_owned() }).await?;
        let is_new = |task: &&Arc<Task>| task.seq == token.seq();
        let id = self.0.read(|state| state.tasks.values().rev().find(is_new).map(|task| task.id));
        Ok(Write::new(id.unwrap_or_default(), token))
    }

    /// Changes the title.
    #[net_task::boxed]
    pub async fn rename(&self, id: u64, title: &str) -> Result<Write, DbError> {
        self.exists_or_fail(id).await?;
        let token = self.0.write(RENAMED, &Renamed { id, title: title.to_owned() }).await?;
        Ok(Write::new(id, token))
    }

    /// Marks a task as done.
    #[net_task::boxed]
    pub async fn complete(&self, id: u64) -> Result<Write, DbError> {
        self.exists_or_fail(id).await?;
        Ok(Write::new(id, self.0.write(COMPLETED, &Chosen { id }).await?))
    }

    /// Deletes a task.
    #[net_task::boxed]
    pub async fn delete(&self, id: u64) -> Result<Write, DbError> {
        self.exists_or_fail(id).await?;
        Ok(Write::new(id, self.0.write(DELETED, &Chosen { id }).await?))
    }

    /// A task by its number.
    pub fn find_unique(&self, id: u64) -> Option<Arc<Task>> {
        self.0.read(|state| state.tasks.get(&id).cloned())
    }

    /// The tasks of a query.
    pub fn find_many(&self, query: &TaskQuery) -> Vec<Arc<Task>> {
        self.0.read(|state| state.find(query))
    }

    /// How many tasks a query finds.
    pub fn count(&self, query: &TaskQuery) -> usize {
        self.find_many(query).len()
    }

    /// Waits until this node has every task that was written before this call, on any node.
    #[net_task::boxed]
    pub async fn refresh(&self) -> Result<(), DbError> {
        self.0.refresh().await
    }

    /// Tells of changes from now on.
    pub fn changes(&self) -> Changes {
        self.0.changes()
    }
}

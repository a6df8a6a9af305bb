//! [`NetDb`]: opens the collections of a mesh.
//!
//! Invariant: a collection is followed from its first use, by one task for all its users.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use net_crypto::origin_hash;
use net_redex::{Logs, LogsError};
use net_types::{EntityId, OriginHash};
use tokio::sync::{Mutex, OnceCell};

use crate::collection::Collection;
use crate::{
    Bundle, DbError, Memories, Model, RecordState, Records, SavedState, SnapshotError, Tasks,
    WriteToken,
};

const TASKS: &str = "db/tasks";
const MEMORIES: &str = "db/memories";
const RECORDS: &str = "db/records/";

/// The typed collections of a mesh. Each is a log, so that every node can have it.
pub struct NetDb {
    logs: Logs,
    origin: OriginHash,
    tasks: OnceCell<Tasks>,
    memories: OnceCell<Memories>,
    records: Mutex<BTreeMap<String, Arc<Collection<RecordState>>>>,
}

impl NetDb {
    /// The collections of the mesh; `own` signs as the author of changes.
    pub fn new(logs: &Logs, own: &EntityId) -> Self {
        Self {
            logs: logs.clone(),
            origin: origin_hash(own),
            tasks: OnceCell::new(),
            memories: OnceCell::new(),
            records: Mutex::default(),
        }
    }

    /// The tasks.
    pub async fn tasks(&self) -> Result<&Tasks, DbError> {
        let open =
            async || Ok(Tasks(Collection::open(&self.logs, TASKS, self.origin, true).await?));
        self.tasks.get_or_try_init(open).await
    }

    /// The memories.
    pub async fn memories(&self) -> Result<&Memories, DbError> {
        let open =
            async || Ok(Memories(Collection::open(&self.logs, MEMORIES, self.origin, true).await?));
        self.memories.get_or_try_init(open).await
    }

    /// A collection of values of one type, by its name, which is created if it is missing.
    pub async fn records<T>(&self, name: &str) -> Result<Records<T>, DbError> {
        Ok(Records { rows: self.rows(name, true).await?, value: PhantomData })
    }

    /// A collection of values of one type that exists.
    pub async fn existing_records<T>(&self, name: &str) -> Result<Records<T>, DbError> {
        Ok(Records { rows: self.rows(name, false).await?, value: PhantomData })
    }

    async fn rows(
        &self,
        name: &str,
        is_created: bool,
    ) -> Result<Arc<Collection<RecordState>>, DbError> {
        let missing = || DbError::NotFound { what: "collection", key: format!("{name:?}") };
        let mut records = self.records.lock().await;
        if let Some(rows) = records.get(name) {
            return Ok(rows.clone());
        }
        let log = format!("{RECORDS}{name}");
        let rows = Collection::open(&self.logs, &log, self.origin, is_created).await;
        let rows = Arc::new(rows.map_err(|error| match error {
            DbError::Log(LogsError::NotFound { .. }) => missing(),
            error => error,
        })?);
        records.insert(name.to_owned(), rows.clone());
        Ok(rows)
    }

    /// The names of all collections of records.
    #[net_task::boxed]
    pub async fn record_names(&self) -> Result<Vec<String>, DbError> {
        let logs = self.logs.names().await?;
        let names = logs.iter().filter_map(|log| log.strip_prefix(RECORDS));
        Ok(names.map(str::to_owned).collect())
    }

    /// Waits until this node has a write that another one made, for `time` at most.
    pub async fn wait_for(&self, token: WriteToken, time: Duration) -> Result<(), DbError> {
        let tasks = &self.tasks().await?.0;
        if tasks.is_of(token) {
            return tasks.wait_for(token, time).await;
        }
        let memories = &self.memories().await?.0;
        if memories.is_of(token) {
            return memories.wait_for(token, time).await;
        }
        let records = self.records.lock().await;
        let rows = records.values().find(|rows| rows.is_of(token)).cloned();
        drop(records);
        rows.ok_or(DbError::WrongLog)?.wait_for(token, time).await
    }

    /// All collections as they are, one after the other.
    #[net_task::boxed]
    pub async fn snapshot(&self) -> Result<Bundle, DbError> {
        let mut states = vec![
            self.tasks().await?.0.snapshot().await?,
            self.memories().await?.0.snapshot().await?,
        ];
        for name in self.record_names().await? {
            let state = self.rows(&name, true).await?.snapshot().await?;
            states.push(SavedState { name: format!("{}/{name}", RecordState::NAME), ..state });
        }
        Ok(Bundle(states))
    }

    /// Replaces collections by those of a snapshot, which may be of another mesh. Others stay as they are.
    #[net_task::boxed]
    pub async fn restore(&self, bundle: &Bundle) -> Result<(), DbError> {
        for state in &bundle.0 {
            match &state.name[..] {
                "tasks" => self.tasks().await?.0.restore(state).await?,
                "memories" => self.memories().await?.0.restore(state).await?,
                name => {
                    let record = name.strip_prefix("records/").ok_or_else(|| {
                        let expected = "tasks, memories and records".to_owned();
                        SnapshotError::Form { found: name.to_owned(), expected }
                    })?;
                    let own_name = RecordState::NAME.to_owned();
                    let state = SavedState { name: own_name, ..state.clone() };
                    self.rows(record, true).await?.restore(&state).await?
                }
            };
        }
        Ok(())
    }

    /// Writes the rows of each collection as one event and drops all changes before it.
    #[net_task::boxed]
    pub async fn compact(&self) -> Result<(), DbError> {
        self.tasks().await?.0.compact().await?;
        self.memories().await?.0.compact().await?;
        for name in self.record_names().await? {
            self.rows(&name, true).await?.compact().await?;
        }
        Ok(())
    }
}

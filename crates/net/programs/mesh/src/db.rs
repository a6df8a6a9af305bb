//! The `aspen mesh db` command: collections that every node of the mesh can read.
//!
//! Each command reads everything that was written before it, on any node.

use std::path::Path;
use std::sync::Arc;

use net_commands::{Mesh, aborted_by_signal};
use net_db::{Bundle, DbError, Memory, MemoryQuery, NetDb, Records, Task, TaskQuery, Write};
use serde_json::{Value, json};

use crate::args::{DbCommand, MemoryCommand, TaskCommand};
use crate::failure::{Exit, Failure};
use crate::print::{Column, Printer};

const TASK_COLUMNS: &[Column] = &[("ID", "id"), ("DONE", "done"), ("TITLE", "title")];
const MEMORY_COLUMNS: &[Column] =
    &[("ID", "id"), ("PINNED", "pinned"), ("TAGS", "tags"), ("CONTENT", "content")];
const RECORD_COLUMNS: &[Column] = &[("KEY", "key"), ("VALUE", "value")];
const NAME_COLUMNS: &[Column] = &[("COLLECTION", "collection")];

/// Why a command about collections failed.
struct Ended(Failure);

impl From<Failure> for Ended {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl From<DbError> for Ended {
    fn from(error: DbError) -> Self {
        let exit = match error {
            DbError::Log(error) => return Self(error.into()),
            DbError::NotFound { .. } => Exit::NotFound,
            DbError::Timeout { .. } => Exit::Timeout,
            DbError::Invalid(_) | DbError::WrongLog => Exit::Usage,
            DbError::Stopped { .. }
            | DbError::Skipped(_)
            | DbError::TooManyWaiters
            | DbError::Snapshot(_) => Exit::Failed,
        };
        Self(Failure::new(exit, error.to_string()))
    }
}

pub(crate) async fn run(
    mesh: &Mesh,
    command: &DbCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let logs = mesh.logs();
    let db = NetDb::new(&logs, &mesh.node.entity_id());
    tokio::select! {
        done = ask(&db, command, printer) => done.map_err(|ended| ended.0),
        stopped = aborted_by_signal() => stopped,
    }
}

async fn ask(db: &NetDb, command: &DbCommand, printer: &Printer) -> Result<(), Ended> {
    match command {
        DbCommand::Tasks { command } => tasks(db, command, printer).await,
        DbCommand::Memories { command } => memories(db, command, printer).await,
        DbCommand::Set { collection, key, value } => {
            let value = serde_json::from_str(value).unwrap_or_else(|_| json!(value));
            let written = db.records::<Value>(collection).await?.put(key, &value).await?;
            let mut row = json!({ "key": key });
            if printer.is_json() {
                row["token"] = json!(written.token().to_string());
            }
            Ok(printer.record(&row)?)
        }
        DbCommand::Get { collection, key } => {
            let value = records(db, collection).await?.get(key)?;
            let missing = || Failure::new(Exit::NotFound, format!("no {key:?} in {collection}"));
            let value = value.ok_or_else(missing)?;
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            Ok(printer.event(text.as_bytes(), &value).map(drop)?)
        }
        DbCommand::Ls { collection: Some(collection), prefix } => {
            let rows = records(db, collection).await?.list(prefix)?;
            let row = |(key, value): (String, Value)| json!({ "key": key, "value": value });
            Ok(printer.table(&rows.into_iter().map(row).collect(), RECORD_COLUMNS)?)
        }
        DbCommand::Ls { collection: None, .. } => {
            let names = db.record_names().await?;
            let row = |name: String| json!({ "collection": name });
            Ok(printer.table(&names.into_iter().map(row).collect(), NAME_COLUMNS)?)
        }
        DbCommand::Rm { collection, key } => {
            records(db, collection).await?.delete(key).await?;
            Ok(())
        }
        DbCommand::Snapshot { file } => snapshot(db, file, printer).await,
        DbCommand::Restore { file, force } => restore(db, file, *force).await,
        DbCommand::Compact => Ok(db.compact().await?),
    }
}

async fn records(db: &NetDb, collection: &str) -> Result<Records<Value>, Ended> {
    let records = db.existing_records(collection).await?;
    records.refresh().await?;
    Ok(records)
}

fn written(write: Write, printer: &Printer) -> Result<(), Ended> {
    let mut row = json!({ "id": write.id });
    // For programs: other nodes wait for the write with it.
    if printer.is_json() {
        row["token"] = json!(write.token().to_string());
    }
    Ok(printer.record(&row)?)
}

async fn tasks(db: &NetDb, command: &TaskCommand, printer: &Printer) -> Result<(), Ended> {
    let tasks = db.tasks().await?;
    let write = match command {
        TaskCommand::Create { title } => tasks.create(title).await?,
        TaskCommand::Complete { id } => tasks.complete(*id).await?,
        TaskCommand::Rename { id, title } => tasks.rename(*id, title).await?,
        TaskCommand::Rm { id } => tasks.delete(*id).await?,
        TaskCommand::Ls { open, done, search, limit } => {
            tasks.refresh().await?;
            let done = (*open || *done).then_some(*done);
            let title = search.clone();
            let limit = *limit;
            let found = tasks.find_many(&TaskQuery { done, title, limit, ..TaskQuery::default() });
            let row = |task: &Arc<Task>| {
                json!({
                    "id": task.id,
                    "title": task.title,
                    "done": task.done,
                    "created_unix_ms": task.created_ms,
                    "updated_unix_ms": task.updated_ms,
                })
            };
            return Ok(printer.table(&found.iter().map(row).collect(), TASK_COLUMNS)?);
        }
    };
    written(write, printer)
}

async fn memories(db: &NetDb, command: &MemoryCommand, printer: &Printer) -> Result<(), Ended> {
    let memories = db.memories().await?;
    let write = match command {
        MemoryCommand::Create { content, tag, source } => {
            memories.create(content, tag, source).await?
        }
        MemoryCommand::Pin { id } => memories.pin(*id).await?,
        MemoryCommand::Unpin { id } => memories.unpin(*id).await?,
        MemoryCommand::Tag { id, tags } => memories.retag(*id, tags).await?,
        MemoryCommand::Rm { id } => memories.delete(*id).await?,
        MemoryCommand::Ls { tag, search, pinned, limit } => {
            memories.refresh().await?;
            let query = MemoryQuery {
                text: search.clone(),
                all_tags: tag.clone(),
                pinned: pinned.then_some(true),
                limit: *limit,
                ..MemoryQuery::default()
            };
            let row = |memory: &Arc<Memory>| {
                json!({
                    "id": memory.id,
                    "content": memory.content,
                    "tags": memory.tags,
                    "source": memory.source,
                    "pinned": memory.pinned,
                    "created_unix_ms": memory.created_ms,
                    "updated_unix_ms": memory.updated_ms,
                })
            };
            let found = memories.find_many(&query);
            return Ok(printer.table(&found.iter().map(row).collect(), MEMORY_COLUMNS)?);
        }
    };
    written(write, printer)
}

async fn snapshot(db: &NetDb, file: &Path, printer: &Printer) -> Result<(), Ended> {
    let bundle = db.snapshot().await?;
    bundle.write(file).map_err(DbError::from)?;
    let names: Vec<_> = bundle.0.iter().map(|state| &state.name).collect();
    Ok(printer.record(&json!({ "file": file.display().to_string(), "collections": names }))?)
}

async fn restore(db: &NetDb, file: &Path, force: bool) -> Result<(), Ended> {
    let bundle = Bundle::read(file).map_err(DbError::from)?;
    let missing = || Failure::new(Exit::NotFound, format!("no file {}", file.display()));
    let bundle = bundle.ok_or_else(missing)?;
    if !force {
        let tasks = db.tasks().await?;
        let memories = db.memories().await?;
        tasks.refresh().await?;
        memories.refresh().await?;
        let rows = tasks.count(&TaskQuery::default()) + memories.count(&MemoryQuery::default());
        if rows > 0 || !db.record_names().await?.is_empty() {
            let message = "the mesh has collections with rows. Pass --force to replace them";
            return Err(Failure::new(Exit::Exists, message).into());
        }
    }
    Ok(db.restore(&bundle).await?)
}

//! Answers the calls of one engine, and watches it.
//!
//! Invariant: the engine is not trusted. Each call is checked against the caller's rights and the node's
//! limits.

use std::collections::{HashMap, VecDeque};
use std::os::unix::net::UnixStream as Socket;
use std::sync::{Arc, Mutex};

use net_sql_wire::limits::MAX_ENGINE_CALLS;
use net_sql_wire::{
    Call, ErrorKind, Output, Page, PageWriter, QueryError, QueryResult, Reply, Scan, Task,
    ToEngine, ToNode, read_frame, write_frame,
};
use net_task::Permit;
use net_types::lock;
use tokio::io::BufReader;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Notify, OnceCell, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::engine::Engine;
use crate::limits::{
    CANCEL_TIME, CHECK_INTERVAL, ENGINE_IDLE_TIMEOUT, MAX_CURSORS, MAX_WAITING_CALLS,
};
use crate::{Credentials, Cursor, Queries, View, tables};

/// All parts of a table that are left, and the wanted columns.
type OpenScan = (VecDeque<Box<dyn Cursor>>, Vec<usize>);

/// The state behind a number of the engine. It is entered in the order of the frames, so that no late call
/// brings back an entry that was closed.
type Entries<T> = HashMap<u64, Arc<T>>;

/// The right to hold a large reply in memory, until it is written.
type Reservation = (Option<OwnedSemaphorePermit>, Option<Permit>);

pub(crate) struct Session {
    queries: Queries,
    caller: Credentials,
    team: Option<String>,
    /// One page at a time, so that a stuck engine holds only one of the node's slots for pages.
    page_permits: Arc<Semaphore>,
    /// Takes the answer, unless the engine talks to its client itself.
    pub(crate) output: Option<mpsc::Sender<QueryResult<Output>>>,
    /// The only table of an engine that computes a step.
    pub(crate) events: Option<Mutex<Vec<Box<dyn Cursor>>>>,
    pub(crate) cancel: Arc<Notify>,
    pong: Notify,
    permits: Semaphore,
    statements: Mutex<Entries<OnceCell<Arc<dyn View>>>>,
    cursors: Mutex<Entries<tokio::sync::Mutex<OpenScan>>>,
}

fn too_many() -> QueryError {
    ErrorKind::TooLarge.error(format!("a connection reads at most {MAX_CURSORS} tables at once"))
}

fn enter<T: Default>(entries: &Mutex<Entries<T>>, id: u64) {
    let mut entries = lock(entries);
    if entries.len() < MAX_CURSORS {
        entries.entry(id).or_default();
    }
}

fn entry<T>(entries: &Mutex<Entries<T>>, id: u64) -> QueryResult<Arc<T>> {
    lock(entries).get(&id).cloned().ok_or_else(too_many)
}

impl Session {
    pub(crate) fn new(queries: &Queries, caller: Credentials, slot: &Permit) -> Self {
        let team = slot.team().map(str::to_owned);
        let page_permits = Arc::new(Semaphore::new(1));
        let (output, events, cancel, pong, statements, cursors) = Default::default();
        let queries = queries.clone();
        let permits = Semaphore::new(MAX_ENGINE_CALLS);
        Self {
            queries,
            caller,
            team,
            page_permits,
            output,
            events,
            cancel,
            pong,
            permits,
            statements,
            cursors,
        }
    }

    /// Runs an engine until its task is done.
    pub(crate) async fn run(self, task: Task, client: Option<Socket>) -> QueryResult<()> {
        let session = Arc::new(self);
        let (mut engine, socket) = Engine::start(client)?;
        let (reader, writer) = socket.into_split();
        let (outbox, queued) = mpsc::channel(1);
        tokio::select! {
            biased;
            Err(error) = session.receive(reader, &outbox) => Err(error),
            // A closed socket is left to `ended`, which knows the reason.
            Ok(()) = send(writer, task, queued) => Ok(()),
            ended = engine.ended() => ended,
            error = session.watch(&outbox) => Err(error),
            error = session.revoked() => Err(error),
        }
    }

    async fn receive(
        self: &Arc<Self>,
        reader: OwnedReadHalf,
        outbox: &mpsc::Sender<(ToEngine, Reservation)>,
    ) -> QueryResult<()> {
        let mut reader = BufReader::new(reader);
        let mut tasks = JoinSet::new();
        let mut calls = HashMap::<u64, AbortHandle>::new();
        while let Ok(message) = read_frame(&mut reader).await {
            while tasks.try_join_next().is_some() {}
            calls.retain(|_, call| !call.is_finished());
            match message {
                ToNode::Pong => self.pong.notify_waiters(),
                ToNode::Close(id) => {
                    calls.remove(&id).inspect(AbortHandle::abort);
                    lock(&self.cursors).remove(&id);
                    lock(&self.statements).remove(&id);
                }
                ToNode::Call(..) if tasks.len() >= MAX_WAITING_CALLS => return Err(too_many()),
                ToNode::Call(id, call) => {
                    if let Call::Explain(scan) | Call::Fetch(_, Some(scan)) = &call {
                        enter(&self.statements, scan.statement);
                    }
                    if let Call::Fetch(cursor, Some(_)) = &call {
                        enter(&self.cursors, *cursor);
                    }
                    let session = self.clone();
                    let outbox = outbox.clone();
                    let task = tasks.spawn(async move {
                        let _permit = session.permits.acquire().await;
                        let reservation = session.reserve_for(&call).await;
                        outbox
                            .send((ToEngine::Reply(id, session.answer(call).await), reservation))
                            .await
                            .is_ok()
                    });
                    calls.insert(id, task);
                }
            }
        }
        Ok(())
    }

    /// Returns once the engine is stuck in one computation, where it obeys no time limit.
    async fn watch(&self, outbox: &mpsc::Sender<(ToEngine, Reservation)>) -> QueryError {
        let answers = async |message, time| {
            let pong = self.pong.notified();
            timeout(time, async {
                tokio::join!(outbox.send((message, Reservation::default())), pong)
            })
            .await
            .is_ok()
        };
        let pings = async {
            while answers(ToEngine::Ping, ENGINE_IDLE_TIMEOUT).await {
                sleep(CHECK_INTERVAL).await;
            }
        };
        let cancels = async {
            self.cancel.notified().await;
            while answers(ToEngine::Cancel, CANCEL_TIME).await {
                self.cancel.notified().await;
            }
        };
        ErrorKind::Interrupted.error(tokio::select! {
            () = pings => format!("one operation of the query took longer than {ENGINE_IDLE_TIMEOUT:?}. Simplify it"),
            () = cancels => "the query was cancelled".to_owned(),
        })
    }

    /// Returns once the caller's token has ended.
    async fn revoked(&self) -> QueryError {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(error @ QueryError { kind: ErrorKind::Denied, .. }) = self.view().await {
                return error;
            }
        }
    }

    async fn view(&self) -> QueryResult<Arc<dyn View>> {
        self.queries.catalog.view(&self.caller).await
    }

    async fn reserve_for(&self, call: &Call) -> Reservation {
        match call {
            // The few engines for steps are limited by their own slots.
            Call::Explain(_) | Call::Fetch(..) if self.events.is_none() => {
                let permit = self.page_permits.clone().acquire_owned().await.ok();
                (permit, Some(self.queries.pages.acquire(self.team.as_deref()).await))
            }
            Call::Step(_) => (None, Some(self.queries.results.acquire(self.team.as_deref()).await)),
            _ => Reservation::default(),
        }
    }

    async fn answer(&self, call: Call) -> QueryResult<Reply> {
        match call {
            Call::Explain(scan) => {
                let mut plans: Vec<_> =
                    self.open(&scan).await?.iter().map(|part| part.plan()).collect();
                plans.dedup();
                Ok(Reply::Plan(plans.join("; ")))
            }
            Call::Fetch(cursor, scan) => self.fetch(cursor, scan).await.map(Reply::Page),
            Call::FindLogs(pattern, names) => {
                self.queries.find_logs(&*self.view().await?, &pattern, &names).await
            }
            Call::Step(step) => self.queries.send_step(&self.caller, step).await.map(Reply::Step),
            Call::Send(output) => match &self.output {
                Some(caller) if caller.send(output).await.is_ok() => Ok(Reply::Sent),
                _ => Err(ErrorKind::Interrupted.error("the caller has left")),
            },
        }
    }

    async fn open(&self, scan: &Scan) -> QueryResult<Vec<Box<dyn Cursor>>> {
        if let Some(events) = &self.events {
            return Ok(std::mem::take(&mut *lock(events)));
        }
        let statement = entry(&self.statements, scan.statement)?;
        let view = statement.get_or_try_init(|| self.view()).await?;
        let mut parts = view.clone().open(scan).await?;
        parts.extend(tables::open(&self.queries, view, &scan.table));
        if parts.is_empty() {
            Err(ErrorKind::NotFound.error(format!("no table {:?}", scan.table)))
        } else {
            Ok(parts)
        }
    }

    async fn fetch(&self, cursor: u64, scan: Option<Scan>) -> QueryResult<Page> {
        let state = entry(&self.cursors, cursor)?;
        let (parts, columns) = &mut *state.lock().await;
        if let Some(scan) = scan {
            (*parts, *columns) = (self.open(&scan).await?.into(), scan.columns);
        }
        let mut page = PageWriter::new(columns);
        if let Some(part) = parts.front_mut()
            && !part.fill(&mut page).await?
        {
            parts.pop_front();
        }
        if parts.is_empty() {
            lock(&self.cursors).remove(&cursor);
        }
        Ok(page.finish(!parts.is_empty()))
    }
}

async fn send(
    mut engine: OwnedWriteHalf,
    task: Task,
    mut queued: mpsc::Receiver<(ToEngine, Reservation)>,
) -> std::io::Result<()> {
    write_frame(&mut engine, task).await?;
    while let Some((message, _reservation)) = queued.recv().await {
        write_frame(&mut engine, message).await?;
    }
    Ok(())
}

//! The whole mesh on one screen: nodes, daemons, logs, failures and actions.
//!
//! ```text
//! Source ──answers──▶ Model ──▶ views ──▶ terminal
//!                       ▲
//!             keys ─────┘
//! ```
//!
//! [`Model`] is what the screen shows. The model, the keys and the views are pure: tests use them without a
//! terminal and without a mesh. [`run`] connects them.
//!
//! Invariant: the mesh is asked once a second, and only while a screen is open.

mod failures;
mod json;
mod keys;
pub mod limits;
mod mesh;
mod model;
mod page;
mod rows;
mod terminal;
mod text;
mod views;

use std::future::Future;
use std::io;
use std::pin::pin;

use net_daemons::DaemonInfo;
use net_host::activity::Overview;
use net_redex::Report;
use ratatui::crossterm::event::Event;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

pub use json::to_json;
pub use keys::{Leave, press};
pub use model::{Detail, Id, Model, View};
pub use views::{Theme, draw};

use crate::limits::{ASK_INTERVAL, DETAIL_INTERVAL, FRAME_INTERVAL};
use crate::terminal::{Keys, Screen};

/// Answers that wait to be shown.
const MAX_WAITING_NEWS: usize = 64;

/// Where the deck gets its data. Errors are texts for people.
pub trait Source: Clone + Send + Sync + 'static {
    /// The mesh now.
    fn overview(&self) -> impl Future<Output = Result<Overview, String>> + Send;
    /// A daemon in detail.
    fn daemon(&self, name: &str) -> impl Future<Output = Result<DaemonInfo, String>> + Send;
    /// A log by its id, with its replicas.
    fn log(&self, id: &str) -> impl Future<Output = Result<Report, String>> + Send;
    /// Sends what a daemon said last, and then what it says, as [`Detail::Said`].
    fn follow(
        &self,
        daemon: &str,
        said: mpsc::Sender<Detail>,
    ) -> impl Future<Output = Result<(), String>> + Send;
}

/// The thing whose page is open, and what asks about it until this is dropped.
struct Opened {
    of: Id,
    details: mpsc::Receiver<Detail>,
    _tasks: JoinSet<()>,
}

impl Opened {
    fn new(source: &impl Source, of: Id) -> Self {
        let (tell, details) = mpsc::channel(MAX_WAITING_NEWS);
        let mut tasks = JoinSet::new();
        tasks.spawn(ask(source.clone(), of.clone(), tell.clone()));
        if let Id::Daemon(name) = of.clone() {
            let source = source.clone();
            tasks.spawn(async move {
                while let Err(fault) = source.follow(&name, tell.clone()).await {
                    // The page may be closed.
                    let _ = tell.send(Detail::Fault(fault)).await;
                    sleep(DETAIL_INTERVAL).await;
                }
            });
        }
        Self { of, details, _tasks: tasks }
    }
}

/// Asks about a thing again and again.
async fn ask(source: impl Source, of: Id, tell: mpsc::Sender<Detail>) {
    loop {
        let answer = match &of {
            Id::Daemon(name) => source.daemon(name).await.map(Detail::Daemon),
            Id::Log(id) => source.log(id).await.map(Detail::Log),
            // The answer about the mesh has all of it.
            Id::Node(_) | Id::Action(..) | Id::Failure(..) => return,
        };
        if tell.send(answer.unwrap_or_else(Detail::Fault)).await.is_err() {
            return;
        }
        sleep(DETAIL_INTERVAL).await;
    }
}

/// Asks about the mesh again and again.
async fn watch(source: impl Source, tell: mpsc::Sender<Result<Overview, String>>) {
    loop {
        let begun = Instant::now();
        if tell.send(source.overview().await).await.is_err() {
            return;
        }
        sleep_until(begun + ASK_INTERVAL).await;
    }
}

/// Waits for a detail of the open page.
async fn next_detail(opened: &mut Option<Opened>) -> Detail {
    if let Some(opened) = opened
        && let Some(detail) = opened.details.recv().await
    {
        return detail;
    }
    std::future::pending().await
}

/// Shows the mesh in the terminal of stdout until the user quits or `stop` is over. The commands that people
/// see begin with `program`.
pub async fn run(
    source: impl Source,
    program: &'static str,
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    // https://no-color.org
    let has_colours = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let (theme, mut model, mut stop) = (Theme { has_colours }, Model::new(program), pin!(stop));
    let (tell, mut answers) = mpsc::channel(1);
    let mut asking = JoinSet::new();
    asking.spawn(watch(source.clone(), tell));
    let (mut screen, mut keys, mut opened) = (Screen::open()?, Keys::listen()?, None);
    let mut next_frame = Instant::now();
    loop {
        if Instant::now() >= next_frame {
            screen.draw(&mut model, theme)?;
            // Ages change without news.
            next_frame = Instant::now() + ASK_INTERVAL;
        }
        let news_at = next_frame.min(Instant::now() + FRAME_INTERVAL);
        tokio::select! {
            () = &mut stop => return Ok(()),
            event = keys.next() => {
                match event {
                    None => return Err(io::Error::other("the terminal was closed")),
                    Some(Event::Key(key)) => match press(&mut model, key) {
                        Some(Leave::Quit) => return Ok(()),
                        Some(Leave::Suspend) => screen.suspend()?,
                        None => {}
                    },
                    Some(_) => {}
                }
                next_frame = Instant::now();
            }
            Some(answer) = answers.recv() => {
                model.update(net_clock::now().0, answer);
                next_frame = news_at;
            }
            detail = next_detail(&mut opened) => {
                model.learn(detail);
                next_frame = news_at;
            }
            () = sleep_until(next_frame) => model.tick(net_clock::now().0),
        }
        if model.open() != opened.as_ref().map(|opened| &opened.of) {
            opened = model.open().map(|of| Opened::new(&source, of.clone()));
        }
    }
}

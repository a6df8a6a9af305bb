//! Takes over the terminal for the dashboard, and reads its keys.
//!
//! Invariants: the terminal is restored after the end, an error, a panic and a signal. Logs on stderr do not
//! draw over the screen.

use std::fs::OpenOptions;
use std::io::{self, IsTerminal, Stdout, stderr, stdout};
use std::os::fd::OwnedFd;
use std::panic::{set_hook, take_hook};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once};
use std::thread;
use std::time::Duration;

use net_types::lock;
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::cursor::Show;
use ratatui::crossterm::event::{Event, poll, read};
use ratatui::crossterm::execute;
use ratatui::crossterm::terminal::{
    EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode,
};
use rustix::process::{Signal, getpid, kill_process};
use rustix::stdio::dup2_stderr;
use tokio::sync::mpsc;

use crate::limits::MAX_WAITING_KEYS;
use crate::model::Model;
use crate::views::{Theme, draw};

/// Time between two checks whether keys are still wanted.
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for a signal to stop all threads.
const STOP_TIME: Duration = Duration::from_millis(50);

/// Where stderr went before, while its terminal is in use.
static STDERR: Mutex<Option<OwnedFd>> = Mutex::new(None);
static HOOK: Once = Once::new();

/// The terminal while the deck draws on it.
pub(crate) struct Screen(Terminal<CrosstermBackend<Stdout>>);

impl Drop for Screen {
    fn drop(&mut self) {
        close();
    }
}

fn open() -> io::Result<()> {
    if stderr().is_terminal() {
        let before = rustix::io::dup(stderr())?;
        dup2_stderr(OpenOptions::new().write(true).open("/dev/null")?)?;
        *lock(&STDERR) = Some(before);
    }
    enable_raw_mode()?;
    execute!(stdout(), EnterAlternateScreen)
}

/// Gives the terminal back. Nothing can be done if that fails.
fn close() {
    let _ = execute!(stdout(), LeaveAlternateScreen, Show);
    let _ = disable_raw_mode();
    if let Some(before) = lock(&STDERR).take() {
        let _ = dup2_stderr(before);
    }
}

impl Screen {
    /// Takes the terminal of stdout.
    pub(crate) fn open() -> io::Result<Self> {
        HOOK.call_once(|| {
            let previous = take_hook();
            set_hook(Box::new(move |panic| {
                close();
                previous(panic);
            }));
        });
        // Dropped on errors.
        let screen = Self(Terminal::new(CrosstermBackend::new(stdout()))?);
        open()?;
        Ok(screen)
    }

    /// Draws the model as large as the terminal is now.
    pub(crate) fn draw(&mut self, model: &mut Model, theme: Theme) -> io::Result<()> {
        let draw = |frame: &mut ratatui::Frame<'_>| {
            let area = frame.area();
            model.resize(area.width.into(), area.height.into());
            draw(model, theme, area, frame.buffer_mut());
        };
        self.0.draw(draw).map(drop)
    }

    /// Stops the process until its shell continues it.
    pub(crate) fn suspend(&mut self) -> io::Result<()> {
        close();
        kill_process(getpid(), Signal::TSTP)?;
        thread::sleep(STOP_TIME);
        open()?;
        self.0.clear()
    }
}

/// The keys that are pressed, and changes of the terminal's size, until this is dropped.
pub(crate) struct Keys {
    events: mpsc::Receiver<Event>,
    is_over: Arc<AtomicBool>,
}

impl Drop for Keys {
    fn drop(&mut self) {
        // What is typed later is for the shell.
        self.is_over.store(true, Ordering::Relaxed);
    }
}

impl Keys {
    pub(crate) fn listen() -> io::Result<Self> {
        let (tell, events) = mpsc::channel(MAX_WAITING_KEYS);
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = is_over.clone();
        let listen = move || {
            while !ends.load(Ordering::Relaxed) {
                let event = match poll(KEY_POLL_INTERVAL) {
                    Ok(false) => continue,
                    Ok(true) => read(),
                    Err(error) => Err(error),
                };
                // Without a terminal there is no reason to listen.
                let Ok(event) = event else { return };
                if tell.blocking_send(event).is_err() {
                    return;
                }
            }
        };
        thread::Builder::new().name("keys".to_owned()).spawn(listen)?;
        Ok(Self { events, is_over })
    }

    /// The next one; `None` if the terminal is gone.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        self.events.recv().await
    }
}

//! A terminal dashboard for the whole mesh: lists, a latency map, and keys that stop, scale, move and drain.
//!
//! ```text
//! Source ◀──requests── Model ──▶ views ──▶ terminal
//!        ──answers───▶   ▲
//!              keys ─────┘
//! ```
//!
//! [`Model`] is what the screen shows. The model, the keys and the views are pure: tests use them without a
//! terminal and without a mesh. [`run`] connects them. A program fills further tabs with a [`List`].
//!
//! Invariants: the mesh is asked once a second, and only while a screen is open. A list or a page is fetched
//! only while it is shown. An [`Operation`] runs only after a person has seen its preview and agreed.

mod dialog;
mod failures;
mod json;
mod keys;
pub mod limits;
mod list;
mod map;
mod mesh;
mod model;
mod page;
mod rates;
mod rows;
mod source;
mod tabs;
mod terminal;
mod text;
mod views;

use std::io;
use std::pin::pin;

use ratatui::crossterm::event::Event;
use tokio::time::{Instant, sleep_until};

pub use dialog::{Operation, Request};
pub use json::to_json;
pub use keys::{Leave, press};
pub use list::{Cell, Column, List, Query, Tone};
pub use model::{Detail, Id, Model};
pub use source::Source;
pub use tabs::View;
pub use views::{Theme, draw};

use crate::limits::{ASK_INTERVAL, FRAME_INTERVAL};
use crate::source::Feeds;
use crate::terminal::{Keys, Screen};

/// Shows a model in the terminal of stdout until the user quits or `stop` is over.
pub async fn run(
    source: &impl Source,
    mut model: Model,
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    // https://no-color.org
    let has_colours = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let theme = Theme { has_colours };
    let mut stop = pin!(stop);
    let mut screen = Screen::open()?;
    let mut keys = Keys::listen()?;
    let mut feeds = Feeds::default();
    let mut next_frame = Instant::now();
    loop {
        if Instant::now() >= next_frame {
            screen.draw(&mut model, theme)?;
            // Ages change without news.
            next_frame = Instant::now() + ASK_INTERVAL;
        }
        let request = model.request();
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
            () = feeds.advance(source, &mut model) => {
                // A preview is drawn before a key can agree to it.
                let now = Instant::now();
                next_frame = next_frame.min(if request == model.request() { now + FRAME_INTERVAL } else { now });
            }
            () = sleep_until(next_frame) => model.tick(net_clock::now().0),
        }
    }
}

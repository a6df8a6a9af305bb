//! Draws the model on the terminal.
//!
//! Invariant: colour only repeats what the text says, so a monochrome screen shows everything.

mod frame;
mod table;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};

use crate::keys::HELP;
use crate::page::{self, Line};
use crate::text::{clean, fill, wrap};
use crate::{Id, Model, Tone, View};

/// How things look.
#[derive(Clone, Copy, Debug)]
pub struct Theme {
    /// Whether the terminal may show colours.
    pub has_colours: bool,
}

impl Theme {
    fn style(self, tone: Tone) -> Style {
        let colour = match tone {
            Tone::Plain => return Style::new(),
            Tone::Good => Color::Green,
            Tone::Busy => Color::Yellow,
            Tone::Bad => Color::Red,
        };
        let style = if self.has_colours { Style::new().fg(colour) } else { Style::new() };
        if tone == Tone::Bad { style.add_modifier(Modifier::BOLD) } else { style }
    }
}

const BOLD: Style = Style::new().add_modifier(Modifier::BOLD);
const DIM: Style = Style::new().add_modifier(Modifier::DIM);

/// Writes text from a column on; returns the column after it.
fn put(buffer: &mut Buffer, area: Rect, (x, y): (u16, u16), text: &str, style: Style) -> u16 {
    if y >= area.bottom() || x >= area.right() {
        return x;
    }
    buffer.set_stringn(x, y, text, (area.right() - x).into(), style).0
}

/// Draws everything.
pub fn draw(model: &Model, theme: Theme, area: Rect, buffer: &mut Buffer) {
    frame::header(model, theme, area, buffer);
    frame::tabs(model, area, buffer);
    frame::footer(model, theme, area, buffer);
    let body = Rect {
        y: area.y.saturating_add(2).min(area.bottom()),
        height: area.height.saturating_sub(3),
        ..area
    };
    if let Some(dialog) = &model.dialog {
        let (title, tone, _) = dialog.frame();
        put(buffer, body, (body.x, body.y), &title, theme.style(tone).patch(BOLD));
        for (y, line) in (body.y + 1..body.bottom()).zip(dialog.lines(model.width, model.height)) {
            put(buffer, body, (body.x, y), &line, Style::new());
        }
    } else if model.has_help {
        help(model, body, buffer);
    } else if model.page.is_some() {
        page(model, theme, body, buffer);
    } else if model.shown.rows.is_empty() {
        empty(model, body, buffer);
    } else {
        table::draw(model, theme, body, buffer);
    }
}

fn page(model: &Model, theme: Theme, area: Rect, buffer: &mut Buffer) {
    let Some(page) = &model.page else { return };
    let kind = match &page.of {
        Id::Node(_) => "Node",
        Id::Daemon(_) => "Daemon",
        Id::Log(_) => "Log",
        Id::Entry(_) => model.view().label().1,
        Id::Action(..) | Id::Failure(..) => "Action on",
    };
    let title = format!("{kind} {}", page.name);
    put(buffer, area, (area.x, area.y), &title, BOLD);
    let (facts, lines) = page::parts(model);
    let last = page::last_top(model);
    let lines = lines.iter().skip(page.top.unwrap_or(last).min(last));
    let lines: Vec<&Line> = facts.iter().chain(lines).collect();
    for (y, line) in (area.y + 1..area.bottom()).zip(lines) {
        let style = if line.is_title { BOLD } else { theme.style(line.tone) };
        put(buffer, area, (area.x, y), &line.text, style);
    }
}

fn help(model: &Model, area: Rect, buffer: &mut Buffer) {
    let tabs: Vec<_> = model
        .tabs
        .iter()
        .map(|(view, _)| view.label())
        .map(|(key, name)| format!("{key} {name}"))
        .collect();
    let tabs: Vec<_> = tabs.chunks(5).map(|line| line.join("  ")).collect();
    let lines = HELP[..1]
        .iter()
        .copied()
        .chain(tabs.iter().map(|line| ("", &**line)))
        .chain(HELP[1..].iter().copied());
    for (y, (keys, text)) in (area.y..area.bottom()).zip(lines) {
        let next = put(buffer, area, (area.x, y), &fill(keys, 18, false), BOLD);
        put(buffer, area, (next, y), text, Style::new());
    }
}

/// Says why a list is empty, and what to type to fill it.
fn empty(model: &Model, area: Rect, buffer: &mut Buffer) {
    let filter = &model.list().filter;
    let (fault, is_heard) = if model.view().is_supplied() {
        (&model.supply_fault, model.supplied.is_some())
    } else {
        (&model.fault, model.heard_ms.is_some())
    };
    let lines = match model.view() {
        _ if fault.is_some() => ["Cannot tell:".to_owned(), fault.clone().unwrap_or_default()],
        _ if !is_heard => ["Asking the nodes …".to_owned(), String::new()],
        View::Daemons | View::Logs if model.is_partial() && filter.is_empty() => {
            ["Cannot tell.".to_owned(), String::new()]
        }
        _ if !filter.is_empty() => {
            [format!("Nothing matches {filter:?}."), "Esc removes the filter.".to_owned()]
        }
        View::Blobs | View::Audit | View::Extra { .. } => ["No rows.".to_owned(), String::new()],
        View::Nodes | View::Map | View::Subnets => {
            ["No nodes.".to_owned(), "aspen mesh start".to_owned()]
        }
        View::Daemons => [
            "No daemons. Run one that counts the events of a log:".to_owned(),
            "aspen daemon run counter.wasm --input clicks --output totals".to_owned(),
        ],
        View::Logs => [
            "No logs. The first event creates one:".to_owned(),
            "aspen log append clicks a b c".to_owned(),
        ],
        View::Failures => ["Nothing is wrong.".to_owned(), String::new()],
        View::Actions => [
            "No actions. Nodes note here what they do by themselves, and why:".to_owned(),
            "they replace lost replicas, restart daemons and move them.".to_owned(),
        ],
    };
    let note = model.shown.note.as_ref().filter(|_| fault.is_none());
    let lines = lines.iter().chain(note).flat_map(|line| wrap(&clean(line), area.width.into()));
    for (y, line) in (area.y + 1..area.bottom()).zip(lines) {
        put(buffer, area, (area.x, y), &line, Style::new());
    }
}

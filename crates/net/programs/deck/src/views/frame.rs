//! Draws the frame of every screen: the status header, the tabs, and the key help.

use net_console::{Number, age};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};

use super::{BOLD, DIM, Theme, put};
use crate::mesh::State;
use crate::text::{clean, cut, width};
use crate::{Id, Model, Tone, View};

/// Seconds without an answer after which people hear of it.
const LATE_S: u64 = 4;

/// A count with its word in the plural, unless it is one.
fn count(count: usize, word: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} {word}{plural}", Number(count as u64))
}

/// The state of the mesh in a few words, the most urgent first.
fn summary(model: &Model) -> Vec<(String, Tone)> {
    let mesh = &model.mesh;
    let mut parts = Vec::new();
    let silence = model.heard_ms.map(|at| model.now_ms.saturating_sub(at) / 1_000);
    // A person may use the tabs of a program without the right to see the mesh.
    if let Some(fault) = &model.fault
        && (silence.is_some() || !matches!(model.view(), View::Extra { .. }))
        && silence.is_none_or(|silence| silence >= LATE_S)
    {
        let since = silence.map_or(String::new(), |silence| format!(" for {}", age(silence)));
        parts.push((format!("NO ANSWER{since}: {fault}"), Tone::Bad));
    }
    if model.heard_ms.is_none() {
        return parts;
    }
    if let Some(frozen) = &mesh.frozen {
        let left = age(frozen.until_ms.saturating_sub(model.now_ms) / 1_000);
        let text = format!("FROZEN for {left} by {}: {}", frozen.by, frozen.reason);
        parts.push((clean(&text), Tone::Bad));
    }
    parts.push(match model.failures.len() {
        0 => ("no failures".to_owned(), Tone::Good),
        failures => (format!("{}: {}", model.status, count(failures, "failure")), Tone::Bad),
    });
    let away = mesh.nodes.iter().filter(|node| node.state.is_bad()).count();
    let nodes = count(mesh.nodes.len() + mesh.more[0] as usize, "node");
    let asked = mesh.nodes.iter().filter(|node| node.state == State::Asked).count();
    parts.push(match (away, asked) {
        (0, 0) => (nodes, Tone::Plain),
        (0, asked) => (format!("{nodes}, {asked} connecting"), Tone::Busy),
        (away, _) => (format!("{nodes}, {away} away"), Tone::Bad),
    });
    let daemons = count(mesh.daemons.len() + mesh.more[1] as usize, "daemon");
    let mut phases: Vec<(&str, usize)> = Vec::new();
    for daemon in &mesh.daemons {
        match phases.iter_mut().find(|(phase, _)| *phase == daemon.phase) {
            Some((_, count)) => *count += 1,
            None => phases.push((&daemon.phase, 1)),
        }
    }
    phases.sort_by_key(|(phase, count)| (*phase != "running", usize::MAX - count));
    let phases: Vec<String> =
        phases.iter().map(|(phase, count)| format!("{} {phase}", Number(*count as u64))).collect();
    let colon = match (phases.is_empty(), model.is_partial()) {
        (false, _) => ": ",
        (true, true) => " seen",
        (true, false) => "",
    };
    parts.push((clean(&format!("{daemons}{colon}{}", phases.join(", "))), Tone::Plain));
    parts
}

pub(super) fn header(model: &Model, theme: Theme, area: Rect, buffer: &mut Buffer) {
    let mut x = area.x;
    for (at, (text, tone)) in summary(model).iter().enumerate() {
        if at > 0 {
            x = put(buffer, area, (x, area.y), " · ", DIM);
        }
        let max_width = usize::from(area.right().saturating_sub(x));
        x = put(buffer, area, (x, area.y), &cut(text, max_width), theme.style(*tone));
    }
}

pub(super) fn tabs(model: &Model, area: Rect, buffer: &mut Buffer) {
    // Only tabs within `reach` of the open tab have their names. The others have their keys.
    let label = |at: usize, reach: usize| {
        let (key, name) = model.tabs[at].0.label();
        match at.abs_diff(model.tab) {
            0 => format!("[{key} {name}]"),
            distance if distance <= reach => format!("{key} {name}"),
            _ => key.to_string(),
        }
    };
    let all = 0..model.tabs.len();
    let fits = |reach: &usize| {
        all.clone().map(|at| width(&label(at, *reach)) + 1).sum::<usize>()
            <= usize::from(area.width) + 1
    };
    let reach = all.clone().rfind(fits).unwrap_or(0);
    let mut x = area.x;
    for at in all {
        let style =
            if at == model.tab { BOLD.add_modifier(Modifier::REVERSED) } else { Style::new() };
        x = put(buffer, area, (x, area.y.saturating_add(1)), &label(at, reach), style)
            .saturating_add(1);
    }
}

/// Where the selected row is in its list, and how much the list lacks.
fn location(model: &Model) -> String {
    if model.page.is_some() || model.has_help || model.shown.rows.is_empty() {
        return String::new();
    }
    let at = Number(model.list().at as u64 + 1);
    let shown = Number(model.shown.rows.len() as u64);
    match (model.shown.rows.len() < model.all_rows, model.shown.more) {
        (true, _) => format!("{at}/{shown} of {}", Number(model.all_rows as u64)),
        (false, 0) => format!("{at}/{shown}"),
        (false, more) => format!("{at}/{shown} and {} more", Number(more)),
    }
}

pub(super) fn footer(model: &Model, theme: Theme, area: Rect, buffer: &mut Buffer) {
    let Some(y) = area.bottom().checked_sub(1).filter(|y| *y > area.y.saturating_add(1)) else {
        return;
    };
    if let Some(dialog) = &model.dialog {
        put(buffer, area, (area.x, y), dialog.frame().2, BOLD);
        return;
    }
    let acts = match model.subject() {
        Some(Id::Daemon(_)) => "s stop/start  r replicas  m move  ",
        Some(Id::Node(_)) => "d drain  u uncordon  ",
        _ => "",
    };
    let filter = clean(&model.list().filter);
    let location = location(model);
    let max_width = usize::from(area.width);
    let keys = |long: &str, short: &str| {
        let has_capacity = width(long) + width(&location) + 2 <= max_width;
        (if has_capacity { long } else { short }.to_owned(), DIM)
    };
    let (text, style) = match () {
        () if model.has_help => keys("Any key closes this", "Any key"),
        () if model.page.is_some() => {
            keys(&format!("Esc back  ↑↓ scroll  G end  {acts}? help"), "Esc back  ? help")
        }
        () if model.is_typing => (format!("Show rows with: {filter}▏"), BOLD),
        () if !filter.is_empty() => {
            (format!("Rows with: {filter}  (Esc: all)"), theme.style(Tone::Busy))
        }
        () => keys(&format!("Enter open  / filter  o order  {acts}? help"), "? help"),
    };
    let text = cut(&text, max_width.saturating_sub(width(&location) + 2).max(1));
    put(buffer, area, (area.x, y), &text, style);
    let x = area.right().saturating_sub(width(&location) as u16);
    put(buffer, area, (x, y), &location, DIM);
}

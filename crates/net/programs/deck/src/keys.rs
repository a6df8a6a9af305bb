//! Handles key presses by updating the model.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use crate::dialog::Dialog;
use crate::limits::MAX_FILTER_CHARS;
use crate::list::Sort;
use crate::model::Model;
use crate::page;

/// What the terminal has to do for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    /// End.
    Quit,
    /// Stop until the shell continues the program.
    Suspend,
}

/// The keys, for the help page.
pub(crate) const HELP: &[(&str, &str)] = &[
    ("Tab, ← →", "next or previous tab; the key of a tab is before its name"),
    ("↑ ↓ or k j", "select a row, or scroll a page"),
    ("PageUp, PageDown", "a screen up or down"),
    ("g, G", "first or last row"),
    ("Enter", "open the page of a row"),
    ("Esc", "back; without a page, remove the filter"),
    ("/", "show only rows with these words, such as: crash db-2"),
    ("/ daemon/", "among the logs: those that the mesh keeps for its daemons"),
    ("o, O", "order by the next column, also a hidden column; reverse"),
    ("s", "stop or start a daemon. This and the next keys ask first"),
    ("r, m", "change the replicas of a daemon; move it"),
    ("d, u", "drain a node; uncordon it"),
    ("q, Ctrl-C", "quit; Ctrl-Z stops until you type fg"),
];

/// A movement in a list or on a page.
#[derive(Clone, Copy)]
enum Move {
    Up(usize),
    Down(usize),
    First,
    Last,
}

fn movement(code: KeyCode, page: usize) -> Option<Move> {
    Some(match code {
        KeyCode::Up | KeyCode::Char('k') => Move::Up(1),
        KeyCode::Down | KeyCode::Char('j') => Move::Down(1),
        KeyCode::PageUp => Move::Up(page),
        KeyCode::PageDown | KeyCode::Char(' ') => Move::Down(page),
        KeyCode::Home | KeyCode::Char('g') => Move::First,
        KeyCode::End | KeyCode::Char('G') => Move::Last,
        _ => return None,
    })
}

/// Handles a key.
pub fn press(model: &mut Model, key: KeyEvent) -> Option<Leave> {
    if key.kind == KeyEventKind::Release {
        return None;
    }
    if key.modifiers.contains(KeyModifiers::CONTROL) {
        return match key.code {
            KeyCode::Char('c') => Some(Leave::Quit),
            KeyCode::Char('z') => Some(Leave::Suspend),
            KeyCode::Char('u') if model.is_typing => {
                model.list_mut().filter.clear();
                model.refresh();
                None
            }
            _ => None,
        };
    }
    if model.has_help {
        // Any key closes it.
        model.has_help = false;
        return (key.code == KeyCode::Char('q')).then_some(Leave::Quit);
    }
    if let Some(dialog) = model.dialog.take() {
        model.dialog = dialog.press(key.code, model.width);
    } else if model.is_typing {
        type_filter(model, key.code);
    } else if key.code == KeyCode::Char('q') {
        return Some(Leave::Quit);
    } else if let Some((view, _)) =
        model.tabs.iter().find(|(view, _)| key.code == KeyCode::Char(view.label().0))
    {
        model.show(*view);
    } else {
        browse(model, key.code);
    }
    None
}

fn browse(model: &mut Model, code: KeyCode) {
    match code {
        KeyCode::Char(key @ ('s' | 'r' | 'm' | 'd' | 'u')) => {
            model.dialog = Dialog::open(model, key);
        }
        KeyCode::Char(key @ ('o' | 'O'))
            if model.page.is_none() && model.shown.columns.len() > 1 =>
        {
            order(model, key == 'O');
        }
        KeyCode::Char('?') => model.has_help = true,
        KeyCode::Tab | KeyCode::Right => switch_tab(model, 1),
        KeyCode::BackTab | KeyCode::Left => switch_tab(model, model.tabs.len() - 1),
        KeyCode::Esc | KeyCode::Backspace if model.page.is_some() => model.page = None,
        KeyCode::Esc => {
            model.list_mut().filter.clear();
            model.refresh();
        }
        KeyCode::Enter if model.page.is_none() => model.enter(),
        KeyCode::Char('/') => {
            model.page = None;
            model.is_typing = true;
        }
        code => {
            let lines = if model.page.is_some() { 1 } else { model.view().row_lines() };
            if let Some(movement) = movement(code, (model.height / lines).max(1)) {
                go(model, movement);
            }
        }
    }
}

/// Sorts by the next column, large numbers first. After the last column the list has its own order again.
fn order(model: &mut Model, is_reversed: bool) {
    let by = |column: usize| {
        Some(Sort { column, is_descending: model.shown.columns.get(column)?.is_number })
    };
    let last = model.list().sort;
    model.list_mut().sort = if is_reversed {
        last.or(by(0)).map(|sort| Sort { is_descending: !sort.is_descending, ..sort })
    } else {
        by(last.map_or(0, |sort| sort.column + 1))
    };
    model.refresh();
    model.select(0);
}

/// Shows the list so many tabs to the right.
fn switch_tab(model: &mut Model, by: usize) {
    model.show(model.tabs[(model.tab + by) % model.tabs.len()].0);
}

fn type_filter(model: &mut Model, code: KeyCode) {
    let filter = &mut model.list_mut().filter;
    match code {
        KeyCode::Char(character) if filter.chars().count() < MAX_FILTER_CHARS => {
            filter.push(character);
        }
        KeyCode::Backspace => drop(filter.pop()),
        KeyCode::Esc => {
            filter.clear();
            model.is_typing = false;
        }
        KeyCode::Enter => model.is_typing = false,
        KeyCode::Up | KeyCode::Down | KeyCode::PageUp | KeyCode::PageDown => {
            if let Some(movement) = movement(code, model.height) {
                go(model, movement);
            }
            return;
        }
        _ => return,
    }
    model.refresh();
}

fn go(model: &mut Model, movement: Move) {
    let to = |at: usize, last: usize| match movement {
        Move::Up(by) => at.saturating_sub(by),
        Move::Down(by) => (at + by).min(last),
        Move::First => 0,
        Move::Last => last,
    };
    let at = model.list().at;
    let rows = model.shown.rows.len();
    if model.page.is_none() {
        return model.select(to(at, rows.saturating_sub(1)));
    }
    let last = page::last_top(model);
    if let Some(page) = &mut model.page {
        let next = to(page.top.unwrap_or(last).min(last), last);
        // At its end, a page follows what is added.
        page.top = (next < last).then_some(next);
    }
}

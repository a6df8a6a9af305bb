//! Lists as tables that fit any width.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};

use super::{BOLD, DIM, Theme, put};
use crate::list::{Column, Row, Tone};
use crate::text::{clean, cut, fill, width};
use crate::{Model, View};

/// Columns between two cells, and before the first one for the mark of the selected row.
const GAP: usize = 2;

/// The widths of the cells; 0 for those that are left out.
fn widths(columns: &[Column], rows: &[Row], max_width: usize) -> Vec<usize> {
    let widest =
        |at: usize| rows.iter().map(|row| width(&row.cells[at].text)).max().unwrap_or_default();
    let mut widths: Vec<usize> = (0..columns.len()).map(widest).collect();
    for (width, column) in widths.iter_mut().zip(columns) {
        // A column without values says nothing, unless it always has some.
        *width = if *width == 0 && column.rank > 0 {
            0
        } else {
            (*width).max(column.title.chars().count())
        };
    }
    let needed = |widths: &[usize], is_cut: bool| -> usize {
        let cells = widths.iter().zip(columns).filter(|(width, _)| **width > 0);
        let cells =
            cells.map(|(width, column)| if is_cut { column.least.min(*width) } else { *width });
        cells.map(|width| width + GAP).sum()
    };
    while needed(&widths, true) > max_width {
        let shown = (0..columns.len()).filter(|at| widths[*at] > 0 && columns[*at].rank > 0);
        let Some(next) = shown.max_by_key(|at| columns[*at].rank) else { break };
        widths[next] = 0;
    }
    let mut excess = needed(&widths, false).saturating_sub(max_width);
    while excess > 0 {
        let texts = widths.iter_mut().zip(columns).filter(|(width, it)| **width > it.least);
        let Some((widest, _)) = texts.max_by_key(|(width, _)| **width) else { break };
        (*widest, excess) = (*widest - 1, excess - 1);
    }
    widths
}

/// The column that sorts the list gets an arrow, and is shown on any screen.
fn marked_columns(model: &Model) -> Vec<Column> {
    let mut columns = model.shown.columns.clone();
    if let Some(sort) = model.list().sort
        && let Some(column) = columns.get_mut(sort.column)
    {
        column.title.to_mut().push(if sort.is_descending { '↓' } else { '↑' });
        (column.rank, column.least) = (0, column.least.max(width(&column.title)));
    }
    columns
}

/// Draws the present list.
pub(super) fn draw(model: &Model, theme: Theme, mut area: Rect, buffer: &mut Buffer) {
    if model.view() == View::Failures {
        return failures(model, theme, area, buffer);
    }
    if let Some(note) = model.shown.note.as_ref().filter(|_| area.height > 2) {
        let style = if model.supply_fault.is_some() { theme.style(Tone::Bad) } else { DIM };
        put(
            buffer,
            area,
            (area.x, area.bottom() - 1),
            &cut(&clean(note), area.width.into()),
            style,
        );
        area.height -= 1;
    }
    let columns = &marked_columns(model);
    let widths = widths(columns, &model.shown.rows, area.width.into());
    let line = |y: u16, buffer: &mut Buffer, cell: &dyn Fn(usize) -> (String, Style)| {
        let mut x = area.x;
        for (at, column) in columns.iter().enumerate().filter(|(at, _)| widths[*at] > 0) {
            let (text, style) = cell(at);
            x = x.saturating_add(GAP as u16);
            x = put(buffer, area, (x, y), &fill(&text, widths[at], column.is_number), style);
        }
    };
    line(area.y, buffer, &|at| (columns[at].title.to_string(), DIM));
    let list = model.list();
    let state = model
        .shown
        .columns
        .iter()
        .position(|it| matches!(&*it.title, "STATE" | "RESULT" | "REPLICAS"));
    for (y, (at, row)) in
        (area.y + 1..area.bottom()).zip(model.shown.rows.iter().enumerate().skip(list.top))
    {
        line(y, buffer, &|at| {
            let style = if Some(at) == state { theme.style(row.tone) } else { Style::new() };
            (row.cells[at].text.clone(), style)
        });
        if at == list.at {
            select(area, y, buffer);
        }
    }
}

/// Marks a line, with a sign for terminals without colours.
fn select(area: Rect, y: u16, buffer: &mut Buffer) {
    put(buffer, area, (area.x, y), ">", BOLD);
    let line = Rect { y, height: 1, ..area };
    buffer.set_style(line, Style::new().add_modifier(Modifier::REVERSED));
}

/// Two lines for each failure: what is wrong, and what to type.
fn failures(model: &Model, theme: Theme, area: Rect, buffer: &mut Buffer) {
    put(buffer, area, (area.x + GAP as u16, area.y), "WHAT IS WRONG, AND WHAT TO TYPE", DIM);
    let list = model.list();
    let max_width = usize::from(area.width).saturating_sub(GAP);
    for (position, (at, row)) in model.shown.rows.iter().enumerate().skip(list.top).enumerate() {
        let y = area.y.saturating_add(1).saturating_add(2 * position as u16);
        if y >= area.bottom() {
            return;
        }
        let subject = cut(&row.cells[0].text, max_width / 2);
        let x = put(buffer, area, (area.x + GAP as u16, y), &subject, theme.style(row.tone));
        let left = max_width.saturating_sub(width(&subject) + 1);
        put(buffer, area, (x + 1, y), &cut(&row.cells[1].text, left), Style::new());
        let command = cut(&row.cells[2].text, max_width.saturating_sub(GAP));
        put(buffer, area, (area.x + 2 * GAP as u16, y + 1), &command, Style::new());
        if at == list.at {
            select(area, y, buffer);
        }
    }
}

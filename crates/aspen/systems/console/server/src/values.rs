//! Renders user data on a page of the web console, and shows names with slashes as folders.

use aspen_api::{ApiError, ErrorCode};
use aspen_console_ui::text::visible;
use aspen_console_ui::{Fields, Page, copy, hidden, notice};
use maud::{Markup, html};
use net_console::size;

use crate::limits::MAX_SHOWN_VALUE_BYTES;

/// The text, if a `textarea` shows all of it and returns it unchanged.
pub(crate) fn editable(bytes: &[u8]) -> Option<&str> {
    let is_plain = |text: &&str| text.split(['\n', '\t']).all(|part| visible(part) == part);
    str::from_utf8(bytes).ok().filter(is_plain)
}

/// Browsers drop the first line end of a `textarea`, so it gets an extra one.
pub(crate) fn editor(name: &str, text: &str, least_rows: usize) -> Markup {
    let rows = text.lines().count().min(24).max(least_rows);
    html! { textarea name=(name) rows=(rows) spellcheck="false" autocomplete="off" aria-label=(name) { "\n" (text) } }
}

/// The start of a value, with its line ends.
pub(crate) fn excerpt(bytes: &[u8], most_bytes: usize) -> String {
    let is_boundary = |at: &usize| bytes.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let end = (most_bytes..most_bytes + 4).find(is_boundary).unwrap_or(most_bytes).min(bytes.len());
    let lines: Vec<_> = bytes[..end].split(|byte| *byte == b'\n').map(visible).collect();
    lines.join("\n") + if end < bytes.len() { "…" } else { "" }
}

/// Whether a value is an object or a list in JSON.
pub(crate) fn is_json(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'['))
        && serde_json::from_slice::<serde_json::Value>(bytes).is_ok()
}

/// JSON with one field on each line, if a page can show all of it. Only blanks change: a parser would sort the
/// fields and round the numbers.
pub(crate) fn indented(json: &[u8]) -> Option<Vec<u8>> {
    if json.len() > MAX_SHOWN_VALUE_BYTES || !is_json(json) {
        return None;
    }
    let mut out = Vec::new();
    let mut depth = 0;
    let mut rest = json.iter().copied();
    while let Some(byte) = rest.find(|byte| !byte.is_ascii_whitespace()) {
        let is_first = matches!(out.last(), Some(b'{' | b'['));
        let is_end = matches!(byte, b'}' | b']');
        depth = depth + usize::from(is_first) - usize::from(is_end);
        if is_first != is_end || out.last() == Some(&b',') {
            out.push(b'\n');
            out.resize(out.len() + 2 * depth, b' ');
        }
        out.push(byte);
        out.extend((byte == b':').then_some(b' '));
        if byte == b'"' {
            while let Some(inner) = rest.next().filter(|inner| *inner != b'"') {
                out.push(inner);
                out.extend(if inner == b'\\' { rest.next() } else { None });
            }
            out.push(b'"');
        }
        if out.len() > MAX_SHOWN_VALUE_BYTES {
            return None;
        }
    }
    Some(out)
}

/// A field that remembers what a form has shown, for things without a revision.
pub(crate) fn seen(state: impl AsRef<[u8]>) -> Markup {
    hidden("seen", blake3::hash(state.as_ref()).to_string())
}

/// `CONFLICT` unless a thing is still as the form has [`seen`] it.
pub(crate) fn ensure_seen(form: &Fields, state: impl AsRef<[u8]>) -> Result<(), ApiError> {
    let text =
        "this has changed since you opened the page, so nothing was done. Load the page again";
    let is_same = form.text("seen")? == blake3::hash(state.as_ref()).to_string();
    is_same.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::Conflict, text))
}

/// A value in a box. Its button copies the stored text.
pub(crate) fn boxed(bytes: &[u8]) -> Markup {
    let json = indented(bytes);
    let whole =
        Some(bytes).filter(|it| (1..=MAX_SHOWN_VALUE_BYTES).contains(&it.len())).and_then(editable);
    html! { div.box.copyable {
        @if bytes.len() > MAX_SHOWN_VALUE_BYTES {
            (notice(html! { "These are the first " (size(MAX_SHOWN_VALUE_BYTES as u64)) "." }))
        }
        @if bytes.is_empty() { p.plain.soft { "The value is empty." } }
        @else { pre.plain.value tabindex="0" { "\n" (excerpt(json.as_deref().unwrap_or(bytes), MAX_SHOWN_VALUE_BYTES)) } }
        @if let Some(text) = whole { (copy(text)) }
    } }
}

/// A name up to its last slash.
pub(crate) fn folder_of(name: &[u8]) -> &[u8] {
    &name[..name.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
}

/// The page of a name, under its section and its first folders.
pub(crate) fn in_folders(section: &str, name: &[u8], link: impl Fn(&[u8]) -> String) -> Page {
    let Some((_, start)) = name.split_last() else { return Page::new(section) };
    let mut page = Page::new(name).under(section, link(b""));
    let mut end = 0;
    for part in folder_of(start).split_inclusive(|byte| *byte == b'/').take(16) {
        end += part.len();
        page = page.under(&part[..(part.len() - 1).max(1)], link(&name[..end]));
    }
    page
}

/// The link to a folder or another thing in a list.
pub(crate) fn entry(name: &[u8], link: &str, is_folder: bool) -> Markup {
    let icon = if is_folder { "M2 3h4l1.5 2H14v8H2z" } else { "M3.5 2h6l3 3v9h-9zM9 2v3.5h3.5" };
    html! { a.named href=(link) { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(icon) {} } (visible(name)) } }
}

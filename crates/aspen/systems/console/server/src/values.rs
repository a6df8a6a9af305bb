//! Renders user data on a page of the web console, and shows names with slashes as folders.

use aspen_console_ui::text::visible;
use aspen_console_ui::{Page, notice};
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

/// A value in a box.
pub(crate) fn boxed(bytes: &[u8]) -> Markup {
    html! { div.box {
        @if bytes.len() > MAX_SHOWN_VALUE_BYTES {
            (notice(html! { "These are the first " (size(MAX_SHOWN_VALUE_BYTES as u64)) "." }))
        }
        @if bytes.is_empty() { p.plain.soft { "The value is empty." } }
        @else { pre.plain.value tabindex="0" { "\n" (excerpt(bytes, MAX_SHOWN_VALUE_BYTES)) } }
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

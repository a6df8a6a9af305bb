//! The web console's HTML components, such as tables, tabs and buttons. `assets/base.css` has the classes for
//! everything else.

use aspen_api::ApiError;
use maud::{Markup, html};

use crate::encode;
use crate::fields::EXACT;
use crate::text::visible_lines;

/// A field that returns byte for byte.
pub fn hidden(name: &str, value: impl AsRef<[u8]>) -> Markup {
    html! { input type="hidden" name={ (name) (EXACT) } value=(encode(value)); }
}

/// A button that posts some fields.
pub fn button(action: &str, fields: &[(&str, &[u8])], title: &str) -> Markup {
    html! {
        form.inline method="post" action=(action) {
            @for (name, value) in fields { (hidden(name, value)) }
            button { (title) }
        }
    }
}

/// A box that loads the page again with the field `name`, and with the `kept` fields.
pub fn search(name: &str, value: &str, label: &str, kept: &[(&str, &[u8])]) -> Markup {
    html! {
        form.bar role="search" {
            @for (name, value) in kept { (hidden(name, value)) }
            input.grow type="search" name=(name) value=(value) placeholder=(label) aria-label=(label);
            button { "Search" }
        }
    }
}

/// A table around some `tr` elements. A title that begins with a blank is for numbers, whose cells are
/// `td.number`.
pub fn table(titles: &[&str], rows: Markup) -> Markup {
    html! {
        div.box.scroll tabindex="0" {
            table.data {
                thead { tr { @for title in titles { th.number[title.starts_with(' ')] scope="col" { (title.trim()) } } } }
                tbody { (rows) }
            }
        }
    }
}

/// The properties of one thing.
pub fn facts<'t>(facts: impl IntoIterator<Item = (&'t str, Markup)>) -> Markup {
    html! { dl.facts.box { @for (title, value) in facts { div { dt { (title) } dd { (value) } } } } }
}

/// Links to the views of a page: title, address, and whether the page shows that view.
pub fn tabs<'t>(label: &str, tabs: impl IntoIterator<Item = (&'t str, String, bool)>) -> Markup {
    html! {
        nav.tabs aria-label=(label) {
            @for (title, link, is_current) in tabs { a href=(link) aria-current=[is_current.then_some("page")] { (title) } }
        }
    }
}

/// Stands for an empty list, and says how to begin.
pub fn empty(title: &str, advice: &str, lines: &[&str]) -> Markup {
    html! { div.card.begin { h2 { (title) } p.soft { (advice) } @if !lines.is_empty() { (commands(lines)) } } }
}

/// Why a page, or a part of it, cannot be shown. Never show an empty list in its place.
pub fn alert(error: &ApiError) -> Markup {
    let mut text = visible_lines(error.message.trim_end_matches('.'));
    let is_word =
        text.split(' ').next().is_some_and(|word| word.chars().all(|c| c.is_ascii_lowercase()));
    if let Some(first) = text.get_mut(..1).filter(|_| is_word) {
        first.make_ascii_uppercase();
    }
    html! { p.alert.bad role="alert" { (text) "." } }
}

/// Says what a page leaves out.
pub fn notice(text: Markup) -> Markup {
    html! { p.notice { (text) } }
}

/// Commands to copy.
pub fn commands(lines: &[impl AsRef<str>]) -> Markup {
    let text = lines.iter().map(AsRef::as_ref).collect::<Vec<_>>().join("\n");
    html! { div.copyable { pre.commands { (text) } (copy(&text)) } }
}

/// A button that copies a text. Inside a `.copyable`, it sits in the upper right corner.
pub fn copy(text: &str) -> Markup {
    let picture = crate::frame::icon("M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3");
    html! { button.copy type="button" data-copy=(text) title="Copy" aria-label="Copy" { (picture) } }
}

/// Links to the pages before and after this one.
pub fn pager(previous: Option<String>, next: Option<String>) -> Markup {
    html! {
        @if previous.is_some() || next.is_some() {
            nav.pager aria-label="Pages" {
                @if let Some(link) = previous { a.button rel="prev" href=(link) { "← Previous" } }
                @if let Some(link) = next { a.button rel="next" href=(link) { "Next →" } }
            }
        }
    }
}

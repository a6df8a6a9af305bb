//! The forge's home page for a Pijul repository.

use aspen_forge::Branch;
use maud::html;

use crate::layout::{Page, Tab, commands};
use crate::text::shell_word;
use crate::visit::Visit;

/// The command that clones each channel.
pub(crate) fn channels(visit: &Visit) -> Page {
    let url = format!("$(aspen repo pijul-url {})", visit.repo.name);
    let clone = |channel: &Branch| match channel.as_str() {
        "main" => format!("pijul clone {url}"),
        name => format!("pijul clone --channel {0} {url}/{0}", shell_word(name)),
    };
    let clones: Vec<_> = visit.channels.iter().map(clone).collect();
    let main = html! {
        div.blank {
            h1 { "A Pijul repository" }
            @if clones.is_empty() {
                p { "It has no changes yet. Push from a folder with a Pijul repository:" }
                (commands(&[format!("pijul push {url}")]))
            } @else {
                p { "Clone a channel to read its files and its history:" }
                (commands(&clones))
            }
        }
    };
    visit.frame(Tab::Files, "", main)
}

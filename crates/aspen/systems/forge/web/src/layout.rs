//! The layout that all web pages of a repository share.

pub(crate) use aspen_console_ui::{Page, commands, notice, pager};
use maud::{Markup, html};

use crate::url::ROOT;
use crate::visit::Visit;

/// The parts of a repository.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tab {
    Files,
    History,
    Refs,
    Issues,
    Patches,
    Runs,
    Settings,
}

impl Visit {
    /// A whole page of the repository.
    pub(crate) fn frame(&self, tab: Tab, title: &str, main: Markup) -> Page {
        let repo = &self.repo;
        let links = &self.links;
        let (team, name) = repo.name.as_str().split_once('/').unwrap_or_default();
        let tabs = [
            (
                Tab::Files,
                if self.is_pijul { "Channels" } else { "Files" },
                links.home().to_owned(),
                0,
            ),
            (Tab::History, "History", links.page("history"), 0),
            (Tab::Refs, "Branches", links.page("branches"), 0),
            (Tab::Issues, "Issues", links.page("issues"), repo.open_issues),
            (Tab::Patches, "Patches", links.page("patches"), repo.open_patches),
            (Tab::Runs, "Runs", links.page("runs"), 0),
            (Tab::Settings, "Settings", links.page("settings"), 0),
        ];
        let tabs = tabs
            .into_iter()
            .filter(|(tab, ..)| *tab != Tab::Settings || self.may_configure())
            .filter(|(tab, ..)| !self.is_pijul || matches!(tab, Tab::Files | Tab::Issues));
        // The name is the heading of a page that has no other.
        let header = html! {
            @if main.0.contains("<h1") { p.repo { (name) } } @else { h1.repo { (name) } }
            nav.tabs aria-label="Repository" {
                @for (own, name, link, open) in tabs {
                    a href=(link) aria-current=[(own == tab).then_some("page")] {
                        (name) @if open > 0 { span.count { (open) } }
                    }
                }
            }
        };
        let dot = if title.is_empty() { "" } else { " · " };
        let page = Page::new(format!("{title}{dot}{}", repo.name))
            .under("Repositories", ROOT)
            .under(team, format!("{ROOT}/{team}"));
        let page = page.header(html! {}).content(html! { div.forge { (header) (main) } });
        match tab {
            Tab::Files if self.is_pijul => page.program("pijul", ["clone", &self.clone_url()]),
            Tab::Files => page.program("git", ["clone", &self.clone_url()]),
            Tab::History => page.program("git", ["log", "--patch"]),
            Tab::Refs => page.program("git", ["ls-remote", &self.clone_url()]),
            Tab::Issues | Tab::Patches | Tab::Runs | Tab::Settings => page,
        }
    }
}

/// Links between pages of `size` rows. `start` ends with `?` or `&`.
pub(crate) fn skip_pager(start: &str, skip: usize, size: usize, has_more: bool) -> Markup {
    let link = |skip| format!("{start}skip={skip}");
    pager((skip > 0).then(|| link(skip.saturating_sub(size))), has_more.then(|| link(skip + size)))
}

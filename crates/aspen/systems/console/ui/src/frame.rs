//! The layout around each page of the web console, with the navigation.

use aspen_api::{Action, Needs, Over, Scope};
use aspen_identity::settings::cluster_names;
use aspen_part::Site;
use maud::{DOCTYPE, Markup, html};

use crate::assets::{SCRIPT_HASH, VERSION};
use crate::text::visible;
use crate::{Page, Person, commands};

/// A link of the navigation: its title, its path, and its icon as an SVG path in a square of 16.
type Section = (&'static str, &'static str, &'static str);

/// Systems without pages of their own appear under "Tables".
const GROUPS: [(&str, &[Section]); 4] = [
    ("", &[("Overview", "/", "M1.5 8.5h3l2-5.5 3 10 2-4.5h3")]),
    (
        "Data",
        &[
            ("Keys", "/keys", "M2 4h3M8 4h6M2 8h3M8 8h6M2 12h3M8 12h6"),
            ("Secrets", "/secrets", "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2M8 10v1"),
            ("Files", "/files", "M2 3h4l1.5 2H14v8H2z"),
            ("Logs", "/logs", "M2 3h12M2 6.3h8M2 9.7h11M2 13h5"),
            ("Tables", "/tables", "M2 3h12v10H2zM2 6.5h12M6 3v10"),
            ("SQL", "/sql", "m3 4 4 4-4 4M9 12h4"),
        ],
    ),
    (
        "Work",
        &[
            ("Jobs", "/jobs", "M2.5 2.5h11v11h-11zM5.5 8l2 2 3-4"),
            ("Schedules", "/schedules", "M2.5 3.5h11v10h-11zM2.5 7h11M5.5 2v3M10.5 2v3"),
            ("Queues", "/queues", "M2 4v8M5 4v8M8 4v8M11 5.5 14 8l-3 2.5"),
            ("Daemons", "/daemons", "M8 1.5l6 3.2v6.6l-6 3.2-6-3.2V4.7zM2 4.7 8 8l6-3.3M8 8v6.5"),
            ("Repositories", "/repos", "M5 4 1.5 8 5 12M11 4l3.5 4-3.5 4M9 3 7 13"),
        ],
    ),
    (
        "Cluster",
        &[
            ("DNS", "/dns", "M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8h12M8 2C5 5 5 11 8 14c3-3 3-9 0-12"),
            ("Hooks", "/event-hooks", "M9 1.5 3 9h4.5L7 14.5 13 7H8.5z"),
            ("People", "/people", "M5.5 5a2.5 2.5 0 1 0 5 0 2.5 2.5 0 1 0-5 0M3 14a5 4 0 0 1 10 0"),
            ("Roles", "/roles", "M2 3.5h12v9H2zM4.5 6.5h2v3h-2zM9 6.5h3M9 9.5h3"),
            (
                "Policies",
                "/policies",
                "M8 1.5 13.5 3.5C13.5 9 12 12.5 8 14.5 4 12.5 2.5 9 2.5 3.5z",
            ),
            ("Audit", "/audit", "M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8M8 5v3l2 2"),
        ],
    ),
];
/// The scopes whose rights open rows of tables.
const TABLE_SCOPES: [Scope; 7] = [
    Scope::Jobs,
    Scope::Repos,
    Scope::Volumes,
    Scope::Buckets,
    Scope::Documents,
    Scope::NixCaches,
    Scope::Logs,
];
const LEAF: &str = "M8 1C10 4 14 5 14 9c0 4-4 4-6 3-2 1-6 1-6-3 0-4 4-5 6-8zM8 6v9";

pub(crate) fn icon(path: &str) -> Markup {
    html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(path) {} } }
}

impl Person {
    /// Whether a section of the navigation, such as `/jobs`, has anything for the person.
    pub fn may_open(&self, section: &str) -> bool {
        let grant = match self {
            Self::Anonymous => return section == "/repos",
            Self::Holder(_, token) if !self.is_admin() => &token.grant,
            Self::Holder(..) | Self::Trusted => return true,
        };
        let reads = |over| self.require(&Needs::right(Action::Read, over)).is_ok();
        let has = |scope| reads(Over::AnyName(scope));
        let has_keys = || {
            let own = grant.keys(Action::Read).and(&aspen_api::KeySet::unreserved());
            !own.into_ranges().is_empty()
        };
        match section {
            "/" => true,
            "/keys" | "/queues" => has_keys(),
            "/secrets" => has(Scope::Secrets) || grant.policies().next().is_some(),
            "/files" => reads(Over::Blobs) || has(Scope::Buckets),
            "/buckets" => has(Scope::Buckets),
            "/volumes" => has(Scope::Volumes),
            "/logs" => has(Scope::Logs),
            "/tables" => TABLE_SCOPES.into_iter().any(has),
            "/sql" => has_keys() || self.may_open("/tables"),
            "/jobs" | "/schedules" => has(Scope::Jobs),
            "/daemons" => has(Scope::Daemons),
            "/repos" => has(Scope::Repos),
            "/dns" => has(Scope::Dns),
            _ => false,
        }
    }
}

/// The first DNS name of the cluster, or else its id. It needs no majority, and is empty before a login.
pub(crate) async fn cluster_name(site: &Site, person: &Person) -> String {
    if person.require_login().is_err() {
        return String::new();
    }
    let name = cluster_names(&site.store).await.into_iter().flatten().next();
    let id = || Some(format!("Cluster {}", site.member.short_cluster_id()?));
    visible(name.or_else(id).unwrap_or_default())
}

fn sidebar(person: &Person, cluster: &str, path: &str) -> Markup {
    let current = format!("/{}", path.split(['/', '?']).nth(1).unwrap_or_default());
    let current = if matches!(&*current, "/buckets" | "/volumes") { "/files" } else { &current };
    html! {
        a.brand href="/" { (icon(LEAF)) span { "Aspen" small #cluster { (cluster) } } }
        nav aria-label="Console" {
            @for (group, sections) in GROUPS {
                @let sections: Vec<_> = sections.iter().filter(|(_, link, _)| person.may_open(link)).collect();
                @if !group.is_empty() && !sections.is_empty() { span.group { (group) } }
                @for (title, link, picture) in sections {
                    a href=(link) aria-current=[(*link == current).then_some("page")] { (icon(picture)) (title) }
                }
            }
        }
        form.account method="post" action="/logout" {
            @match person {
                Person::Anonymous => a.button href="/login" { "Log in" },
                Person::Trusted => { span { "Full access" } button { "Log out" } }
                Person::Holder(_, token) => { span { (visible(&token.holder)) } button { "Log out" } }
            }
        }
    }
}

/// All that live updates can replace.
pub(crate) fn content(page: &Page) -> Markup {
    html! {
        @if !page.trail.is_empty() {
            nav.trail aria-label="Location" {
                @for (title, link) in &page.trail { a href=(link) { (title) } i aria-hidden="true" { "/" } }
            }
        }
        @match &page.header {
            Some(header) => (header),
            None => div.bar.heading { h1 { (page.title) } (page.actions) },
        }
        (page.main)
        @if !page.commands.is_empty() {
            div.terminal { small { "In a terminal" } (commands(&page.commands)) }
        }
    }
}

pub(crate) fn document(
    page: &Page,
    person: &Person,
    cluster: &str,
    path: &str,
    note: Option<&str>,
) -> Markup {
    let picture = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16' fill='#1a7f4b' stroke='#1a7f4b'><path d='{LEAF}'/></svg>"
    );
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (page.title) @if !cluster.is_empty() { " · " (cluster) } " · Aspen" }
                link rel="icon" href={ "data:image/svg+xml," (crate::encode(picture)) };
                link rel="stylesheet" href={ "/assets/console.css?" (*VERSION) };
                script defer src={ "/assets/console.js?" (*VERSION) } integrity=(*SCRIPT_HASH) {}
            }
            body {
                a.skip href="#main" { "Skip to the content" }
                header.sidebar { (sidebar(person, cluster, path)) }
                main #main tabindex="-1" {
                    p #stale .alert.warn role="status" hidden {}
                    @if let Some(note) = note.filter(|note| !note.is_empty()) {
                        p.alert.good role="status" { (visible(note)) }
                    }
                    (content(page))
                }
            }
        }
    }
}

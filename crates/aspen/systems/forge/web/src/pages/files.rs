//! The forge's web pages for folders and files at a revision, and a repository's home page.

use aspen_forge_server::{ApiResult, Git};
use axum::response::Response;
use maud::{Markup, html};
use net_console::{Number, size};

use super::raw::image_type;
use crate::code::{Highlighter, Language};
use crate::layout::{Page, Tab, commands, notice, skip_pager};
use crate::limits::{
    FOLDER_ENTRIES_PER_PAGE, MAX_MARKDOWN_BYTES, MAX_SHOWN_FILE_BYTES, MAX_SHOWN_LINES,
};
use crate::markdown::{Markdown, Style};
use crate::read::{self, Commit, Entry, Kind, Location, Log, Start};
use crate::text::{count, shell_word, visible, visible_lines, when};
use crate::visit::Visit;

pub(crate) async fn show(mut visit: Visit, words: &[&str]) -> ApiResult<Response> {
    let open = visit.open().await?;
    let Some(location) = read::location(&open, words).await? else {
        return visit.render(empty).await;
    };
    let entry = read::entry(&open.git, &location).await?;
    let content = match entry.kind {
        Kind::Folder => return folder(visit, &open.git, location, &entry).await,
        Kind::Submodule => Start::default(),
        Kind::File | Kind::Symlink => read::blob(&open.git, entry.id, MAX_SHOWN_FILE_BYTES).await?,
    };
    visit.render(move |visit| file(visit, &location, &entry, &content)).await
}

/// The page of a repository whose default branch does not exist.
pub(crate) fn empty(visit: &Visit) -> Page {
    let branch = visit.repo.settings.default_branch.as_str();
    let main = html! {
        div.blank {
            @if visit.repo.pushed_ms.is_none() {
                h1 { "This repository is empty" }
            } @else {
                h1 { "The default branch " code { (visible(branch)) } " does not exist" }
                p { "See the other " a href=(visit.links.page("branches")) { "branches" } "." }
            }
            p { "Push from a folder with a git repository:" }
            (commands(&[
                "aspen repo login".to_owned(),
                format!("git remote add origin {}", visit.clone_url()),
                format!("git push -u origin HEAD:{}", shell_word(branch)),
            ]))
        }
    };
    visit.frame(Tab::Files, "", main)
}

/// The revision, and a link to each folder of the path.
pub(crate) fn breadcrumbs(visit: &Visit, location: &Location, actions: Markup) -> Markup {
    let link = |end: usize| visit.links.at("tree", &location.revision, &location.path[..end]);
    let names = location.path.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
    let ends = names.scan(0, |start, name| {
        *start += name.len() + 1;
        Some((name, *start - 1))
    });
    html! {
        div.bar {
            a.button.revision href=(visit.links.page("branches")) title="Branches and tags" { (location.label()) }
            nav.path aria-label="Path" {
                @if !location.path.is_empty() {
                    a href=(link(0)) { (visible(read::file_name(visit.repo.name.as_str().as_bytes()))) }
                }
                @for (name, end) in ends {
                    i { "/" }
                    // The links of a very deep path would take megabytes.
                    @if end < 512 && end < location.path.len() { a href=(link(end)) { (visible(name)) } }
                    @else { b { (visible(name)) } }
                }
            }
            (actions)
        }
    }
}

fn history_button(visit: &Visit, location: &Location) -> Markup {
    html! { a.button href=(visit.links.at("history", &location.revision, &location.path)) { "History" } }
}

struct Folder {
    location: Location,
    entries: Vec<Entry>,
    is_cut: bool,
    /// Only for the top folder: the newest commit of another path would need a search of the history.
    newest: Option<Commit>,
    readme: Option<(Vec<u8>, Start)>,
}

async fn folder(visit: Visit, git: &Git, location: Location, entry: &Entry) -> ApiResult<Response> {
    let newest = async {
        if location.path.is_empty() {
            Ok(read::log(git, Log::of(location.commit, 1)).await?.0.pop())
        } else {
            Ok(None)
        }
    };
    let (listing, newest) = tokio::try_join!(read::listing(git, entry.id), newest)?;
    let is_cut = listing.is_cut;
    let entries = visit.pages.compute(move || read::entries(&listing.bytes)).await?;
    let rank = |entry: &Entry| {
        let names = ["readme.md", "readme.markdown", "readme", "readme.txt", "readme.rst"];
        names.iter().position(|name| name.as_bytes().eq_ignore_ascii_case(&entry.name))
    };
    let files = entries.iter().filter(|entry| entry.kind == Kind::File);
    let readme = match files.filter_map(|own| Some((rank(own)?, own))).min_by_key(|own| own.0) {
        Some((_, own)) => {
            Some((own.name.clone(), read::blob(git, own.id, MAX_MARKDOWN_BYTES).await?))
        }
        None => None,
    };
    let mut folder = Folder { location, entries, is_cut, newest, readme };
    let write = move |visit: &Visit| {
        folder.entries.sort_by_key(|entry| !matches!(entry.kind, Kind::Folder | Kind::Submodule));
        visit.frame(Tab::Files, &visible(&folder.location.path), folder.html(visit))
    };
    visit.render(write).await
}

impl Folder {
    fn html(&self, visit: &Visit) -> Markup {
        let location = &self.location;
        let links = &visit.links;
        let skip = visit.query.skip();
        let description = &visit.repo.settings.description;
        let actions = html! {
            @if location.path.is_empty() { code.clone { "git clone " (visit.clone_url()) } }
            (history_button(visit, location))
        };
        let has_more = self.entries.len() > skip + FOLDER_ENTRIES_PER_PAGE;
        let folder = links.at("tree", &location.revision, &location.path);
        html! {
            @if location.path.is_empty() && !description.is_empty() { p.about { (visible(description)) } }
            (breadcrumbs(visit, location, actions))
            div.box {
                @if let Some(commit) = &self.newest {
                    div.head {
                        b { (commit.author) }
                        a.grow href=(links.commit(commit.id)) { (commit.subject) }
                        small { code { (format!("{:.8}", commit.id)) } " · " (when(commit.time_ms, visit.now_ms)) }
                    }
                }
                ul.entries {
                    @for entry in self.entries.iter().skip(skip).take(FOLDER_ENTRIES_PER_PAGE) {
                        (row(&folder, entry))
                    }
                }
                @if self.is_cut {
                    @let shown = Number(self.entries.len() as u64);
                    (notice(html! { "This folder has too many entries. The list has the first " (shown) "." }))
                }
            }
            (skip_pager("?", skip, FOLDER_ENTRIES_PER_PAGE, has_more))
            @if let Some((name, content)) = self.readme.as_ref().filter(|own| !read::is_binary(&own.1.bytes)) {
                @let text = String::from_utf8_lossy(&content.bytes);
                article.box {
                    @let link = links.at("tree", &location.revision, &location.child(name));
                    div.head { a href=(link) { b { (visible(name)) } } }
                    @if Language::of(name, "") == Some(Language::MARKDOWN) {
                        (Markdown::new(links, &location.revision, &location.path, Style::Document).render(&text))
                    } @else {
                        pre.plain { (visible_lines(&text)) }
                    }
                    @if content.is_cut { (notice(html! { "This is only the start of the file." })) }
                }
            }
        }
    }
}

fn row(folder: &str, entry: &Entry) -> Markup {
    let (class, note) = match entry.kind {
        Kind::Folder => ("folder", String::new()),
        Kind::Submodule => ("folder", format!("submodule at {:.8}", entry.id)),
        Kind::Symlink => ("file", "symbolic link".to_owned()),
        Kind::File => ("file", size(entry.bytes)),
    };
    let link = format!("{folder}/{}", crate::url::encode(&entry.name));
    html! { li class=(class) { a href=(link) { (visible(&entry.name)) } small { (note) } } }
}

fn file(visit: &Visit, location: &Location, entry: &Entry, content: &Start) -> Page {
    let links = &visit.links;
    let text = String::from_utf8_lossy(&content.bytes);
    let raw = links.at("raw", &location.revision, &location.path);
    let is_text = entry.kind == Kind::File && !read::is_binary(&content.bytes);
    let is_markdown = is_text && Language::of(&location.path, "") == Some(Language::MARKDOWN);
    let is_image = entry.kind == Kind::File && image_type(&location.path).is_some();
    let has_preview = is_image || is_markdown && content.bytes.len() <= MAX_MARKDOWN_BYTES;
    let shows_source = is_text && (!has_preview || visit.query.bytes("source").is_some());
    let body = html! {
        @if entry.kind == Kind::Submodule {
            p.empty { "A submodule at commit " code { (entry.id) } ". The file .gitmodules has its address." }
        } @else if entry.kind == Kind::Symlink {
            p.empty { "A symbolic link to " code { (visible(&content.bytes[..content.bytes.len().min(4_096)])) } }
        } @else if entry.bytes == 0 {
            p.empty { "This file is empty." }
        } @else if shows_source {
            (source(&location.path, &text, content.is_cut, &raw))
        } @else if is_image {
            p.empty { img src=(raw) alt=(visible(&location.path)); }
        } @else if is_text {
            (Markdown::new(links, &location.revision, read::parent(&location.path), Style::Document).render(&text))
        } @else {
            p.empty { "This file is not text. " a href=(raw) { "Download it" } "." }
        }
    };
    let main = html! {
        (breadcrumbs(visit, location, history_button(visit, location)))
        div.box {
            @if entry.kind != Kind::Submodule {
                div.head {
                    small.grow {
                        @if is_text && !content.is_cut { (count(text.lines().count() as u64, "line")) " · " }
                        (size(entry.bytes))
                    }
                    @if is_text && has_preview {
                        @if shows_source { a href="?" { "Preview" } } @else { a href="?source=1" { "Source" } }
                    }
                    a href=(links.at("tree", &location.commit.to_string(), &location.path)) { "Permalink" }
                    a href=(raw) { "Raw" }
                }
            }
            (body)
        }
    };
    visit.frame(Tab::Files, &visible(&location.path), main)
}

/// Code with a number and an anchor for each line.
fn source(path: &[u8], text: &str, is_cut: bool, raw: &str) -> Markup {
    let end: usize = text.split_inclusive('\n').take(MAX_SHOWN_LINES).map(str::len).sum();
    let lines = Highlighter::default().lines(&text[..end], Language::of(path, text));
    html! {
        div.scroll tabindex="0" { table.code { tbody {
            @for (number, line) in (1_u32..).zip(lines) {
                tr id={ "L" (number) } { th { a href={ "#L" (number) } { (number) } } td { (line) } }
            }
        } } }
        @if is_cut || end < text.len() {
            (notice(html! { "This is only the start of the file. " a href=(raw) { "Get all of it" } "." }))
        }
    }
}

//! Renders a diff on the forge's web page for a commit or a patch.
//!
//! Invariant: the page says so wherever it leaves out a file or a line, since reviewers approve what they see.

use aspen_api::ApiError;
use aspen_console_ui::hidden;
use aspen_console_ui::limits::MAX_SHOWN_LINE_BYTES;
use aspen_forge::{Oid, Patch};
use aspen_forge_server::{ApiResult, Diff, FileDiff, Git, Hunk, Preview};
use maud::{Markup, html};
use net_console::Number;

use crate::actions::version;
use crate::code::{Highlighter, Language};
use crate::layout::notice;
use crate::limits::{MAX_INLINE_DIFF_LINES, MAX_SHOWN_DIFF_FILES, MAX_SHOWN_LINES};
use crate::read::{bounded, is_plain_path};
use crate::text::{count, visible};
use crate::url::encode;
use crate::visit::Visit;

/// Gives what stands below a line of the new commit, by its path and its number.
pub(crate) type Comments<'a> = dyn FnMut(&[u8], u32) -> Option<Markup> + 'a;

/// The diff of two commits.
pub(crate) struct Changes {
    output: Diff,
    old: Option<Oid>,
    /// The commit that links lead to.
    new: Oid,
    /// Whether the new files are the result of a merge that is stored nowhere.
    is_preview: bool,
    /// Whether the address asks for one file, with `?file=PATH`.
    is_one_file: bool,
    /// The version of the patch, if the person may review it. The numbers of lines are then buttons for
    /// comments.
    seen: Option<String>,
    /// The arguments that links to other views of this diff keep.
    query: Option<String>,
}

impl Changes {
    pub(crate) async fn read(
        visit: &Visit,
        git: &Git,
        old: Option<Oid>,
        new: Oid,
    ) -> ApiResult<Self> {
        let paths = ["file", "from"].map(|name| visit.query.bytes(name));
        let paths = paths.iter().flatten().map(Vec::as_slice).filter(|path| is_plain_path(path));
        let paths: Vec<_> = paths.collect();
        let output = Diff::read(git, (old, new), &paths, bounded).await?;
        Ok(Self {
            output,
            old,
            new,
            is_preview: false,
            is_one_file: !paths.is_empty(),
            seen: None,
            query: None,
        })
    }

    /// What the merge of a patch changes.
    pub(crate) async fn of_merge(
        visit: &Visit,
        preview: &Preview,
        patch: &Patch,
    ) -> ApiResult<Self> {
        let seen = visit.may_write().then(|| version(patch));
        let query = seen.as_ref().map(|seen| format!("seen={}", encode(seen)));
        Ok(Self { seen, ..Self::of_preview(visit, preview, patch.head, query).await? })
    }

    /// What the merge of a commit changes.
    pub(crate) async fn of_preview(
        visit: &Visit,
        preview: &Preview,
        head: Oid,
        query: Option<String>,
    ) -> ApiResult<Self> {
        let changes = Self::read(visit, &preview.git, Some(preview.onto), preview.result).await?;
        let changes = Self { query, ..changes };
        Ok(if preview.is_computed() {
            Self { new: head, is_preview: true, ..changes }
        } else {
            changes
        })
    }

    pub(crate) fn html(&self, visit: &Visit, comments: &mut Comments<'_>) -> Markup {
        let mut files = self.output.files();
        let all = files.len();
        files.truncate(MAX_SHOWN_DIFF_FILES);
        let is_partial = self.output.is_cut || all > files.len();
        let sum = |lines: fn(&FileDiff<'_>) -> u64| files.iter().map(lines).sum();
        let mut highlighter = Highlighter::default();
        let mut lines_left = MAX_SHOWN_LINES;
        let mut sections = Vec::new();
        let mut unshown = Vec::new();
        for (index, file) in files.iter().enumerate() {
            let lines: usize = file.hunks.iter().map(|hunk| hunk.lines.len() + 1).sum();
            let fits = file.is_whole && lines <= lines_left.min(MAX_INLINE_DIFF_LINES);
            let shown = if fits || self.is_one_file { lines.min(lines_left) } else { 0 };
            lines_left -= shown;
            let table = table(
                file,
                self.seen.is_some().then_some(index),
                shown,
                &mut highlighter,
                comments,
            );
            let is_cut = shown < lines || !file.is_whole;
            unshown.extend((is_cut || warning(file).is_some()).then_some((index, file.path)));
            sections.push(self.section(visit, (index, file), table, is_cut));
        }
        html! {
            @if self.is_one_file {
                p.box.notice #changes { "This is only a part of the changes. " a href={ "?" (self.kept_query("")) } { "Show all files" } "." }
            } @else {
                details.summary #changes open[(2..=12).contains(&all)] {
                    summary {
                        b { @if self.output.is_cut { "At least " } (count(all as u64, "changed file")) }
                        @if !is_partial { " " (amounts(sum(|file| file.added), sum(|file| file.removed))) }
                    }
                    ul { @for (index, file) in files.iter().enumerate() {
                        li { a href={ "#F" (index) } { (visible(file.path)) } " " (file_amounts(file)) }
                    } }
                }
            }
            @if is_partial {
                p.box.notice {
                    "This diff is too large to show in full. Fetch the commit, and run "
                    code { @match self.old {
                        Some(old) if self.is_preview => {
                            (format!("git diff {old} $(git merge-tree {old} {} | head -1)", self.new))
                        }
                        Some(old) => (format!("git diff {old} {}", self.new)),
                        None => (format!("git show {}", self.new)),
                    } }
                }
            }
            @if !unshown.is_empty() {
                p.box.notice {
                    b { "Warning:" } " this page does not show all changes of "
                    @for (position, (index, path)) in unshown.iter().enumerate() {
                        @if position > 0 { ", " }
                        a href={ "#F" (index) } { (visible(path)) }
                    }
                    "."
                }
            }
            @for section in sections { (section) }
        }
    }

    fn kept_query(&self, separator: &str) -> String {
        self.query.as_ref().map(|query| format!("{separator}{query}")).unwrap_or_default()
    }

    fn section(
        &self,
        visit: &Visit,
        (index, file): (usize, &FileDiff<'_>),
        table: Markup,
        is_cut: bool,
    ) -> Markup {
        let commit = if file.status == b'D' { self.old.unwrap_or(self.new) } else { self.new };
        let from = file.old_path.map(|old| format!("&from={}", encode(old))).unwrap_or_default();
        html! {
            details.box.diff id={ "F" (index) } open {
                summary.head {
                    code.grow {
                        @if let Some(old) = file.old_path { (visible(old)) " → " }
                        b { (visible(file.path)) }
                    }
                    small { (status(file)) }
                    (file_amounts(file))
                }
                a.view href=(visit.links.at("tree", &commit.to_string(), file.path)) { "View" }
                @if let Some(text) = warning(file) { (notice(html! { b { "Warning:" } " this file " (text) "." })) }
                @if let Some(seen) = &self.seen { form id={ "R" (index) } {
                    (hidden("path", file.path)) (hidden("seen", seen))
                    @if self.is_one_file { (hidden("file", file.path)) (hidden("from", file.old_path.unwrap_or(file.path))) }
                } }
                (table)
                @if is_cut && self.is_one_file {
                    (notice(html! { "The rest of this diff is too long to show." }))
                } @else if is_cut {
                    (notice(html! {
                        "This diff is not shown here. "
                        a href={ "?file=" (encode(file.path)) (from) (self.kept_query("&")) "#changes" } { "Show it on its own page" } "."
                    }))
                } @else if file.is_binary && file.status == b'D' {
                    p.empty { "This file is not text." }
                }
            }
        }
    }
}

/// Stands in place of a diff that git could not make.
pub(crate) fn failure(error: &ApiError) -> Markup {
    html! { p.box.notice #changes { "Cannot show the diff: " (visible(&error.message)) "." } }
}

/// What a reviewer must know about a file, also if the page has all of its lines.
fn warning(file: &FileDiff<'_>) -> Option<&'static str> {
    // Each invalid byte becomes a replacement character of three bytes.
    let is_long = |line: &[u8]| String::from_utf8_lossy(&line[1..]).len() > MAX_SHOWN_LINE_BYTES;
    let long = "has long lines, and the page does not show their ends";
    file.warning().or_else(|| file.lines().any(is_long).then_some(long))
}

fn status(file: &FileDiff<'_>) -> String {
    let kind = |mode| match mode {
        "100755" => "executable",
        "120000" => "symbolic link",
        "160000" => "submodule",
        _ => "file",
    };
    match (file.status, file.modes.map(kind)) {
        (b'A', [_, new]) => format!("new {new}"),
        (b'D', _) => "deleted".to_owned(),
        (_, [old, new]) if old != new => format!("{old} → {new}"),
        (b'R', _) => "renamed".to_owned(),
        _ => String::new(),
    }
}

fn amounts(added: u64, removed: u64) -> Markup {
    html! { small.amounts {
        @if added > 0 { span.good { "+" (Number(added)) } " " }
        @if removed > 0 { span.bad { "−" (Number(removed)) } }
    } }
}

fn file_amounts(file: &FileDiff<'_>) -> Markup {
    html! { @if file.is_whole { (amounts(file.added, file.removed)) } }
}

/// The first rows of a file's diff. The header of a hunk is a row too.
fn table(
    file: &FileDiff<'_>,
    form: Option<usize>,
    mut rows: usize,
    highlighter: &mut Highlighter,
    comments: &mut Comments<'_>,
) -> Markup {
    let language = Language::of(file.path, "");
    let mut bodies = Vec::new();
    // A line's last carriage return is usually not shown. Where only some lines have one, it can be the change.
    let has_mixed_ends = file.lines().any(|line| line[0] != b'\\' && !line.ends_with(b"\r"));
    let end = |line: &[u8]| if has_mixed_ends && line.ends_with(b"\r") { "\r\n" } else { "\n" };
    for hunk in &file.hunks {
        let Some(left) = rows.checked_sub(1) else { break };
        let lines = &hunk.lines[..hunk.lines.len().min(left)];
        rows = left - lines.len();
        // Each side is highlighted as one text, so that strings and comments can span lines.
        let sides = [b'-', b'+'].map(|sign| {
            let own = lines.iter().filter(|line| line[0] == b' ' || line[0] == sign);
            let text: String =
                own.map(|line| String::from_utf8_lossy(&line[1..]) + end(line)).collect();
            highlighter.lines(&text, language)
        });
        bodies.push(body(hunk, form, lines, sides, &mut |number| comments(file.path, number)));
    }
    html! { @if !bodies.is_empty() { table.code { @for body in bodies { (body) } } } }
}

fn body(
    hunk: &Hunk<'_>,
    form: Option<usize>,
    lines: &[&[u8]],
    sides: [Vec<Markup>; 2],
    comments: &mut dyn FnMut(u32) -> Option<Markup>,
) -> Markup {
    let [old, new] = sides;
    let mut old = (hunk.starts[0]..=u32::MAX).zip(old);
    let mut new = (hunk.starts[1]..=u32::MAX).zip(new);
    let header = visible(&hunk.header[..hunk.header.len().min(MAX_SHOWN_LINE_BYTES)]);
    html! { tbody {
        tr.hunk { td.gutter {} td.gutter {} td { (header) } }
        @for line in lines {
            @let (class, old, new) = match line[0] {
                b'-' => (Some("removed"), old.next(), None),
                b'+' => (Some("added"), None, new.next()),
                b' ' => (None, old.next(), new.next()),
                _ => (Some("hunk"), None, None),
            };
            tr class=[class] {
                @if let Some((number, _)) = &old { th { (number) } } @else { td.gutter {} }
                @match (&new, form) {
                    (Some((number, _)), Some(form)) => th {
                        button form={ "R" (form) } name="line" value=(number) aria-label={ "Comment on line " (number) } { (number) }
                    },
                    (Some((number, _)), None) => th { (number) },
                    (None, _) => td.gutter {},
                }
                td { @match new.as_ref().or(old.as_ref()) {
                    Some((_, code)) => (code),
                    None => "No newline at the end of the file",
                } }
            }
            @if let Some(comments) = new.and_then(|(number, _)| comments(number)) {
                tr.thread { td colspan="3" { (comments) } }
            }
        }
    } }
}

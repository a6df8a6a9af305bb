//! The page of a folder, which is the same for buckets and volumes.

use aspen_api::{ApiError, ErrorCode, Needs, Role, Scope, invalid};
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Fields, Form, Page, PageResult, Stop, Visit, button, done, hidden, link, pager, table,
};
use maud::{Markup, html};
use net_console::size;

use crate::values::{entry, folder_of};

/// A file or a folder in a bucket or a volume.
#[derive(Clone)]
pub(super) struct Location {
    /// Buckets or volumes.
    scope: Scope,
    /// The bucket or the volume.
    pub(super) name: String,
    /// That of a folder is empty, or ends with a slash.
    pub(super) path: Vec<u8>,
}

/// A row of a folder.
pub(super) struct Item {
    /// That of a folder ends with a slash.
    pub(super) name: Vec<u8>,
    pub(super) bytes: Option<u64>,
    pub(super) time_ms: Option<u64>,
    /// What it is, if it is neither a file nor a folder.
    pub(super) special: Option<&'static str>,
}

impl Location {
    pub(super) fn top(scope: Scope, name: &str) -> Self {
        Self { scope, name: name.to_owned(), path: Vec::new() }
    }

    pub(super) fn of(scope: Scope, fields: &Fields) -> Result<Self, ApiError> {
        Ok(Self { scope, name: fields.required("name")?, path: fields.bytes("path").into() })
    }

    /// The same for a folder, whose last slash may be missing.
    pub(super) fn of_folder(scope: Scope, fields: &Fields) -> Result<Self, ApiError> {
        let location = Self::of(scope, fields)?;
        Ok(if location.is_folder() { location } else { location.join(b"/") })
    }

    /// The folder of a form, and the new thing in it.
    pub(super) fn of_new(scope: Scope, fields: &Fields) -> Result<(Self, Self), ApiError> {
        let name = fields.bytes("new");
        if name.is_empty() {
            return Err(invalid("the name is missing. Uploads need JavaScript"));
        }
        if name.contains(&b'/') {
            return Err(invalid("a name has no slash"));
        }
        let folder = Self::of_folder(scope, fields)?;
        let new = folder.join(&name);
        Ok((folder, new))
    }

    fn at(&self, path: &[u8]) -> Self {
        Self { path: path.into(), ..Self::top(self.scope, &self.name) }
    }

    pub(super) fn join(&self, name: &[u8]) -> Self {
        self.at(&[&self.path[..], name].concat())
    }

    pub(super) fn is_folder(&self) -> bool {
        self.path.last().is_none_or(|byte| *byte == b'/')
    }

    /// The folder above, and the name in it.
    pub(super) fn split(&self) -> (Self, &[u8]) {
        let path = self.path.strip_suffix(b"/").unwrap_or(&self.path);
        let folder = folder_of(path);
        (self.at(folder), &path[folder.len()..])
    }

    fn route(&self, action: &str) -> String {
        format!("/{}s/{action}", self.scope.name())
    }

    fn fields(&self) -> [(&str, &[u8]); 2] {
        [("name", self.name.as_bytes()), ("path", &self.path)]
    }

    /// The page of a folder, which begins after a name.
    pub(super) fn link(&self, after: &[u8]) -> String {
        let [name, path] = self.fields();
        link(&self.route(self.scope.name()), &[name, path, ("after", after)])
    }

    pub(super) fn require_write(&self, visit: &Visit) -> Result<(), ApiError> {
        visit.person.require(&Needs::role(Role::Write, self.scope, &self.name))
    }

    /// Adds the links to the first folders above.
    fn trail(&self, page: Page) -> Page {
        let section = if self.scope == Scope::Buckets { "S3 buckets" } else { "Volumes" };
        let mut page = page.under(section, format!("/{}s", self.scope.name()));
        let mut above = self.at(b"");
        if !self.path.is_empty() {
            page = page.under(&self.name, above.link(b""));
        }
        for name in self.split().0.path.split_inclusive(|byte| *byte == b'/').take(16) {
            above = above.join(name);
            page = page.under(&name[..(name.len() - 1).max(1)], above.link(b""));
        }
        page
    }

    pub(super) fn page(&self) -> Page {
        let name = &self.path[self.split().0.path.len()..];
        self.trail(Page::new(if name.is_empty() { self.name.as_bytes() } else { name }))
    }

    fn forms(&self) -> Markup {
        let fields = html! { @for (name, value) in self.fields() { (hidden(name, value)) } };
        html! { div.folder-forms {
            form.card.bar.upload method="post" action=(self.route("upload")) {
                (fields)
                input.grow type="file" name="new" required multiple aria-label="File to upload";
                label { input type="checkbox" name="replace"; "Replace" }
                button.primary { "Upload" }
                progress hidden aria-label="Progress" {}
            }
            form.card.bar method="post" action=(self.route("folder")) {
                (fields)
                input.grow name="new" required autocomplete="off" placeholder="New folder" aria-label="New folder";
                button { "Create" }
            }
        } }
    }

    fn row(&self, visit: &Visit, item: &Item, may_write: bool) -> Markup {
        let location = self.join(&item.name);
        let is_folder = location.is_folder();
        let target = if is_folder {
            location.link(b"")
        } else {
            link(&self.route("download"), &location.fields())
        };
        html! { tr {
            td {
                @if let Some(kind) = item.special { (visible(&item.name)) " " span.badge { (kind) } }
                @else { (entry(&item.name, &target, is_folder)) }
            }
            td.number { (item.bytes.map(size).unwrap_or_default()) }
            td.soft { @if let Some(ms) = item.time_ms { (when(ms, visit.now_ms())) } }
            @if may_write { td.number { @if !is_folder { (button(&self.route("delete"), &location.fields(), "Delete")) } } }
        } }
    }

    /// Shows this folder. `next` is the name after which it continues.
    pub(super) fn show(
        &self,
        visit: &Visit,
        page: Page,
        items: &[Item],
        next: Option<&[u8]>,
    ) -> PageResult {
        let may_write = self.require_write(visit).is_ok();
        let is_empty = items.is_empty() && next.is_none() && visit.query.bytes("after").is_empty();
        let titles = &["Name", " Size", "Modified", " Action"][..3 + usize::from(may_write)];
        let actions = html! { @if may_write && is_empty && !self.path.is_empty() {
            (button(&self.route("delete"), &self.fields(), "Delete this folder"))
        } };
        page.actions(actions).show(html! {
            @if may_write { (self.forms()) }
            @if is_empty { p.card.soft { "This folder is empty." } }
            @else { (table(titles, html! { @for item in items { (self.row(visit, item, may_write)) } })) }
            (pager(None, next.map(|next| self.link(next))))
        })
    }

    /// Asks before this is deleted. `command` may add the same for a terminal.
    pub(super) fn confirm_deletion(
        &self,
        form: &Form,
        bytes: u64,
        command: impl FnOnce(Page) -> Page,
    ) -> Result<(), Stop> {
        let question = self.trail(Page::new([b"Delete ", self.split().1, b"?"].concat()));
        let preview = html! { p {
            "This deletes " code { (visible(&self.path)) } " (" (size(bytes)) ") from " b { (visible(&self.name)) } "."
        } };
        form.confirm(command(question), preview, "Delete")
    }

    /// Ends an action, and leads to the folder above.
    pub(super) fn done(&self, verb: &str) -> PageResult {
        let (folder, name) = self.split();
        done(&folder.link(b""), &format!("{verb} {}.", String::from_utf8_lossy(name)))
    }
}

/// Whether an upload may replace a file. `CONFLICT` if it may not, and the file exists.
pub(super) fn may_replace(visit: &Visit, exists: bool) -> Result<bool, ApiError> {
    let may = !visit.query.bytes("replace").is_empty();
    if exists && !may {
        let text = "a file with this name exists. Tick Replace to overwrite it";
        return Err(ApiError::new(ErrorCode::Conflict, text));
    }
    Ok(may)
}

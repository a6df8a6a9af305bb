//! Reads revisions, folders, files and commits with git, for the forge's web pages.
//!
//! Invariants: a revision from an address reaches git only as a line of input, and only if it is a valid ref
//! name or hexadecimal; other commands get object ids, and paths after `--`. Only [`log`] of a path takes
//! longer as the history grows.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use aspen_forge::limits::MAX_REF_NAME_BYTES;
use aspen_forge::{Oid, RefName};
use aspen_forge_server::{ApiResult, Git, GitCall, OpenRepo};

use crate::limits::{
    MAX_PAGE_GIT_MEMORY_BYTES, MAX_PAGE_LISTING_BYTES, MAX_PAGE_PATH_BYTES,
    MAX_SHOWN_MESSAGE_BYTES, PAGE_GIT_TIME,
};
use crate::text::visible;
use crate::url;
use crate::visit::not_found;

/// A path at a commit.
#[derive(Clone)]
pub(crate) struct Location {
    /// The branch, tag or commit as the address names it.
    pub(crate) revision: String,
    pub(crate) commit: Oid,
    /// Empty for the top folder.
    pub(crate) path: Vec<u8>,
}

impl Location {
    /// The revision for people.
    pub(crate) fn label(&self) -> String {
        match self.revision.parse::<Oid>() {
            Ok(id) => format!("{id:.8}"),
            Err(_) => visible(self.revision.strip_prefix("refs/tags/").unwrap_or(&self.revision)),
        }
    }

    /// The path of an entry of this folder.
    pub(crate) fn child(&self, name: &[u8]) -> Vec<u8> {
        if self.path.is_empty() { name.to_vec() } else { [&self.path, &b"/"[..], name].concat() }
    }
}

/// Whether git takes a path as it stands.
pub(crate) fn is_plain_path(path: &[u8]) -> bool {
    let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&0);
    path.len() <= MAX_PAGE_PATH_BYTES && path.split(|byte| *byte == b'/').all(is_name)
}

/// The last part of a path.
pub(crate) fn file_name(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}

/// The folder of a path.
pub(crate) fn parent(path: &[u8]) -> &[u8] {
    &path[..(path.len() - file_name(path).len()).saturating_sub(1)]
}

/// What the start of `REVISION/PATH` can mean, best first: the bytes of the revision, and its name for git.
///
/// A full commit id comes first, so that no branch can change what a permanent link shows.
fn candidates(text: &[u8]) -> Vec<(usize, String)> {
    let ends = (0..=text.len().min(MAX_REF_NAME_BYTES))
        .filter(|end| text.get(*end).is_none_or(|byte| *byte == b'/'));
    let starts: Vec<&str> = ends.filter_map(|end| str::from_utf8(&text[..end]).ok()).collect();
    let is_hex = |word: &&&str| word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = starts.first().filter(is_hex).filter(|word| (4..=40).contains(&word.len()));
    let mut names = Vec::new();
    if id.is_none_or(|id| id.len() < 40) {
        for prefix in ["", "refs/heads/", "refs/tags/"] {
            let all = starts.iter().map(|start| (start.len(), format!("{prefix}{start}")));
            names.extend(all.filter(|(_, name)| name.parse::<RefName>().is_ok()));
        }
    }
    names.extend(id.map(|id| (id.len(), (*id).to_owned())));
    names
}

/// The location that the words of an address name. No words name the default branch: `None` if it does not
/// exist.
pub(crate) async fn location(open: &OpenRepo, words: &[&str]) -> ApiResult<Option<Location>> {
    let branch = &open.repo.settings.default_branch;
    let (text, candidates) = match words {
        [] => (branch.as_str().into(), vec![(branch.as_str().len(), branch.to_ref().to_string())]),
        _ => {
            let text = url::decode(&words.join("/"));
            let candidates = candidates(&text);
            (text, candidates)
        }
    };
    let names: Vec<_> = candidates.iter().map(|(_, name)| format!("{name}^{{commit}}")).collect();
    let found = open.git.objects(&names).await?.into_iter().zip(candidates);
    let location = found.into_iter().find_map(|(object, (end, _))| {
        let path = text.get(end + 1..).unwrap_or_default().to_vec();
        let revision = String::from_utf8_lossy(&text[..end]).into_owned();
        Some(Location { revision, commit: object?.0, path })
    });
    match location {
        None if words.is_empty() => Ok(None),
        None => Err(not_found(format!("{} has no such branch, tag or commit", open.repo.name))),
        Some(location) if location.path.is_empty() || is_plain_path(&location.path) => {
            Ok(Some(location))
        }
        Some(_) => Err(not_found("the path is not valid")),
    }
}

/// The commit of a ref.
pub(crate) async fn tip(git: &Git, name: &RefName) -> ApiResult<Option<Oid>> {
    Ok(git.objects(&[format!("{name}^{{commit}}")]).await?.pop().flatten().map(|(id, _)| id))
}

/// A command with paths after its words.
pub(crate) fn call(git: &Git, words: &[&str], paths: &[&[u8]]) -> GitCall {
    let paths = paths.iter().filter(|path| !path.is_empty()).map(|path| OsStr::from_bytes(path));
    bounded(git.call(words.iter().chain(&["--"]).map(OsStr::new).chain(paths)))
}

/// Gives a command the time and the memory that a page has.
pub(crate) fn bounded(call: GitCall) -> GitCall {
    call.within(PAGE_GIT_TIME).memory(MAX_PAGE_GIT_MEMORY_BYTES)
}

/// The start of what a command prints.
#[derive(Default)]
pub(crate) struct Start {
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_cut: bool,
}

pub(crate) async fn start(call: GitCall, limit: usize) -> ApiResult<Start> {
    let output = call.limit(limit).run().await?;
    let is_cut = output.is_truncated;
    Ok(Start { bytes: if is_cut { output.stdout } else { output.checked()? }, is_cut })
}

/// The start of a file.
pub(crate) async fn blob(git: &Git, id: Oid, limit: usize) -> ApiResult<Start> {
    start(git.call(["cat-file", "blob", &id.to_string()]), limit).await
}

/// Git's own rule: a file with a zero byte near its start is not text.
pub(crate) fn is_binary(content: &[u8]) -> bool {
    content[..content.len().min(8_000)].contains(&0)
}

/// The fields of an output that end with a separator. A field that was cut is left out.
pub(crate) fn fields(bytes: &[u8], end: u8) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(move |byte| *byte == end).filter_map(move |own| own.strip_suffix(&[end]))
}

pub(crate) fn parse<T: std::str::FromStr>(bytes: &[u8]) -> Option<T> {
    str::from_utf8(bytes).ok()?.parse().ok()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Folder,
    Submodule,
    Symlink,
    File,
}

/// An entry of a folder.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) id: Oid,
    pub(crate) bytes: u64,
    pub(crate) name: Vec<u8>,
}

/// Reads what `git ls-tree -z -l` prints: `MODE TYPE ID SIZE`, a tab and the name.
pub(crate) fn entries(listing: &[u8]) -> Vec<Entry> {
    let entry = |record: &[u8]| {
        let (head, name) = record.split_at(record.iter().position(|byte| *byte == b'\t')?);
        let mut words = str::from_utf8(head).ok()?.split_ascii_whitespace();
        let kind = match words.next()? {
            "040000" => Kind::Folder,
            "160000" => Kind::Submodule,
            "120000" => Kind::Symlink,
            _ => Kind::File,
        };
        let id = words.nth(1)?.parse().ok()?;
        let bytes = words.next()?.parse().unwrap_or(0);
        Some(Entry { kind, id, bytes, name: name[1..].to_vec() })
    };
    fields(listing, 0).filter_map(entry).collect()
}

/// The entries of a folder, or of a commit's top folder, for [`entries`].
pub(crate) async fn listing(git: &Git, id: Oid) -> ApiResult<Start> {
    start(call(git, &["ls-tree", "-z", "-l", &id.to_string()], &[]), MAX_PAGE_LISTING_BYTES).await
}

/// The tree entry at a location.
pub(crate) async fn entry(git: &Git, location: &Location) -> ApiResult<Entry> {
    if location.path.is_empty() {
        return Ok(Entry { kind: Kind::Folder, id: location.commit, bytes: 0, name: Vec::new() });
    }
    let call = call(git, &["ls-tree", "-z", "-l", &location.commit.to_string()], &[&location.path]);
    let found = entries(&start(call, 2 * MAX_PAGE_PATH_BYTES).await?.bytes).into_iter().next();
    found.filter(|entry| entry.name == location.path).ok_or_else(|| {
        not_found(format!(
            "there is no file \"{}\" in {}",
            visible(&location.path),
            location.label()
        ))
    })
}

/// A commit as lists show it.
pub(crate) struct Commit {
    pub(crate) id: Oid,
    pub(crate) author: String,
    pub(crate) time_ms: u64,
    pub(crate) subject: String,
}

/// Git cuts the texts, and pads them with spaces.
const SUMMARY: &str = "--format=%H%x00%<(80,trunc)%an%x00%at%x00%<(200,trunc)%s";

fn summary([id, author, time, subject]: [&[u8]; 4]) -> Option<Commit> {
    let text = |bytes: &[u8]| visible(&bytes.trim_ascii()[..bytes.trim_ascii().len().min(800)]);
    let time_ms = parse::<u64>(time).unwrap_or(0).saturating_mul(1_000);
    Some(Commit { id: parse(id)?, author: text(author), time_ms, subject: text(subject) })
}

/// A part of the history, newest first.
#[derive(Clone, Copy)]
pub(crate) struct Log<'a> {
    pub(crate) from: Oid,
    /// A commit whose history is left out.
    pub(crate) without: Option<Oid>,
    /// Only commits that change this path, unless it is empty.
    pub(crate) path: &'a [u8],
    pub(crate) skip: usize,
    pub(crate) count: usize,
}

impl Log<'_> {
    pub(crate) fn of(from: Oid, count: usize) -> Self {
        Self { from, without: None, path: b"", skip: 0, count }
    }
}

/// The commits, and whether there are more.
pub(crate) async fn log(git: &Git, log: Log<'_>) -> ApiResult<(Vec<Commit>, bool)> {
    let skip = format!("--skip={}", log.skip);
    let count = format!("--max-count={}", log.count + 1);
    let range = log.without.map_or(log.from.to_string(), |old| format!("{old}..{}", log.from));
    let call =
        call(git, &["log", "-z", "--no-mailmap", SUMMARY, &skip, &count, &range], &[log.path]);
    let output = start(call, MAX_PAGE_LISTING_BYTES).await?;
    let fields: Vec<_> = fields(&output.bytes, 0).collect();
    let mut commits: Vec<_> = fields.as_chunks().0.iter().copied().filter_map(summary).collect();
    let has_more = commits.len() > log.count || output.is_cut;
    commits.truncate(log.count);
    Ok((commits, has_more))
}

/// A commit as its own page shows it.
pub(crate) struct Details {
    pub(crate) commit: Commit,
    pub(crate) committer: String,
    pub(crate) committed_ms: u64,
    pub(crate) parents: Vec<Oid>,
    /// The message after its subject.
    pub(crate) body: String,
    pub(crate) is_cut: bool,
}

pub(crate) async fn details(git: &Git, id: Oid) -> ApiResult<Details> {
    let format = format!("{SUMMARY}%x00%<(80,trunc)%cn%x00%ct%x00%P%x00%b");
    let call = call(git, &["log", "-z", "--no-mailmap", "-1", &format, &id.to_string()], &[]);
    let Start { bytes, is_cut } = start(call, MAX_SHOWN_MESSAGE_BYTES).await?;
    let mut fields = bytes.split(|byte| *byte == 0);
    let mut next = || fields.next().unwrap_or_default();
    let commit = summary([next(), next(), next(), next()]);
    Ok(Details {
        commit: commit.ok_or_else(|| not_found("git cannot read this commit"))?,
        committer: visible(next().trim_ascii()),
        committed_ms: parse::<u64>(next()).unwrap_or(0).saturating_mul(1_000),
        parents: next().split(|byte| *byte == b' ').filter_map(parse).collect(),
        body: String::from_utf8_lossy(next().trim_ascii_end()).into_owned(),
        is_cut,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<String> {
        candidates(text.as_bytes()).into_iter().map(|(_, name)| name).collect()
    }

    #[test]
    fn branches_come_before_tags_and_short_ids() {
        let all = ["refs/heads/beef", "refs/heads/beef/a", "refs/tags/beef", "refs/tags/beef/a"];
        assert_eq!(names("beef/a/b c"), [&all[..], &["beef"]].concat());
        assert_eq!(names("refs/tags/v1")[..2], ["refs/tags", "refs/tags/v1"]);
    }

    #[test]
    fn no_ref_hides_a_full_commit_id() {
        let id = "a".repeat(40);
        assert_eq!(names(&format!("{id}/src")), [id]);
    }

    #[test]
    fn git_gets_no_options_or_expressions() {
        for text in ["main~1", "a..b", "HEAD@{1}", ":/text", "main:file", "a\nb", "^a", ""] {
            assert_eq!(names(text), [""; 0], "{text}");
        }
        assert_eq!(names("--all"), ["refs/heads/--all", "refs/tags/--all"]);
    }

    #[test]
    fn paths_stay_in_the_repository() {
        for path in ["..", "a/../b", "a//b", "/a", "./a", "a\0", &"a".repeat(5_000)] {
            assert!(!is_plain_path(path.as_bytes()), "{path}");
        }
        assert!(is_plain_path(b"-x/...\n/:(glob)*"));
        assert_eq!((parent(b"a/b/c"), parent(b"a")), (&b"a/b"[..], &b""[..]));
    }

    #[test]
    fn a_listing_has_any_names_and_drops_a_cut_entry() {
        let id = "1".repeat(40);
        let text = format!(
            "040000 tree {id}       -\ta\tb\x00120000 blob {id}  12\t\n\x00100644 blob {id} 1\tcu"
        );
        let found: Vec<_> = entries(text.as_bytes())
            .into_iter()
            .map(|own| (own.kind, own.bytes, own.name))
            .collect();
        assert_eq!(
            found,
            [(Kind::Folder, 0, b"a\tb".to_vec()), (Kind::Symlink, 12, b"\n".to_vec())]
        );
    }
}

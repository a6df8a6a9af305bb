//! Reads the diff of two commits.
//!
//! Git prints a list of files, whose names are exact, and then a patch for each file in the same order
//! (`git diff-tree --raw -z -p`). So no name is read from the patch, where git quotes names.
//!
//! One NUL byte makes a script binary for git, but not for a shell. So binary files are compared again as text.
//!
//! Invariant: a new or changed file whose lines do not show its new content has a [`FileDiff::warning`].

use std::ffi::OsStr;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;

use aspen_api::ErrorCode;
use aspen_forge::Oid;
use aspen_forge::limits::MAX_DIFF_BYTES;

use crate::limits::{MAX_FORCED_TEXT_BYTES, MAX_FORCED_TEXT_FILES};
use crate::{ApiResult, Git, GitCall};

/// Git knows this tree in every repository.
const EMPTY_TREE: &str = "4b825dc642cb6eb9a060e54bf8d69288fbee4904";

/// The start of what git prints for a diff.
pub struct Diff {
    bytes: Vec<u8>,
    /// Whether git had more to print.
    pub is_cut: bool,
}

/// The changes of one file.
#[derive(Debug, Default)]
pub struct FileDiff<'a> {
    /// Its path.
    pub path: &'a [u8],
    /// The path before a rename.
    pub old_path: Option<&'a [u8]>,
    /// Git's letter, such as `A` for added.
    pub status: u8,
    /// The old and the new mode, such as `100644`.
    pub modes: [&'a str; 2],
    /// Whether its content changes, and the diff has no lines for that.
    pub is_binary: bool,
    /// Whether the output has all of its patch.
    pub is_whole: bool,
    /// Its changed lines.
    pub hunks: Vec<Hunk<'a>>,
    /// The number of added lines.
    pub added: u64,
    /// The number of removed lines.
    pub removed: u64,
    /// The old and the new object.
    ids: [&'a str; 2],
    /// Where the output has its patch.
    byte_range: Range<usize>,
}

/// Changed lines, and the lines around them.
#[derive(Debug)]
pub struct Hunk<'a> {
    /// The line `@@ -1,2 +1,3 @@`.
    pub header: &'a [u8],
    /// The numbers of its first old and new lines.
    pub starts: [u32; 2],
    /// Each starts with a space, `-`, `+` or `\`.
    pub lines: Vec<&'a [u8]>,
}

impl Diff {
    /// What changes from `old` to `new`: in these paths, or in all. `bound` limits each git command.
    pub async fn read(
        git: &Git,
        (old, new): (Option<Oid>, Oid),
        paths: &[&[u8]],
        bound: fn(GitCall) -> GitCall,
    ) -> ApiResult<Self> {
        let ids = [old.map_or(EMPTY_TREE.to_owned(), |old| old.to_string()), new.to_string()];
        let call = |options: &[&str], paths: &[&[u8]]| {
            let start = ["diff-tree", "-r", "--raw", "-z", "-p", "-M", "-l500"];
            let words = [&start, options, &[&ids[0], &ids[1], "--"]].concat();
            let paths = paths.iter().filter(|path| !path.is_empty());
            let paths = paths.map(|path| OsStr::from_bytes(path));
            bound(git.call(words.into_iter().map(OsStr::new).chain(paths)))
        };
        let diff = Self::run(call(&[], paths)).await?;
        let paths = diff.small_binaries(git).await?;
        if paths.is_empty() {
            return Ok(diff);
        }
        let forced = call(&["--text"], &paths);
        match Self::run(forced).await {
            Ok(forced) => Ok(diff.with_texts(&forced)),
            // The files stay binary, and readers get a warning.
            Err(error) if error.code == ErrorCode::TooLarge => Ok(diff),
            Err(error) => Err(error),
        }
    }

    async fn run(call: GitCall) -> ApiResult<Self> {
        let output = call.limit(MAX_DIFF_BYTES).run().await?;
        let is_cut = output.is_truncated;
        Ok(Self { bytes: if is_cut { output.stdout } else { output.checked()? }, is_cut })
    }

    /// The paths of the first binary files that are small enough to compare as text.
    async fn small_binaries(&self, git: &Git) -> ApiResult<Vec<&[u8]>> {
        let mut files = self.files();
        // Long paths could pass the system's limit on arguments.
        let is_short = |path: &[u8]| path.len() <= 1_024;
        files.retain(|file| file.is_binary && file.paths().all(is_short));
        files.truncate(MAX_FORCED_TEXT_FILES);
        if files.is_empty() {
            return Ok(Vec::new());
        }
        let ids: String =
            files.iter().flat_map(|file| file.ids).flat_map(|id| [id, "\n"]).collect();
        let sizes = git.call(["cat-file", "--batch-check=%(objectsize)"]).input(ids).text().await?;
        // The absent side of a new or a deleted file has no size.
        let sizes: Vec<usize> = sizes.lines().map(|size| size.parse().unwrap_or(0)).collect();
        let is_small = |both: &[usize]| both.iter().all(|size| *size <= MAX_FORCED_TEXT_BYTES);
        let small = files.iter().zip(sizes.chunks(2)).filter(|(_, both)| is_small(both));
        Ok(small.flat_map(|(file, _)| file.paths()).collect())
    }

    /// Replaces the patches of binary files with the patches of another diff, if the files are mostly text.
    fn with_texts(&self, forced: &Self) -> Self {
        let mut texts = forced.files();
        texts.retain(|text| text.is_whole && text.is_mostly_text());
        let mut bytes = Vec::new();
        let mut done = 0;
        let mut remaining = MAX_DIFF_BYTES.saturating_sub(self.bytes.len());
        for file in self.files().iter().filter(|file| file.is_binary && file.is_whole) {
            let is_same =
                |text: &&FileDiff<'_>| text.ids == file.ids && text.paths().eq(file.paths());
            let Some(text) = texts.iter().find(is_same) else { continue };
            let Some(left) = remaining.checked_sub(text.byte_range.len()) else { continue };
            bytes.extend_from_slice(&self.bytes[done..file.byte_range.start]);
            bytes.extend_from_slice(&forced.bytes[text.byte_range.clone()]);
            (done, remaining) = (file.byte_range.end, left);
        }
        bytes.extend_from_slice(&self.bytes[done..]);
        Self { bytes, is_cut: self.is_cut }
    }

    /// The patches of all files, as `git diff` prints them.
    pub(crate) fn patch(&self) -> &[u8] {
        let mut rest = &self.bytes[..];
        while listed(&mut rest).is_some() {}
        rest.strip_prefix(b"\0").unwrap_or_default()
    }

    /// The files that the output names.
    pub fn files(&self) -> Vec<FileDiff<'_>> {
        let mut rest = &self.bytes[..];
        let mut files: Vec<_> = std::iter::from_fn(|| listed(&mut rest)).collect();
        let Some(patch) = rest.strip_prefix(b"\0") else { return files };
        let is_start = |line: &&[u8]| line.starts_with(b"diff --git ");
        let byte_range = |line: Option<&&[u8]>| {
            line.map_or(self.bytes.len(), |line| line.as_ptr().addr() - self.bytes.as_ptr().addr())
        };
        let mut lines = fields(patch, b'\n').peekable();
        for file in &mut files {
            let start = byte_range(lines.peek());
            // A file that becomes a link has two patches: its removal and the new link.
            for _ in 0..if file.status == b'T' { 2 } else { 1 } {
                lines.next();
                while let Some(header) =
                    lines.next_if(|line| !is_start(line) && !line.starts_with(b"@"))
                {
                    file.is_binary |= header.starts_with(b"Binary files ");
                }
                while let Some(line) = lines.next_if(|line| !is_start(line)) {
                    file.push(line);
                }
            }
            file.byte_range = start..byte_range(lines.peek());
            file.is_whole = lines.peek().is_some() || !self.is_cut;
        }
        files
    }
}

/// The fields of an output that end with a separator. A field that was cut is left out.
fn fields(bytes: &[u8], end: u8) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(move |byte| *byte == end).filter_map(move |own| own.strip_suffix(&[end]))
}

/// Takes one record of the list: `:MODE MODE ID ID STATUS`, and one or two paths.
fn listed<'a>(rest: &mut &'a [u8]) -> Option<FileDiff<'a>> {
    let mut parts = fields(rest.strip_prefix(b":")?, 0);
    let head = parts.next()?;
    let first = parts.next()?;
    let words: Vec<_> = str::from_utf8(head).ok()?.split(' ').collect();
    let [old_mode, new_mode, old_id, new_id, status] = words[..] else { return None };
    let status = *status.as_bytes().first()?;
    let second = if status == b'R' { Some(parts.next()?) } else { None };
    *rest = &rest[head.len() + first.len() + 3 + second.map_or(0, |path| path.len() + 1)..];
    let path = second.unwrap_or(first);
    let old_path = second.map(|_| first);
    let modes = [old_mode, new_mode];
    let ids = [old_id, new_id];
    Some(FileDiff { path, old_path, status, modes, ids, ..FileDiff::default() })
}

impl<'a> FileDiff<'a> {
    /// What a reviewer must know because the lines do not show it. The text continues the name of the file.
    pub fn warning(&self) -> Option<&'static str> {
        match self.modes[1] {
            _ if self.status == b'D' => None,
            "160000" => Some("is a submodule, and the diff does not show the changes in it"),
            "120000" => Some("is a symbolic link, and the diff shows only the path of its target"),
            _ if self.is_binary => Some(
                "is binary or too large, and the diff does not show its changes. It can still be a script",
            ),
            _ if self
                .lines()
                .any(|line| line[1..].trim_ascii_start().starts_with(b"oid sha256:")) =>
            {
                Some("is stored in LFS, and the diff does not show its content")
            }
            _ => None,
        }
    }

    /// The lines of all hunks.
    pub fn lines(&self) -> impl Iterator<Item = &'a [u8]> {
        self.hunks.iter().flat_map(|hunk| hunk.lines.iter().copied())
    }

    fn paths(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.old_path.into_iter().chain([self.path])
    }

    /// Whether at most a quarter of the bytes need an escape. Compressed data and UTF-16 have about half.
    fn is_mostly_text(&self) -> bool {
        let is_odd = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
        let chunks = self.lines().flat_map(<[u8]>::utf8_chunks);
        let odd =
            chunks.map(|own| own.invalid().len() + own.valid().bytes().filter(is_odd).count());
        4 * odd.sum::<usize>() <= self.lines().map(<[u8]>::len).sum()
    }

    fn push(&mut self, line: &'a [u8]) {
        match (line.first(), self.hunks.last_mut()) {
            (Some(b'@'), _) => {
                let mut words = line.split(|byte| *byte == b' ').skip(1);
                let mut start = || {
                    let digits = words.next()?.get(1..)?.split(|b| *b == b',').next()?;
                    str::from_utf8(digits).ok()?.parse().ok()
                };
                let starts = [start().unwrap_or(0), start().unwrap_or(0)];
                self.hunks.push(Hunk { header: line, starts, lines: Vec::new() });
            }
            (Some(sign @ (b' ' | b'-' | b'+' | b'\\')), Some(hunk)) => {
                self.added += u64::from(*sign == b'+');
                self.removed += u64::from(*sign == b'-');
                hunk.lines.push(line);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = ":100644 100755 a b R090\0old\0new\nname\0:100644 120000 a b T\0link\0\
        :000000 100644 a b A\0image\0\0\
        diff --git a/old \"b/new\\nname\"\nrename from old\n--- a/old\n+++ b/new\n\
        @@ -7,2 +9 @@ fn main\n diff --git a b\n--- a\n\\ No newline at end of file\n\
        diff --git a/link b/link\n--- a/link\n+++ /dev/null\n@@ -1 +0,0 @@\n--- text\n\
        diff --git a/link b/link\n--- /dev/null\n+++ b/link\n@@ -0,0 +1 @@\n+++ target\n\
        diff --git a/image b/image\nBinary files /dev/null and b/image differ\n";

    #[test]
    fn patches_belong_to_the_files_of_the_list() {
        let output = Diff { bytes: OUTPUT.into(), is_cut: false };
        let files = output.files();
        let [renamed, link, image] = &files[..] else { panic!("{files:?}") };
        assert_eq!((renamed.old_path, renamed.path), (Some(&b"old"[..]), &b"new\nname"[..]));
        assert_eq!((renamed.hunks[0].starts, renamed.hunks[0].lines.len()), ([7, 9], 3));
        assert_eq!((renamed.added, renamed.removed), (0, 1));
        assert_eq!((link.added, link.removed, link.hunks.len()), (1, 1, 2));
        assert!(image.is_binary && image.is_whole && !link.is_binary);
    }

    #[test]
    fn a_file_whose_patch_was_cut_is_never_called_whole() {
        for end in 0..OUTPUT.len() {
            let output = Diff { bytes: OUTPUT[..end].into(), is_cut: true };
            for (file, lines) in output.files().iter().zip([1, 2, 99]) {
                assert!(!file.is_whole || file.added + file.removed == lines, "{end}");
            }
        }
    }
}

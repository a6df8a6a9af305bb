//! Reads the diff of two commits.
//!
//! Git prints a list of files, whose names are exact, and then a patch for each file in the same order
//! (`git diff-tree --raw -z -p`). So no name is read from the patch, where git quotes names.

use aspen_forge::Oid;
use aspen_forge_server::{Answer, Git};

use crate::limits::{MAX_SHOWN_DIFF_BYTES, MAX_SHOWN_DIFF_FILES};
use crate::read::{self, Start};

/// Git knows this tree in every repository.
const EMPTY_TREE: &str = "4b825dc642cb6eb9a060e54bf8d69288fbee4904";

/// What changes from `old` to `new`: in these paths, or in all.
pub(crate) async fn read(git: &Git, old: Option<Oid>, new: Oid, paths: &[&[u8]]) -> Answer<Start> {
    let (old, new) = (old.map_or(EMPTY_TREE.to_owned(), |old| old.to_string()), new.to_string());
    let words = ["diff-tree", "-r", "--raw", "-z", "-p", "-M", "-l500", &old, &new];
    read::start(read::call(git, &words, paths), MAX_SHOWN_DIFF_BYTES).await
}

/// The changes of one file.
#[derive(Debug, Default)]
pub(crate) struct File<'a> {
    pub(crate) path: &'a [u8],
    /// The path before a rename.
    pub(crate) old_path: Option<&'a [u8]>,
    /// Git's letter, such as `A` for added.
    pub(crate) status: u8,
    /// The old and the new mode, such as `100644`.
    pub(crate) modes: [&'a str; 2],
    pub(crate) is_binary: bool,
    /// Whether the output has all of its patch.
    pub(crate) is_whole: bool,
    pub(crate) hunks: Vec<Hunk<'a>>,
    pub(crate) added: u64,
    pub(crate) removed: u64,
}

#[derive(Debug)]
pub(crate) struct Hunk<'a> {
    /// The line `@@ -1,2 +1,3 @@`.
    pub(crate) header: &'a [u8],
    /// The numbers of its first old and new lines.
    pub(crate) starts: [u32; 2],
    /// Each starts with a space, `-`, `+` or `\`.
    pub(crate) lines: Vec<&'a [u8]>,
}

/// The first files of a diff, and the number of all files that the output names.
pub(crate) fn parse(output: &Start) -> (Vec<File<'_>>, usize) {
    let (mut files, mut count, mut rest) = (Vec::new(), 0, &output.bytes[..]);
    while let Some(file) = listed(&mut rest) {
        count += 1;
        files.extend((count <= MAX_SHOWN_DIFF_FILES).then_some(file));
    }
    let Some(patch) = rest.strip_prefix(b"\0") else { return (files, count) };
    let is_start = |line: &&[u8]| line.starts_with(b"diff --git ");
    let mut lines = read::fields(patch, b'\n').peekable();
    for file in &mut files {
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
        file.is_whole = lines.peek().is_some() || !output.is_cut;
    }
    (files, count)
}

/// Takes one record of the list: `:MODE MODE ID ID STATUS`, and one or two paths.
fn listed<'a>(rest: &mut &'a [u8]) -> Option<File<'a>> {
    let mut fields = read::fields(rest.strip_prefix(b":")?, 0);
    let (head, first) = (fields.next()?, fields.next()?);
    let words: Vec<_> = str::from_utf8(head).ok()?.split(' ').collect();
    let [old_mode, new_mode, _, _, status] = words[..] else { return None };
    let status = *status.as_bytes().first()?;
    let second = if status == b'R' { Some(fields.next()?) } else { None };
    *rest = &rest[head.len() + first.len() + 3 + second.map_or(0, |path| path.len() + 1)..];
    let (path, old_path) = (second.unwrap_or(first), second.map(|_| first));
    Some(File { path, old_path, status, modes: [old_mode, new_mode], ..File::default() })
}

impl<'a> File<'a> {
    fn push(&mut self, line: &'a [u8]) {
        match (line.first(), self.hunks.last_mut()) {
            (Some(b'@'), _) => {
                let mut words = line.split(|byte| *byte == b' ').skip(1);
                let mut start =
                    || read::parse(words.next()?.get(1..)?.split(|b| *b == b',').next()?);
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
        let output = Start { bytes: OUTPUT.into(), is_cut: false };
        let (files, count) = parse(&output);
        let [renamed, link, image] = &files[..] else { panic!("{files:?}") };
        assert_eq!((renamed.old_path, renamed.path), (Some(&b"old"[..]), &b"new\nname"[..]));
        assert_eq!((renamed.hunks[0].starts, renamed.hunks[0].lines.len()), ([7, 9], 3));
        assert_eq!((count, renamed.added, renamed.removed), (3, 0, 1));
        assert_eq!((link.added, link.removed, link.hunks.len()), (1, 1, 2));
        assert!(image.is_binary && image.is_whole && !link.is_binary);
    }

    #[test]
    fn a_file_whose_patch_was_cut_is_never_called_whole() {
        for end in 0..OUTPUT.len() {
            let output = Start { bytes: OUTPUT[..end].into(), is_cut: true };
            for (file, lines) in parse(&output).0.iter().zip([1, 2, 99]) {
                assert!(!file.is_whole || file.added + file.removed == lines, "{end}");
            }
        }
    }
}

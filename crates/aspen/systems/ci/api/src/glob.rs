//! Patterns for paths and refs.
//!
//! `*` is any text without `/`, `?` is one character, and a part `**` is any number of parts. A match takes at
//! most as many steps as the product of both lengths.

use core::str::FromStr;

use crate::limits::MAX_PIPELINE_PATH_BYTES;

const ANY_PARTS: &str = "**";

/// A pattern for relative paths. It never leads out of its folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Glob(String);

impl FromStr for Glob {
    type Err = &'static str;

    /// A leading `./` and a trailing `/` mean nothing.
    fn from_str(text: &str) -> Result<Self, &'static str> {
        let text = relative(text)?;
        if text.starts_with('!') || text.contains(['[', '{']) {
            Err("patterns know only *, ? and **; list each alternative")
        } else {
            Ok(Self(text.to_owned()))
        }
    }
}

/// A path below a folder, without a leading `./` and a trailing `/`.
pub(crate) fn relative(text: &str) -> Result<&str, &'static str> {
    let text = text.strip_prefix("./").unwrap_or(text);
    let text = text.strip_suffix('/').unwrap_or(text);
    if text.len() > MAX_PIPELINE_PATH_BYTES {
        return Err("it is too long; write at most 255 bytes");
    }
    if text.contains('\0') || text.split('/').any(|part| matches!(part, "" | "." | "..")) {
        Err("write a relative path without . and .., such as docs/guide")
    } else {
        Ok(text)
    }
}

impl Glob {
    /// A pattern for full names of refs. `main` means a branch, and so does `heads/main`; `tags/v*` means tags.
    pub(crate) fn of_refs(text: &str) -> Result<Self, &'static str> {
        let Self(text) = text.parse()?;
        Ok(Self(match text.split_once('/') {
            Some(("refs", _)) => text,
            Some(("heads" | "tags", _)) => format!("refs/{text}"),
            _ => format!("refs/heads/{text}"),
        }))
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it matches all of a path.
    pub fn matches(&self, path: &str) -> bool {
        parts_match(self.0.split('/'), path)
    }

    /// Whether it matches a path, or a folder that the path is in.
    pub fn covers(&self, path: &str) -> bool {
        parts_match(self.0.split('/').chain([ANY_PARTS]), path)
    }

    /// Whether it may cover a path in a folder.
    pub fn reaches_into(&self, folder: &str) -> bool {
        let pairs = self.0.split('/').zip(folder.split('/'));
        pairs.take_while(|(own, _)| *own != ANY_PARTS).all(|(own, part)| part_matches(own, part))
    }
}

fn parts_match<'p>(pattern: impl Iterator<Item = &'p str> + Clone, path: &'p str) -> bool {
    wildcard(pattern, path.split('/'), ANY_PARTS, part_matches)
}

fn part_matches(pattern: &str, part: &str) -> bool {
    wildcard(pattern.chars(), part.chars(), '*', |own, one| own == '?' || own == one)
}

/// Matches items, where `star` stands for any number of them. After a mismatch only the last star takes one
/// more item (Cox 2017, "Glob matching can be simple and fast too").
fn wildcard<T: Copy + PartialEq>(
    mut pattern: impl Iterator<Item = T> + Clone,
    mut items: impl Iterator<Item = T> + Clone,
    star: T,
    fits: impl Fn(T, T) -> bool,
) -> bool {
    let mut last_star = None;
    loop {
        let own = pattern.next();
        if own == Some(star) {
            last_star = Some((pattern.clone(), items.clone()));
            continue;
        }
        match (own, items.next()) {
            (None, None) => return true,
            (Some(own), Some(item)) if fits(own, item) => continue,
            _ => {}
        }
        let Some((after, rest)) = &mut last_star else { return false };
        if rest.next().is_none() {
            return false;
        }
        (pattern, items) = (after.clone(), rest.clone());
    }
}

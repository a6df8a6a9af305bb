//! Formats: no request, row or message of the last release changes its bytes without a new feature level.
//!
//! `releases/formats.txt` lists the declarations of that release, without their comments. Each must
//! still exist with the same parts. It may have gained optional fields at its end, which older programs skip.

mod declarations;

use serde::Deserialize;

use self::declarations::{Declaration, declarations};
use crate::exceptions::{Exception, Exceptions};
use crate::repo::{Repo, read};
use crate::violation::Violation;

const RELEASED: &str = "releases/formats.txt";
const RULES: &str = "xtask/rules/formats.toml";
/// Declares the feature levels.
const LEVELS: &str = "crates/aspen/base/api/src/number.rs";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rules {
    /// Declarations that read differently, and have the same bytes.
    same_bytes: Vec<Exception>,
    /// Declarations whose bytes change with a new feature level.
    changed: Vec<Exception>,
}

/// Judges the repository.
pub(crate) fn run(repo: &Repo) -> Result<Vec<Violation>, String> {
    let released = read(&repo.root.join(RELEASED))?;
    check(&released, (top_level(repo)?, &current(repo)?), &repo.rules("formats.toml")?)
}

/// Writes the list for a release.
pub(crate) fn record(repo: &Repo) -> Result<(), String> {
    let text = listing(top_level(repo)?, &current(repo)?);
    std::fs::write(repo.root.join(RELEASED), text).map_err(|error| format!("{RELEASED}: {error}"))
}

fn current(repo: &Repo) -> Result<Vec<Declaration>, String> {
    let mut all = Vec::new();
    for package in repo.members() {
        let folder = format!("{}/src/", repo.folder_of(package));
        let is_shipped = folder.starts_with("crates/") && !folder.contains("/testing/");
        let files = repo.sources.iter().filter(|it| it.path.starts_with(&folder) && !it.is_test());
        for file in files.filter(|_| is_shipped) {
            all.extend(declarations(&package.name, file)?);
        }
    }
    Ok(all)
}

fn top_level(repo: &Repo) -> Result<u32, String> {
    let text = read(&repo.root.join(LEVELS))?;
    let levels = text.split(": Self = Self(").skip(1);
    let levels = levels.filter_map(|rest| rest.split_once(')')?.0.parse().ok());
    levels.max().ok_or_else(|| format!("{LEVELS} declares no feature level"))
}

fn listing(level: u32, all: &[Declaration]) -> String {
    let mut lines: Vec<_> =
        all.iter().map(|it| format!("{} | {}\n", it.name, it.parts.join(" | "))).collect();
    lines.sort();
    format!("level {level}\n{}", lines.concat())
}

fn check(
    released: &str,
    (level, current): (u32, &[Declaration]),
    rules: &Rules,
) -> Result<Vec<Violation>, String> {
    let mut lines = released.lines();
    let released_level = lines.next().and_then(|line| line.strip_prefix("level ")?.parse().ok());
    let released_level: u32 = released_level.ok_or(format!("{RELEASED} names no level"))?;
    let same_bytes = Exceptions::new(RULES, &rules.same_bytes);
    let changed = Exceptions::new(RULES, &rules.changed);
    let mut found = Vec::new();
    for line in lines {
        let (name, text) = line.split_once(" |").unwrap_or((line, ""));
        let parts: Vec<_> = text.split(" | ").map(str::trim).filter(|it| !it.is_empty()).collect();
        let mut candidates = current.iter().filter(|it| it.name == name);
        if candidates.clone().any(|it| it.extends(&parts)) || same_bytes.allow(name) {
            continue;
        }
        let location = candidates.next().map_or(RELEASED, |it| &it.path);
        if !changed.allow(name) {
            let what = format!("{name} differs from the last release, which has:{text}");
            let fix = format!("see docs/design/upgrades.md, and list it in {RULES}");
            found.push(Violation::new(location, what, fix));
        } else if level <= released_level {
            let what = format!("{name} changes without a new feature level");
            found.push(Violation::new(location, what, format!("add one to {LEVELS}")));
        }
    }
    found.extend(same_bytes.faults().into_iter().chain(changed.faults()));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repo::TextFile;

    const SOURCE: &str = r#"
        record! {
            /// A row.
            pub struct Row { pub name: String [64], pub ids: Vec<u64> [MAX], pub is_on: bool = false, }
        }
        choice! { pub enum Way { Up { by: u32, } = 1, Down {} = 2, } }
        request! {
            pub struct Get { pub key: Key, }
            number: family::KV, 3;
            reply: Row;
            kind: |_| { Kind::Local };
            needs: |_| Needs::Open;
        }
        #[derive(Serialize, Deserialize)]
        #[serde(rename_all = "lowercase")]
        struct Json { size: BTreeMap<u8, u64>, }
        const ROWS: Table<String, Row> = Table::<String, Row>::new("rows", "_sys:row/{}").key_columns(1);
        impl Wire for Id { fn put(&self, out: &mut Vec<u8>) { out.push(self.0); } }
        #[cfg(test)]
        mod tests { record! { pub struct Sample { pub a: u8, } } }
    "#;

    fn faults((old, new): (&str, &str), level: u32, rules: &Rules) -> Vec<String> {
        let read =
            |text: String| declarations("c", &TextFile { path: "a.rs".into(), text }).unwrap();
        assert!(SOURCE.contains(old), "{old}");
        let released = listing(2, &read(SOURCE.to_owned()));
        let found = check(&released, (level, &read(SOURCE.replace(old, new))), rules).unwrap();
        found.into_iter().map(|fault| fault.what).collect()
    }

    #[test]
    fn each_change_of_bytes_is_found() {
        for (change, name) in [
            (("Vec<u64>", "Vec<u8>"), "Row"),
            (("= false", "= true"), "Row"),
            (("pub is_on", "pub first: u8 = 0, pub is_on"), "Row"),
            (("pub key: Key,", "pub key: Key, pub more: Option<u8>,"), "Get"),
            (("KV, 3", "KV, 4"), "Get"),
            (("reply: Row", "reply: Way"), "Get"),
            (("by: u32,", "by: u32, at: u8,"), "Way"),
            (("= 2,", "= 2, Left {} = 3,"), "Way"),
            (("lowercase", "UPPERCASE"), "Json"),
            (("u64>, }", "u64>, more: u8 }"), "Json"),
            (("_sys:row/", "_sys:rows/"), "ROWS"),
            (("push(self.0)", "push(!self.0)"), "Id"),
            (("struct Row", "struct Line"), "Row"),
        ] {
            let found = faults(change, 3, &Rules::default());
            assert!(
                matches!(&found[..], [one] if one.starts_with(&format!("c::{name} "))),
                "{found:?}"
            );
        }
    }

    #[test]
    fn optional_fields_limits_and_comments_may_change() {
        for change in [
            ("= false,", "= false, pub note: Option<u8> = None,"),
            ("pub key: Key,", "pub key: Key, pub more: u8 = 0,"),
            ("u64>, }", "u64>, note: Option<u8>, #[serde(default)] more: u8 }"),
            ("[64]", "[128]"),
            ("A row.", "One row."),
            ("Needs::Open", "Needs::AnyToken"),
            ("key_columns(1)", "key_columns(0)"),
            ("pub a: u8", "pub a: u64"),
        ] {
            assert_eq!(faults(change, 2, &Rules::default()), [""; 0], "{change:?}");
        }
    }

    #[test]
    fn a_listed_change_needs_a_new_level() {
        let changed = vec![Exception { what: "c::Row".into(), reason: "migrated".into() }];
        let rules = Rules { changed, ..Rules::default() };
        let change = ("Vec<u64>", "Vec<u8>");
        assert_eq!(faults(change, 2, &rules), ["c::Row changes without a new feature level"]);
        assert_eq!(faults(change, 3, &rules), [""; 0]);
    }
}

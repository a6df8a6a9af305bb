//! Limits: each says what it costs, and stands in the crate that enforces it.
//!
//! A changed constant of `net-types` compiles nearly every crate again, so that file keeps only limits that
//! several crates name.

use std::collections::BTreeSet;

use proc_macro2::{TokenStream, TokenTree};
use syn::spanned::Spanned;
use syn::{Attribute, Expr, Item, Lit, Meta};

use crate::repo::{Repo, TextFile};
use crate::violation::Violation;

/// The limits that several crates share.
const SHARED: &str = "crates/net/base/types/src/limits.rs";

/// Judges the repository.
pub(crate) fn run(repo: &Repo) -> Result<Vec<Violation>, String> {
    check(&repo.sources)
}

/// All limits as a table: their crate, their name, their value and the first sentence about them.
pub(crate) fn list(repo: &Repo) -> Result<String, String> {
    let mut text = String::new();
    for file in limit_files(&repo.sources) {
        text.push_str(&format!("{}\n", folder(&file.path)));
        for limit in limits(file)? {
            let about = limit.about.split_once(". ").map_or(&*limit.about, |(first, _)| first);
            text.push_str(&format!("  {} = {}    {about}\n", limit.name, limit.value));
        }
    }
    Ok(text)
}

fn limit_files(sources: &[TextFile]) -> impl Iterator<Item = &TextFile> {
    sources.iter().filter(|file| file.path.ends_with("/src/limits.rs"))
}

/// The crate of a source file.
fn folder(path: &str) -> &str {
    ["/src/", "/tests/", "/fuzz_targets/"]
        .iter()
        .find_map(|part| path.split_once(part))
        .map_or(path, |(folder, _)| folder)
}

fn check(sources: &[TextFile]) -> Result<Vec<Violation>, String> {
    let mut found = Vec::new();
    for file in limit_files(sources) {
        for limit in limits(file)? {
            let location = format!("{}:{}", file.path, limit.line);
            if limit.about.is_empty() {
                let what = format!("{} does not say what it bounds", limit.name);
                found.push(Violation::new(location, what, "say it, with the cost at worst"));
            } else if file.path == SHARED {
                let users = users(sources, &limit.name)?;
                if let [user] = &Vec::from_iter(users)[..] {
                    let what = format!("only {user} uses {}", limit.name);
                    let fix = format!("move it to {user}/src/limits.rs");
                    found.push(Violation::new(location, what, fix));
                }
            }
        }
    }
    Ok(found)
}

/// The crates that name a limit. Other limits beside it count as a user: they need it there.
fn users<'a>(sources: &'a [TextFile], name: &str) -> Result<BTreeSet<&'a str>, String> {
    let mut users = BTreeSet::new();
    for file in sources.iter().filter(|file| file.text.contains(name)) {
        let tokens: TokenStream =
            file.text.parse().map_err(|error| format!("{}: {error}", file.path))?;
        let uses = count(tokens, name);
        if uses > usize::from(file.path == SHARED) {
            users.insert(if file.path == SHARED { SHARED } else { folder(&file.path) });
        }
    }
    Ok(users)
}

fn count(tokens: TokenStream, name: &str) -> usize {
    let found = tokens.into_iter().map(|token| match token {
        TokenTree::Group(group) => count(group.stream(), name),
        TokenTree::Ident(word) => usize::from(word == name),
        TokenTree::Punct(_) | TokenTree::Literal(_) => 0,
    });
    found.sum()
}

struct Limit {
    name: String,
    line: usize,
    value: String,
    about: String,
}

fn limits(file: &TextFile) -> Result<Vec<Limit>, String> {
    let parsed = syn::parse_file(&file.text).map_err(|error| format!("{}: {error}", file.path))?;
    let constants = parsed.items.iter().filter_map(|item| match item {
        Item::Const(constant) if constant.ident != "_" => Some(constant),
        _ => None,
    });
    let limits = constants.map(|constant| {
        let value = constant.expr.span().source_text();
        Limit {
            name: constant.ident.to_string(),
            line: constant.const_token.span.start().line,
            value: value.unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" "),
            about: about(&constant.attrs),
        }
    });
    Ok(limits.collect())
}

/// The text of a doc comment, on one line.
fn about(attributes: &[Attribute]) -> String {
    let lines = attributes.iter().filter_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("doc") => match &pair.value {
            Expr::Lit(literal) => match &literal.lit {
                Lit::Str(text) => Some(text.value().trim().to_owned()),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    });
    lines.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, text: &str) -> TextFile {
        TextFile { path: path.into(), text: text.into() }
    }

    #[test]
    fn limits_without_a_text_or_with_one_user_are_found() {
        let shared =
            "/// Rows.\npub const ROWS: u8 = 1;\n/// Cells.\npub const CELLS: u8 = ROWS;\n";
        let one = file("crates/a/src/lib.rs", "use net_types::limits::{CELLS, ROWS};");
        let sources =
            [file(SHARED, shared), one, file("crates/b/src/limits.rs", "const SEATS: u8 = 2;")];
        let found: Vec<String> =
            check(&sources).unwrap().into_iter().map(|fault| fault.what).collect();
        assert_eq!(found, ["only crates/a uses CELLS", "SEATS does not say what it bounds"]);
    }
}

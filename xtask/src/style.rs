//! One `let` binds one value, and `if` tests a `bool`.
//!
//! The check reads tokens, not syntax trees, so it also covers the bodies of macros.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

use crate::repo::{Repo, TextFile};
use crate::violation::Violation;

/// Checks all Rust files of the repository.
pub(crate) fn run(repo: &Repo) -> Result<Vec<Violation>, String> {
    let mut found = Vec::new();
    for file in &repo.sources {
        found.extend(check(file)?);
    }
    Ok(found)
}

fn check(file: &TextFile) -> Result<Vec<Violation>, String> {
    let tokens = file.text.parse().map_err(|error| format!("{}: {error}", file.path))?;
    let mut found = Vec::new();
    visit(&file.path, tokens, &mut found);
    Ok(found)
}

fn visit(path: &str, stream: TokenStream, found: &mut Vec<Violation>) {
    let tokens: Vec<_> = stream.into_iter().collect();
    for (index, token) in tokens.iter().enumerate() {
        let location = || format!("{path}:{}", token.span().start().line);
        if binds_tuple(&tokens[index..]) {
            let fix = "write one `let` for each value";
            found.push(Violation::new(location(), "one `let` binds several values", fix));
        }
        let TokenTree::Group(group) = token else { continue };
        if has_arm(group, "true") && has_arm(group, "false") {
            found.push(Violation::new(location(), "a `match` tests a `bool`", "write `if`"));
        }
        visit(path, group.stream(), found);
    }
}

fn is_punct(token: &TokenTree, sign: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == sign)
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(ident) if ident == word)
}

fn is_tuple(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Parenthesis
        && group.stream().into_iter().any(|token| is_punct(&token, ',')))
}

/// Whether the tokens start with `let (a, b) = (x, y);`.
fn binds_tuple(tokens: &[TokenTree]) -> bool {
    let [word, pattern, equals, value, end, ..] = tokens else { return false };
    is_word(word, "let")
        && is_tuple(pattern)
        && is_punct(equals, '=')
        && is_tuple(value)
        && is_punct(end, ';')
}

/// Whether a block has the arm `PATTERN =>`, without a guard.
fn has_arm(block: &Group, pattern: &str) -> bool {
    let tokens: Vec<_> = block.stream().into_iter().collect();
    let is_arm = |it: &[TokenTree]| {
        is_word(&it[0], pattern) && is_punct(&it[1], '=') && is_punct(&it[2], '>')
    };
    tokens.windows(3).any(is_arm)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tuple_bindings_and_matches_on_bools_are_found_also_in_macros() {
        for (body, count) in [
            ("let (a, b) = (1, 2);", 1),
            ("seeds!(1, |_| { let (a, mut b) = (f(x, y), 2); });", 1),
            ("match is_on { true => 1, false => 2 }", 1),
            ("let (a, b) = pair(1, 2); let (c, d) = (x, y).swap();", 0),
            ("let (Some(a), Some(b)) = (x, y) else { return };", 0),
            ("match (a, b) { (true, false) => 1, (false, _) => 2, _ => 3 }", 0),
        ] {
            let file = TextFile { path: "a.rs".into(), text: format!("fn f() {{ {body} }}") };
            assert_eq!(check(&file).unwrap().len(), count, "{body}");
        }
    }
}

//! Reads what decides bytes from a source file: the macros of our encoding, types with both of serde's derives,
//! encodings by hand, and tables.
//!
//! It works on tokens, since the macros are no Rust. It expands nothing: the data of old releases, which the
//! suite `releases` opens, covers what aliases and constants hide.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::repo::TextFile;

/// A type or a table, without comments and limits.
pub(super) struct Declaration {
    /// Such as `aspen-hooks::Hook`. Modules are left out, so that a type can move within its crate.
    pub(super) name: String,
    pub(super) path: String,
    /// Its number and reply, its attributes, and its fields or variants.
    pub(super) parts: Vec<String>,
    /// How many of the last parts are fields that may be absent.
    optional: usize,
}

impl Declaration {
    /// Whether it has these parts, and at most optional fields behind them.
    pub(super) fn extends(&self, older: &[&str]) -> bool {
        let (shared, added) = self.parts.split_at(older.len().min(self.parts.len()));
        shared == older && added.len() <= self.optional
    }
}

pub(super) fn declarations(package: &str, file: &TextFile) -> Result<Vec<Declaration>, String> {
    let tokens = file.text.parse().map_err(|error| format!("{}: {error}", file.path))?;
    let mut all = Vec::new();
    read_items(tokens, false, &mut all);
    for declaration in &mut all {
        declaration.name = format!("{package}::{}", declaration.name);
        declaration.path.clone_from(&file.path);
    }
    Ok(all)
}

/// An item or a field.
#[derive(Default)]
struct Entry {
    /// Such as `serde(default)`; no comments.
    attributes: Vec<String>,
    /// Without its visibility.
    tokens: Vec<TokenTree>,
}

fn inside(token: &TokenTree, delimiter: Delimiter) -> Option<TokenStream> {
    let TokenTree::Group(group) = token else { return None };
    (group.delimiter() == delimiter).then(|| group.stream())
}

fn is(token: &TokenTree, word: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == word
}

/// Splits items at `;` and behind their bodies, or fields at `,`.
fn split(stream: TokenStream, separator: &str) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut entry = Entry::default();
    let mut depth = 0;
    let mut tokens = stream.into_iter().peekable();
    while let Some(token) = tokens.next() {
        depth += i32::from(is(&token, "<")) - i32::from(is(&token, ">"));
        if entry.tokens.is_empty() && is(&token, "#") {
            tokens.next_if(|it| is(it, "!"));
            let attribute = tokens.next().and_then(|it| inside(&it, Delimiter::Bracket));
            entry.attributes.extend(attribute.map(text).filter(|it| !it.starts_with("doc")));
        } else if entry.tokens.is_empty() && is(&token, "pub") {
            tokens.next_if(|it| inside(it, Delimiter::Parenthesis).is_some());
        } else if is(&token, separator) && (separator == ";" || depth == 0) {
            entries.push(std::mem::take(&mut entry));
        } else {
            let is_body = separator == ";" && inside(&token, Delimiter::Brace).is_some();
            entry.tokens.push(token);
            entries.extend(is_body.then(|| std::mem::take(&mut entry)));
        }
    }
    entries.push(entry);
    entries.retain(|entry| !entry.tokens.is_empty());
    entries
}

/// Tokens with spaces only between words.
fn text(tokens: impl IntoIterator<Item = TokenTree>) -> String {
    let mut text = String::new();
    for token in tokens {
        let word = match &token {
            TokenTree::Group(group) => {
                let inner = self::text(group.stream());
                let inner = inner.trim_end_matches(',');
                match group.delimiter() {
                    Delimiter::Parenthesis => format!("({inner})"),
                    Delimiter::Bracket => format!("[{inner}]"),
                    Delimiter::Brace | Delimiter::None => format!("{{{inner}}}"),
                }
            }
            word => word.to_string(),
        };
        if text.ends_with(char::is_alphanumeric) && word.starts_with(char::is_alphanumeric) {
            text.push(' ');
        }
        text.push_str(&word);
    }
    text
}

/// A field or a variant.
fn part(entry: &Entry) -> String {
    let mut part = serde_attributes(entry).map(|it| format!("#[{it}]")).collect::<String>();
    for (index, token) in entry.tokens.iter().enumerate() {
        let is_limit = index > 2 && inside(token, Delimiter::Bracket).is_some();
        if let Some(fields) = inside(token, Delimiter::Brace) {
            let fields: Vec<_> = split(fields, ",").iter().map(self::part).collect();
            part += &format!("{{{}}}", fields.join(","));
        } else if !is_limit || is(&entry.tokens[index - 1], "<") {
            part += &text([token.clone()]);
        }
    }
    part
}

fn serde_attributes(entry: &Entry) -> impl Iterator<Item = &String> {
    entry.attributes.iter().filter(|it| it.starts_with("serde"))
}

fn declared(name: &TokenTree, parts: Vec<String>, optional: usize) -> Declaration {
    Declaration { name: name.to_string(), path: String::new(), parts, optional }
}

/// A struct or an enum, in one of our macros or with serde's derives.
fn read_type(item: &Entry, is_ours: bool) -> Option<Declaration> {
    let derives =
        |name| item.attributes.iter().any(|it| it.starts_with("derive") && it.contains(name));
    let [keyword, name, .., body] = &item.tokens[..] else { return None };
    let body = inside(body, Delimiter::Brace).or_else(|| inside(body, Delimiter::Parenthesis));
    let body = body.filter(|_| is_ours || derives("Serialize") && derives("Deserialize"))?;
    let fields: Vec<_> = split(body, ",").iter().map(part).collect();
    let has_defaults = serde_attributes(item).any(|it| it.contains("default"));
    let is_optional = |field: &&String| {
        if is_ours {
            field.contains('=')
        } else {
            has_defaults || field.contains(":Option<") || field.contains("default")
        }
    };
    let optional = fields.iter().rev().take_while(is_optional).count();
    let parts = serde_attributes(item).cloned().chain(fields).collect();
    Some(declared(name, parts, if is(keyword, "struct") { optional } else { 0 }))
}

/// The types of a table, and its constructor with the name and the pattern.
fn read_table(tokens: &[TokenTree]) -> Option<Declaration> {
    let equals = tokens.iter().position(|it| is(it, "="))?;
    let kind = text(tokens.get(3..equals)?.iter().cloned());
    let call = tokens[equals..].windows(2);
    let (constructor, arguments) =
        call.into_iter().find_map(|it| Some((&it[0], inside(&it[1], Delimiter::Parenthesis)?)))?;
    let is_table = kind.starts_with("Table<") || is(tokens.get(equals + 1)?, "Table");
    let mut parts = vec![kind, constructor.to_string()];
    parts.extend(split(arguments, ",").iter().take(2).map(part));
    is_table.then(|| declared(&tokens[1], parts, 0))
}

/// The function `put` of an `impl Wire`.
fn read_encoding(tokens: &[TokenTree]) -> Option<Declaration> {
    let head = tokens.windows(3).find(|it| is(&it[0], "Wire") && is(&it[1], "for"))?;
    let functions = split(inside(tokens.last()?, Delimiter::Brace)?, ";");
    let put = functions.iter().find(|it| it.tokens.get(1).is_some_and(|name| is(name, "put")))?;
    Some(declared(&head[2], vec![text(put.tokens.last().cloned())], 0))
}

fn read_items(stream: TokenStream, is_in_macro: bool, all: &mut Vec<Declaration>) {
    for item in split(stream, ";") {
        if item.attributes.iter().any(|it| it == "cfg(test)") {
            continue;
        }
        let tokens = &item.tokens[..];
        let body = tokens.last().and_then(|it| inside(it, Delimiter::Brace));
        let is_ours =
            |name| ["record", "choice", "numbers", "request"].iter().any(|it| is(name, it));
        match (tokens[0].to_string().as_str(), body) {
            ("struct" | "enum", _) => all.extend(read_type(&item, is_in_macro)),
            ("const", _) => all.extend(read_table(tokens)),
            ("impl", _) => all.extend(read_encoding(tokens)),
            ("mod", Some(body)) => read_items(body, false, all),
            // These follow the fields of a request. They come first, so that fields can be added at the end.
            ("number" | "reply", _) if is_in_macro => {
                all.last_mut().into_iter().for_each(|it| it.parts.insert(0, text(tokens.to_vec())));
            }
            (_, Some(body)) if matches!(tokens, [.., name, bang, _] if is(bang, "!") && is_ours(name)) =>
            {
                read_items(body, true, all);
            }
            _ => {}
        }
    }
}

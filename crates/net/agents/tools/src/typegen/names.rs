//! Turns arbitrary text into identifiers that are valid in every target language.

use std::collections::BTreeMap;

/// Names that a language or a library keeps for itself, or that generated files have already.
const RESERVED: [&str; 116] = [
    "abstract",
    "and",
    "as",
    "assert",
    "async",
    "await",
    "become",
    "bool",
    "box",
    "break",
    "call_tool",
    "caller",
    "case",
    "catch",
    "class",
    "const",
    "construct",
    "continue",
    "copy",
    "crate",
    "debugger",
    "def",
    "default",
    "del",
    "delete",
    "dict",
    "do",
    "dyn",
    "elif",
    "else",
    "enum",
    "except",
    "export",
    "extends",
    "extern",
    "false",
    "final",
    "finally",
    "float",
    "fn",
    "for",
    "from",
    "from_orm",
    "function",
    "gen",
    "global",
    "if",
    "impl",
    "implements",
    "import",
    "in",
    "index",
    "instanceof",
    "int",
    "interface",
    "is",
    "json",
    "lambda",
    "let",
    "list",
    "loop",
    "macro",
    "main",
    "match",
    "mod",
    "module",
    "move",
    "mut",
    "new",
    "none",
    "nonlocal",
    "not",
    "null",
    "object",
    "or",
    "override",
    "package",
    "parse_file",
    "parse_obj",
    "parse_raw",
    "pass",
    "priv",
    "private",
    "protected",
    "pub",
    "public",
    "raise",
    "ref",
    "return",
    "schema",
    "schema_json",
    "self",
    "static",
    "str",
    "struct",
    "super",
    "switch",
    "this",
    "throw",
    "trait",
    "true",
    "try",
    "type",
    "typeof",
    "unsafe",
    "unsized",
    "update_forward_refs",
    "use",
    "validate",
    "var",
    "virtual",
    "void",
    "where",
    "while",
    "with",
    "yield",
];

/// The unique names of one scope. Each has the last number that was put behind it.
#[derive(Default)]
pub(super) struct Taken(BTreeMap<String, u32>);

impl Taken {
    /// A name such as `web_search`.
    pub(super) fn snake(&mut self, text: &str) -> String {
        let mut name = words(text).join("_");
        // `model_` is Pydantic's.
        if name.is_empty()
            || name.starts_with(|first: char| first.is_ascii_digit())
            || name.starts_with("model_")
        {
            name.insert_str(0, "a_");
        }
        if RESERVED.binary_search(&name.as_str()).is_ok() {
            name.push('_');
        }
        self.take(name, "_")
    }

    /// A name such as `WebSearch`, after another one.
    pub(super) fn pascal(&mut self, before: &str, text: &str) -> String {
        self.take(format!("{before}{}", pascal(text)), "")
    }

    fn take(&mut self, name: String, before_number: &str) -> String {
        let mut free = name.clone();
        while self.0.contains_key(&free) {
            let last = self.0.entry(name.clone()).or_insert(1);
            *last += 1;
            free = format!("{name}{before_number}{last}");
        }
        self.0.insert(free.clone(), 1);
        free
    }
}

/// Text as the name of a type; it may be empty.
pub(super) fn pascal(text: &str) -> String {
    let capital = |word: String| word[..1].to_uppercase() + &word[1..];
    words(text).into_iter().map(capital).collect()
}

/// The parts of letters and digits, in lower case and with at least one character each. A capital after another
/// character begins one.
fn words(text: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut was_lower = false;
    for character in text.chars() {
        if !character.is_ascii_alphanumeric() || (was_lower && character.is_ascii_uppercase()) {
            words.push(String::new());
        }
        if character.is_ascii_alphanumeric()
            && let Some(word) = words.last_mut()
        {
            word.push(character.to_ascii_lowercase());
        }
        was_lower = character.is_ascii_lowercase() || character.is_ascii_digit();
    }
    words.retain(|word| !word.is_empty());
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_names_are_sorted() {
        assert!(RESERVED.is_sorted());
    }

    #[test]
    fn names_are_valid_and_never_come_twice() {
        let mut taken = Taken::default();
        let names = ["web.search", "web_search", "class", "3d", "é", "", "webSearch", "model_id"];
        let names = names.map(|name| taken.snake(name));
        let expected = [
            "web_search",
            "web_search_2",
            "class_",
            "a_3d",
            "a_",
            "a__2",
            "web_search_3",
            "a_model_id",
        ];
        assert_eq!(names, expected);
    }
}

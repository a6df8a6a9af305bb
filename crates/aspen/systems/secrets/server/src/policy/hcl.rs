//! The part of HCL that policies need: blocks with a label, and in them texts and lists of texts.

use std::iter::Peekable;

use serde_json::{Map, Value, json};

/// A piece of the text.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Token<'t> {
    /// A name, a number, `true` or `false`.
    Word(&'t str),
    /// A text in quotes.
    Text(String),
    /// Anything else.
    Symbol(char),
}

/// Reads a policy into what its JSON would be. A path that occurs twice has a list of blocks.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    let mut tokens = tokens(text)?.into_iter().peekable();
    let mut all = Map::new();
    while let Some(token) = tokens.next() {
        let name = name(token)?;
        match tokens.next() {
            Some(Token::Symbol('=')) => {
                all.insert(name, value(&mut tokens)?);
            }
            Some(Token::Text(label)) => {
                expect(&mut tokens, '{')?;
                let blocks = all.entry(name).or_insert_with(|| json!({}));
                let blocks = blocks.as_object_mut().ok_or("a name is used twice")?;
                let blocks = blocks.entry(label).or_insert_with(|| json!([]));
                blocks.as_array_mut().ok_or("a name is used twice")?.push(block(&mut tokens)?);
            }
            other => {
                return Err(format!(
                    "expected a path in quotes after {name}, found {}",
                    shown(other)
                ));
            }
        }
    }
    Ok(Value::Object(all))
}

type Tokens<'t> = Peekable<std::vec::IntoIter<Token<'t>>>;

fn shown(token: Option<Token<'_>>) -> String {
    match token {
        None => "the end".to_owned(),
        Some(Token::Word(word)) => word.to_owned(),
        Some(Token::Text(text)) => format!("{text:?}"),
        Some(Token::Symbol(symbol)) => symbol.to_string(),
    }
}

fn name(token: Token<'_>) -> Result<String, String> {
    match token {
        Token::Word(name) => Ok(name.to_owned()),
        Token::Text(name) => Ok(name),
        Token::Symbol(_) => Err(format!("expected a name, found {}", shown(Some(token)))),
    }
}

fn expect(tokens: &mut Tokens<'_>, symbol: char) -> Result<(), String> {
    match tokens.next() {
        Some(Token::Symbol(found)) if found == symbol => Ok(()),
        other => Err(format!("expected {symbol}, found {}", shown(other))),
    }
}

/// The fields of a block, whose bracket is open already.
fn block(tokens: &mut Tokens<'_>) -> Result<Value, String> {
    let mut fields = Map::new();
    loop {
        match tokens.next() {
            Some(Token::Symbol('}')) => return Ok(Value::Object(fields)),
            Some(token) => {
                let name = name(token)?;
                expect(tokens, '=')?;
                fields.insert(name, value(tokens)?);
                tokens.next_if_eq(&Token::Symbol(','));
            }
            None => return Err("expected }, found the end".to_owned()),
        }
    }
}

fn value(tokens: &mut Tokens<'_>) -> Result<Value, String> {
    match tokens.next() {
        Some(Token::Text(text)) => Ok(Value::String(text)),
        Some(Token::Word(word)) => Ok(Value::String(word.to_owned())),
        Some(Token::Symbol('[')) => {
            let mut items = Vec::new();
            while let Some(Token::Text(text)) = tokens.next_if(|t| matches!(t, Token::Text(_))) {
                items.push(Value::String(text));
                if tokens.next_if_eq(&Token::Symbol(',')).is_none() {
                    break;
                }
            }
            expect(tokens, ']')?;
            Ok(Value::Array(items))
        }
        other => Err(format!("expected a text or a list of texts, found {}", shown(other))),
    }
}

fn tokens(text: &str) -> Result<Vec<Token<'_>>, String> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let len = if rest.starts_with('#') || rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").ok_or("a comment has no end")? + 2
        } else if first == '"' {
            let len = text_len(rest).ok_or("a text has no end")?;
            // It uses JSON's escapes.
            let text = serde_json::from_str(&rest[..len]);
            tokens.push(Token::Text(text.map_err(|_| format!("invalid text {}", &rest[..len]))?));
            len
        } else {
            let is_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
            match rest.find(|c| !is_name(c)).unwrap_or(rest.len()) {
                0 => {
                    tokens.push(Token::Symbol(first));
                    first.len_utf8()
                }
                len => {
                    tokens.push(Token::Word(&rest[..len]));
                    len
                }
            }
        };
        rest = rest[len..].trim_start();
    }
    Ok(tokens)
}

/// Bytes of the text in quotes with which `rest` begins.
fn text_len(rest: &str) -> Option<usize> {
    let mut is_escaped = true;
    let end = rest.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.map(|at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_read_as_its_json() {
        let text = r#"
            name = "app" // for one program
            path "a/\"b\"" { capabilities = ["read", "list",] }
            /* twice */ "path" "a" { capabilities = [], policy = "read" } path "a" {} # end"#;
        let expected = json!({
            "name": "app",
            "path": {
                "a/\"b\"": [{ "capabilities": ["read", "list"] }],
                "a": [{ "capabilities": [], "policy": "read" }, {}],
            },
        });
        assert_eq!(parse(text), Ok(expected));
    }

    #[test]
    fn errors_say_what_is_missing() {
        for (text, expected) in [
            ("path", "expected a path in quotes after path, found the end"),
            ("path \"a\" [", "expected {, found ["),
            ("path \"a\" { b = [c] }", "expected ], found c"),
            ("path \"a\" { b", "expected =, found the end"),
            ("path \"a", "a text has no end"),
            ("a = 1 a \"b\" {", "a name is used twice"),
            ("/*", "a comment has no end"),
            ("é = {", "expected a text or a list of texts, found {"),
        ] {
            assert_eq!(parse(text), Err(expected.to_owned()), "{text}");
        }
    }
}

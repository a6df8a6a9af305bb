//! Reads a pattern. Invariant: a pattern means the same as in PostgreSQL, or it is an error.

use datafusion::error::Result;
use net_sql_wire::ErrorKind;
use regex_syntax::hir::{ClassUnicode, Look};

use super::{Greed, Node, Repeat, classes};
use crate::error::{fail, refuse};

/// As in PostgreSQL.
const MAX_COUNT: u32 = 255;
/// Maximum nesting depth of parentheses. Each takes some of the stack.
const MAX_DEPTH: usize = 50;
/// A class such as `\w` takes 6 KiB.
const MAX_PATTERN_BYTES: usize = 16 << 10;

/// The pattern, and the number of its groups.
pub(super) fn parse(pattern: &str, flags: &str) -> Result<(Node, usize)> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return invalid(&format!("it has more than {MAX_PATTERN_BYTES} bytes"));
    }
    let embedded = pattern.strip_prefix("(?").filter(|it| it.starts_with(char::is_alphabetic));
    let (own_flags, rest) = embedded.and_then(|it| it.split_once(')')).unwrap_or(("", pattern));
    let mut parser = Parser { rest, ..Parser::default() };
    for flag in flags.chars().chain(own_flags.chars()) {
        match flag {
            'i' | 'c' => parser.ignores_case = flag == 'i',
            'n' | 'm' | 's' => parser.has_lines = flag != 's',
            _ => return refuse(&format!("the flag '{flag}' in this regular expression")),
        }
    }
    let root = parser.choice(0)?;
    if parser.rest.is_empty() { Ok((root, parser.group_count)) } else { invalid("a ( is missing") }
}

fn invalid<T>(reason: &str) -> Result<T> {
    fail(ErrorKind::Invalid, format!("invalid regular expression: {reason}"))
}

#[derive(Default)]
struct Parser<'p> {
    rest: &'p str,
    group_count: usize,
    ignores_case: bool,
    has_lines: bool,
}

impl<'p> Parser<'p> {
    fn eat(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Result<char> {
        let mut letters = self.rest.chars();
        let letter = letters.next().map_or_else(|| invalid("it ends within [..] or after \\"), Ok);
        self.rest = letters.as_str();
        letter
    }

    fn take(&mut self, most: usize, test: fn(&u8) -> bool) -> &'p str {
        let (taken, rest) =
            self.rest.split_at(self.rest.bytes().take(most).take_while(test).count());
        self.rest = rest;
        taken
    }

    fn choice(&mut self, depth: usize) -> Result<Node> {
        if depth > MAX_DEPTH {
            return invalid(&format!("it has more than {MAX_DEPTH} levels of parentheses"));
        }
        let mut branches = Vec::new();
        while branches.is_empty() || self.eat("|") {
            let mut items = Vec::new();
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                items.push(match self.edge() {
                    Some(look) => Node::Edge(look),
                    None => self.atom(depth).and_then(|item| self.repeat(item))?,
                });
            }
            branches.push(Node::Sequence(items));
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Choice(branches) })
    }

    fn edge(&mut self) -> Option<Look> {
        let edges = [
            ("^", if self.has_lines { Look::StartLF } else { Look::Start }),
            ("$", if self.has_lines { Look::EndLF } else { Look::End }),
            (r"\A", Look::Start),
            (r"\Z", Look::End),
            (r"\m", Look::WordStartUnicode),
            (r"\M", Look::WordEndUnicode),
            ("[[:<:]]", Look::WordStartUnicode),
            ("[[:>:]]", Look::WordEndUnicode),
            (r"\y", Look::WordUnicode),
            (r"\Y", Look::WordUnicodeNegate),
        ];
        edges.into_iter().find(|(text, _)| self.eat(text)).map(|(_, look)| look)
    }

    fn atom(&mut self, depth: usize) -> Result<Node> {
        if self.rest.starts_with(['*', '+', '?']) || self.has_count() {
            return invalid("a quantifier has nothing to repeat");
        }
        Ok(Node::Letter(if self.eat("(") {
            return self.group(depth);
        } else if self.eat(".") {
            self.all_except(ClassUnicode::empty())
        } else if self.eat("[") {
            self.brackets()?
        } else if let Some(class) = self.shorthand() {
            class
        } else {
            self.letter().map(|letter| self.range(letter, letter))?
        }))
    }

    fn group(&mut self, depth: usize) -> Result<Node> {
        let at = (!self.eat("?:")).then_some(self.group_count);
        if at.is_some() && self.eat("?") {
            return refuse("lookaround, comments and later flags in a regular expression");
        }
        self.group_count += usize::from(at.is_some());
        let item = self.choice(depth + 1)?;
        if !self.eat(")") {
            return invalid("a ) is missing");
        }
        Ok(match at {
            Some(at) => Node::Group(at, item.into()),
            None => item,
        })
    }

    /// Any other brace is a letter.
    fn has_count(&self) -> bool {
        self.rest.strip_prefix('{').is_some_and(|it| it.starts_with(|it: char| it.is_ascii_digit()))
    }

    fn repeat(&mut self, item: Node) -> Result<Node> {
        let signs = [("*", 0, None), ("+", 1, None), ("?", 0, Some(1))];
        let (min, max, is_range) = match signs.into_iter().find(|(sign, ..)| self.eat(sign)) {
            Some((_, min, max)) => (min, max, true),
            None if self.has_count() => self.counts()?,
            None => return Ok(item),
        };
        if max == Some(0) {
            return refuse("{0} in a regular expression. Leave out the part before it");
        }
        let greed = if self.eat("?") { Greed::Shortest } else { Greed::Longest };
        Ok(Node::Repeat(Repeat { item: item.into(), min, max, greed: is_range.then_some(greed) }))
    }

    /// The bounds of `{2,5}`, and whether it has the comma.
    fn counts(&mut self) -> Result<(u32, Option<u32>, bool)> {
        self.eat("{");
        let min = self.take(4, u8::is_ascii_digit).parse().unwrap_or(u32::MAX);
        let is_range = self.eat(",");
        let max = if is_range { self.take(4, u8::is_ascii_digit).parse().ok() } else { Some(min) };
        if self.eat("}") && (min..=MAX_COUNT).contains(&max.unwrap_or(min)) {
            Ok((min, max, is_range))
        } else {
            invalid(&format!("write a count as {{2}}, {{2,}} or {{2,5}}, up to {MAX_COUNT}"))
        }
    }

    fn brackets(&mut self) -> Result<ClassUnicode> {
        let is_negated = self.eat("^");
        let mut class = self.member()?;
        while !self.eat("]") {
            if self.starts_range() {
                return invalid("a - in [..] must be first, last, or between two letters");
            }
            class.union(&self.member()?);
        }
        Ok(if is_negated { self.all_except(class) } else { class })
    }

    fn starts_range(&self) -> bool {
        self.rest.starts_with('-') && !self.rest.starts_with("-]")
    }

    fn member(&mut self) -> Result<ClassUnicode> {
        if self.eat("[:") {
            let name = match self.take(usize::MAX, u8::is_ascii_lowercase) {
                "upper" | "lower" if self.ignores_case => "alpha",
                other => other,
            };
            let class = classes::named(name).filter(|_| self.eat(":]"));
            return class.map_or_else(|| invalid("it has an unknown [:class:]"), Ok);
        }
        if let Some(class) = self.shorthand() {
            return Ok(class);
        }
        let first = self.bound()?;
        let last = if self.starts_range() && self.eat("-") { self.bound()? } else { first };
        if first <= last {
            Ok(self.range(first, last))
        } else {
            invalid("a range in [..] is reversed")
        }
    }

    fn bound(&mut self) -> Result<char> {
        if ["[.", "[=", "[:"].iter().any(|it| self.rest.starts_with(it)) {
            refuse("[.x.], [=x=] and a class as the end of a range in a regular expression")
        } else {
            self.letter()
        }
    }

    fn shorthand(&mut self) -> Option<ClassUnicode> {
        let class = classes::shorthand(self.rest.strip_prefix('\\')?.chars().next()?)?;
        self.rest = self.rest.get(2..)?;
        Some(class)
    }

    fn letter(&mut self) -> Result<char> {
        if !self.eat("\\") {
            return self.next();
        }
        let digits = match self.next()? {
            'x' => 1..=usize::MAX,
            'u' => 4..=4,
            'U' => 8..=8,
            // In PostgreSQL they are a backspace and a backslash, which hardly anyone means.
            'b' | 'B' => {
                return refuse(r"\b and \B in a regular expression. The edge of a word is \y");
            }
            other if !other.is_alphanumeric() => return Ok(other),
            other => {
                let known = "aefnrtv"
                    .chars()
                    .zip("\x07\x1b\x0c\n\r\t\x0b".chars())
                    .find(|(it, _)| *it == other);
                let unknown =
                    || refuse(&format!(r"\{other} at this place in a regular expression"));
                return known.map_or_else(unknown, |(_, letter)| Ok(letter));
            }
        };
        let code = Some(self.take(*digits.end(), u8::is_ascii_hexdigit))
            .filter(|it| digits.contains(&it.len()));
        let letter = code.and_then(|it| char::from_u32(u32::from_str_radix(it, 16).ok()?));
        letter.map_or_else(|| invalid(r"\x, \u or \U is not followed by the code of a letter"), Ok)
    }

    fn range(&self, first: char, last: char) -> ClassUnicode {
        if self.ignores_case {
            classes::in_both_cases(first, last)
        } else {
            classes::between(first, last)
        }
    }

    fn all_except(&self, mut class: ClassUnicode) -> ClassUnicode {
        if self.has_lines {
            class.union(&classes::between('\n', '\n'));
        }
        class.negate();
        class
    }
}

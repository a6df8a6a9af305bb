//! Parses and prints the text syntax of predicates.
//!
//! ```text
//! gpu and hardware.gpu.vram_gb >= 40 and not region:eu
//! model[id = llama3.1:8b and context_length >= 32768] and driver.nvidia >= 550.90
//!
//! any  = all { or all }        all = each { and each }
//! each = not each | ( any ) | true | false | KEY | KEY test | LIST[ any ]
//! test = (: | = | !=) VALUE | ^= START | *= PART | =~ /PATTERN/
//!      | (>= | > | <= | <) NUMBER | in LOW..HIGH | in LOW..=HIGH | ~ VERSION
//!                              versions may stand where numbers do
//! ```
//!
//! In the brackets of a list, keys are those of one item. Keys below `metadata.` are of the metadata. What is
//! compared with is a version if it has a `v` or two dots, or if the schema has versions for the key. `~`
//! accepts later ones up to the next that may break things, as cargo does. Values with blanks, parentheses,
//! brackets or quotes stand in quotes, in which `\` takes the next character as it is. A pattern is a regular
//! expression, which ends at the first `/` without a `\` before it.
//!
//! Invariants: what is printed reads as the same predicate; a text is bounded in length, clauses and depth
//! before it is kept, and no text panics.

use core::fmt;
use core::ops::Bound;
use core::str::FromStr;

use crate::limits::{MAX_PREDICATE_BYTES, MAX_PREDICATE_DEPTH, MAX_PREDICATE_NODES};
use crate::pattern::BadPattern;
use crate::predicate::{
    Clause, OneItem, Predicate, Range, Source, Subject, Test, Version, number, version,
};
use crate::tag::{BadTag, is_key_char};

const WORDS: [&str; 6] = ["and", "or", "not", "in", "true", "false"];
const METADATA: &str = "metadata.";

/// Why a text is no predicate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// Something else should stand here.
    #[error("expected {0}")]
    Expected(&'static str),
    /// This is no key.
    #[error(transparent)]
    Key(#[from] BadTag),
    /// This is no pattern.
    #[error(transparent)]
    Pattern(#[from] BadPattern),
    /// The text is longer than [`MAX_PREDICATE_BYTES`].
    #[error("a predicate has at most {MAX_PREDICATE_BYTES} bytes")]
    TooLong,
    /// It has more than [`MAX_PREDICATE_NODES`] clauses and operators.
    #[error("a predicate has at most {MAX_PREDICATE_NODES} clauses and operators")]
    TooMany,
    /// More than [`MAX_PREDICATE_DEPTH`] operators are around this.
    #[error("at most {MAX_PREDICATE_DEPTH} operators are around one clause")]
    TooDeep,
}

/// The mistake in a predicate, and its position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("at byte {at}: {problem}")]
pub struct BadPredicate {
    /// Where it is wrong, in bytes from the start.
    pub at: usize,
    /// What is wrong.
    pub problem: Problem,
}

impl BadPredicate {
    /// The text, and below it a mark at the position and what is wrong.
    pub fn in_text(&self, text: &str) -> String {
        let before = text.get(..self.at).unwrap_or(text).chars().count();
        format!("{text}\n{:before$}^ {}", "", self.problem)
    }
}

impl Predicate {
    /// The text for a call's header, if others will read it.
    pub fn to_header(&self) -> Result<String, BadPredicate> {
        let text = self.to_string();
        text.parse::<Self>().map(|_| text)
    }
}

impl FromStr for Predicate {
    type Err = BadPredicate;

    fn from_str(text: &str) -> Result<Self, BadPredicate> {
        if text.len() > MAX_PREDICATE_BYTES {
            return Err(BadPredicate { at: MAX_PREDICATE_BYTES, problem: Problem::TooLong });
        }
        let mut parser = Parser { text, at: 0, nodes: 0, list: None };
        let predicate = parser.any(0)?;
        parser.skip_blanks();
        if parser.rest().is_empty() {
            Ok(predicate)
        } else {
            parser.expected("and, or, or the end")
        }
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    nodes: usize,
    /// The list in whose brackets this is, with a dot.
    list: Option<Box<str>>,
}

type Parsed<T> = Result<T, BadPredicate>;

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn fail<T>(&self, at: usize, problem: Problem) -> Parsed<T> {
        Err(BadPredicate { at, problem })
    }

    fn expected<T>(&self, what: &'static str) -> Parsed<T> {
        self.fail(self.at, Problem::Expected(what))
    }

    fn skip_blanks(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    /// Whether this symbol comes next; it is then read.
    fn symbol(&mut self, symbol: &str) -> bool {
        self.skip_blanks();
        let is_next = self.rest().starts_with(symbol);
        self.at += if is_next { symbol.len() } else { 0 };
        is_next
    }

    /// The characters of a key that come next.
    fn peek_word(&mut self) -> &'a str {
        self.skip_blanks();
        let rest = self.rest();
        &rest[..rest.find(|c| !is_key_char(c)).unwrap_or(rest.len())]
    }

    /// Whether this word comes next; it is then read.
    fn word(&mut self, word: &str) -> bool {
        let is_next = self.peek_word().eq_ignore_ascii_case(word);
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    fn count(&mut self) -> Parsed<()> {
        self.nodes += 1;
        if self.nodes > MAX_PREDICATE_NODES { self.fail(self.at, Problem::TooMany) } else { Ok(()) }
    }

    fn any(&mut self, depth: usize) -> Parsed<Predicate> {
        let first = self.all(depth)?;
        let mut list = vec![first];
        while self.word("or") {
            list.push(self.all(depth)?);
        }
        self.joined(list, Predicate::Any)
    }

    fn all(&mut self, depth: usize) -> Parsed<Predicate> {
        let first = self.each(depth)?;
        let mut list = vec![first];
        while self.word("and") {
            list.push(self.each(depth)?);
        }
        self.joined(list, Predicate::All)
    }

    fn joined(
        &mut self,
        mut list: Vec<Predicate>,
        join: fn(Vec<Predicate>) -> Predicate,
    ) -> Parsed<Predicate> {
        match list.pop() {
            Some(only) if list.is_empty() => Ok(only),
            last => {
                self.count()?;
                list.extend(last);
                Ok(join(list))
            }
        }
    }

    fn each(&mut self, depth: usize) -> Parsed<Predicate> {
        self.count()?;
        if depth >= MAX_PREDICATE_DEPTH {
            return self.fail(self.at, Problem::TooDeep);
        }
        if self.word("not") {
            return Ok(Predicate::Not(Box::new(self.each(depth + 1)?)));
        }
        if self.symbol("(") {
            let inner = self.any(depth + 1)?;
            return if self.symbol(")") { Ok(inner) } else { self.expected("and, or, or )") };
        }
        if self.word("true") {
            return Ok(Predicate::All(Vec::new()));
        }
        if self.word("false") {
            return Ok(Predicate::Any(Vec::new()));
        }
        self.clause(depth)
    }

    fn clause(&mut self, depth: usize) -> Parsed<Predicate> {
        self.skip_blanks();
        let start = self.at;
        let is_quoted = self.rest().starts_with('"');
        let word = self.peek_word();
        let subject = match (word.strip_prefix(METADATA), self.list.clone()) {
            (_, list) if is_quoted => {
                Subject::tag(&(list.unwrap_or_default().into_string() + &self.value()?))
            }
            _ if word.is_empty() || is_operator(word) => return self.expected("a key"),
            (_, Some(list)) => Subject::tag(&(list.into_string() + word)),
            (Some(key), None) => Subject::metadata(key),
            (None, None) => Subject::tag(word),
        };
        self.at += if is_quoted { 0 } else { word.len() };
        let subject = subject.or_else(|error| self.fail(start, error.into()))?;
        if self.list.is_none() && self.symbol("[") {
            let list = subject.below();
            self.list = Some(list.clone());
            let of = Box::new(self.any(depth + 1)?);
            self.list = None;
            let item = Predicate::Item(OneItem { list, of });
            return if self.symbol("]") { Ok(item) } else { self.expected("and, or, or ]") };
        }
        self.test(subject)
    }

    fn test(&mut self, subject: Subject) -> Parsed<Predicate> {
        if self.symbol("=~") {
            let start = self.next();
            let pattern = self.pattern()?;
            return subject.matches(pattern).or_else(|error| self.fail(start, error.into()));
        }
        type Make = fn(Box<str>) -> Test;
        let texts: [(&str, Make); 4] =
            [("^=", Test::Prefix), ("*=", Test::Contains), ("=", Test::Is), (":", Test::Is)];
        for (symbol, make) in texts {
            if self.symbol(symbol) {
                return Ok(subject.test(make(self.value()?.into())));
            }
        }
        if self.symbol("!=") {
            return Ok(!subject.test(Test::Is(self.value()?.into())));
        }
        let limits =
            RANGES.iter().find(|(symbol, _)| self.symbol(symbol)).map(|(_, limits)| *limits);
        if let Some(limits) = limits.or_else(|| self.word("in").then_some(between)) {
            let test = self.range(subject.has_versions(), limits)?;
            return Ok(subject.test(test));
        }
        if self.symbol("~") {
            let start = self.next();
            let text = self.value()?;
            let Some(low) = version(&text) else {
                return self.fail(start, Problem::Expected("a version"));
            };
            return Ok(
                subject.test(Test::Version((Bound::Included(low), Bound::Excluded(next(low)))))
            );
        }
        Ok(subject.exists())
    }

    /// Where the next token begins.
    fn next(&mut self) -> usize {
        self.skip_blanks();
        self.at
    }

    /// A range whose limits `limits` finds in the next value: numbers, unless they must be versions or are.
    fn range(&mut self, has_versions: bool, limits: Limits) -> Parsed<Test> {
        let start = self.next();
        let text = self.value()?;
        let (low, high) = limits(&text);
        if !has_versions && let (Some(low), Some(high)) = (bound(low, number), bound(high, number))
        {
            return Ok(Test::Number((low, high)));
        }
        match (bound(low, version), bound(high, version)) {
            (Some(low), Some(high)) => Ok(Test::Version((low, high))),
            (None, _) | (_, None) => {
                self.fail(start, Problem::Expected("a number or a version, or two with .. between"))
            }
        }
    }

    /// A pattern between slashes, with every `\` that is in it.
    fn pattern(&mut self) -> Parsed<&'a str> {
        if !self.symbol("/") {
            return self.expected("a pattern between slashes");
        }
        let start = self.at;
        let mut is_escaped = false;
        let is_end = |char: char| {
            let is_end = char == '/' && !is_escaped;
            is_escaped = char == '\\' && !is_escaped;
            is_end
        };
        match self.rest().find(is_end) {
            Some(len) => {
                self.at += len + 1;
                Ok(&self.text[start..start + len])
            }
            None => {
                self.at = self.text.len();
                self.expected("a slash that ends the pattern")
            }
        }
    }

    /// A value, in quotes or up to a blank, parenthesis or bracket.
    fn value(&mut self) -> Parsed<String> {
        if !self.symbol("\"") {
            let rest = self.rest();
            let is_end = |c: char| c.is_whitespace() || "()[]\"".contains(c);
            let text = &rest[..rest.find(is_end).unwrap_or(rest.len())];
            self.at += text.len();
            return if text.is_empty() { self.expected("a value") } else { Ok(text.to_owned()) };
        }
        let mut text = String::new();
        let mut chars = self.rest().char_indices();
        while let Some((at, char)) = chars.next() {
            match char {
                '"' => {
                    self.at += at + 1;
                    return Ok(text);
                }
                '\\' => text.extend(chars.next().map(|(_, char)| char)),
                char => text.push(char),
            }
        }
        self.at = self.text.len();
        self.expected("a quote that ends the value")
    }
}

/// Whether a key must stand in quotes, as it means something else without.
fn is_operator(key: &str) -> bool {
    WORDS.iter().any(|word| word.eq_ignore_ascii_case(key))
}

/// Finds the limits of a range in the value behind its operator.
type Limits = fn(&str) -> Range<&str>;

const RANGES: [(&str, Limits); 4] = [
    (">=", |text| (Bound::Included(text), Bound::Unbounded)),
    ("<=", |text| (Bound::Unbounded, Bound::Included(text))),
    (">", |text| (Bound::Excluded(text), Bound::Unbounded)),
    ("<", |text| (Bound::Unbounded, Bound::Excluded(text))),
];

/// The limits of `LOW..HIGH` and `LOW..=HIGH`; others are none.
fn between(text: &str) -> Range<&str> {
    let (low, high) = text.split_once("..").unwrap_or_default();
    match high.strip_prefix('=') {
        Some(high) => (Bound::Included(low), Bound::Included(high)),
        None => (Bound::Included(low), Bound::Excluded(high)),
    }
}

fn bound<T>(bound: Bound<&str>, read: fn(&str) -> Option<T>) -> Option<Bound<T>> {
    Some(match bound {
        Bound::Included(text) => Bound::Included(read(text)?),
        Bound::Excluded(text) => Bound::Excluded(read(text)?),
        Bound::Unbounded => Bound::Unbounded,
    })
}

/// The first version that may break what works with this one: cargo's rule of the caret.
fn next([major, minor, patch]: Version) -> Version {
    match (major, minor) {
        (0, 0) => [0, 0, patch.saturating_add(1)],
        (0, minor) => [0, minor.saturating_add(1), 0],
        (major, _) => [major.saturating_add(1), 0, 0],
    }
}

impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write("", f)
    }
}

impl Predicate {
    /// Writes it as it stands in the brackets of `list`, which ends with a dot.
    fn write(&self, list: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (parts, word) = match self {
            Self::Clause(clause) => return clause.write(list, f),
            Self::Not(inner) => {
                f.write_str("not ")?;
                return inner.write_part(list, f);
            }
            Self::Item(OneItem { list, of }) => {
                write!(f, "{}[", list.trim_end_matches('.'))?;
                of.write(list, f)?;
                return f.write_str("]");
            }
            Self::All(parts) if parts.is_empty() => return f.write_str("true"),
            Self::Any(parts) if parts.is_empty() => return f.write_str("false"),
            Self::All(parts) => (parts, "and"),
            Self::Any(parts) => (parts, "or"),
        };
        for (at, part) in parts.iter().enumerate() {
            if at > 0 {
                write!(f, " {word} ")?;
            }
            part.write_part(list, f)?;
        }
        Ok(())
    }

    /// Writes what an operator joins, in parentheses if it joins something itself.
    fn write_part(&self, list: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All(parts) | Self::Any(parts) if !parts.is_empty() => {
                f.write_str("(")?;
                self.write(list, f)?;
                f.write_str(")")
            }
            part => part.write(list, f),
        }
    }
}

impl fmt::Display for Clause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write("", f)
    }
}

impl Clause {
    fn write(&self, list: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &*self.key.text;
        let key = key.strip_prefix(list).unwrap_or(key);
        match self.source {
            Source::Metadata => write!(f, "{METADATA}{key}")?,
            Source::Tags if is_operator(key) || key.starts_with(METADATA) => {
                write!(f, "\"{key}\"")?;
            }
            Source::Tags => f.write_str(key)?,
        }
        match &self.test {
            Test::Exists => Ok(()),
            Test::Is(text) => write!(f, " = {}", Quoted(text)),
            Test::Prefix(text) => write!(f, " ^= {}", Quoted(text)),
            Test::Contains(text) => write!(f, " *= {}", Quoted(text)),
            Test::Pattern(pattern) => write!(f, " =~ {pattern}"),
            Test::Number(range) => write_range(f, range, |number| {
                if number.abs() < 1e15 { number.to_string() } else { format!("{number:e}") }
            }),
            Test::Version(range) => write_range(f, range, |[a, b, c]| format!("v{a}.{b}.{c}")),
        }
    }
}

fn write_range<T>(
    f: &mut fmt::Formatter<'_>,
    (low, high): &Range<T>,
    text: impl Fn(&T) -> String,
) -> fmt::Result {
    use Bound::{Excluded, Included, Unbounded};
    match (low, high) {
        (Included(low), Unbounded) => write!(f, " >= {}", text(low)),
        (Excluded(low), Unbounded) => write!(f, " > {}", text(low)),
        (Unbounded, Included(high)) => write!(f, " <= {}", text(high)),
        (Unbounded, Excluded(high)) => write!(f, " < {}", text(high)),
        (Included(low) | Excluded(low), Included(high)) => {
            write!(f, " in {}..={}", text(low), text(high))
        }
        (Included(low) | Excluded(low), Excluded(high)) => {
            write!(f, " in {}..{}", text(low), text(high))
        }
        (Unbounded, Unbounded) => Ok(()),
    }
}

/// A value as [`Parser::value`] reads it.
struct Quoted<'a>(&'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_plain = |c: char| !(c.is_whitespace() || "()[]\"\\".contains(c));
        if !self.0.is_empty() && self.0.chars().all(is_plain) {
            return f.write_str(self.0);
        }
        write!(f, "\"{}\"", self.0.replace('\\', "\\\\").replace('"', "\\\""))
    }
}

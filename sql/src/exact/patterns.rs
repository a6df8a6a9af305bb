//! Regular expressions with the arguments and results of PostgreSQL ("POSIX Regular Expressions" in its manual).
//!
//! DataFusion's functions drop the groups that did not match and read `$1` in a replacement. Its optimiser forgets
//! `NULL` for `~ '.*'`, and makes a wrong `LIKE` of a backslash.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility, lit,
};
use net_sql_wire::ErrorKind;
use regex::{Captures, Regex, RegexBuilder};

use crate::error::{fail, refuse};

/// Bytes of a compiled pattern. `\w{1,255}` needs more than the library's default.
const MAX_REGEX_BYTES: usize = 32 << 20;
/// Compiled patterns that a batch of rows keeps.
const MAX_REGEXES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Like,
    Match,
    Replace,
    Count,
    Position,
}

impl Kind {
    /// The name, the arguments after the text and the pattern, and how many of those are required.
    fn form(self) -> (&'static str, &'static [&'static str], usize) {
        match self {
            Self::Like => ("regexp_like", &["flags"], 0),
            Self::Match => ("regexp_match", &["flags"], 0),
            Self::Replace => ("regexp_replace", &["replacement", "flags"], 1),
            Self::Count => ("regexp_count", &["start", "flags"], 0),
            Self::Position => ("regexp_instr", &["start"], 0),
        }
    }

    fn function(self) -> ScalarUDF {
        Search(self, Signature::user_defined(Volatility::Immutable)).into()
    }
}

pub(super) fn functions() -> [ScalarUDF; 5] {
    [Kind::Like, Kind::Match, Kind::Replace, Kind::Count, Kind::Position].map(Kind::function)
}

/// Makes a call of `~` and its relatives. Simple patterns stay, because `key ~ '^app/'` narrows a scan.
pub(super) fn prepare(expression: Expr) -> Transformed<Expr> {
    let Expr::BinaryExpr(test) = &expression else { return Transformed::no(expression) };
    let (flags, is_negated) = match test.op {
        Operator::RegexMatch => ("", false),
        Operator::RegexIMatch => ("i", false),
        Operator::RegexNotMatch => ("", true),
        Operator::RegexNotIMatch => ("i", true),
        _ => return Transformed::no(expression),
    };
    let pattern = test.right.as_literal().and_then(|it| it.try_as_str()?);
    if pattern.is_some_and(|text| !text.contains(['.', '\\'])) {
        return Transformed::no(expression);
    }
    let call =
        Kind::Like.function().call(vec![*test.left.clone(), *test.right.clone(), lit(flags)]);
    Transformed::yes(if is_negated { !call } else { call })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Search(Kind, Signature);

impl ScalarUDFImpl for Search {
    fn name(&self) -> &str {
        self.0.form().0
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let (name, rest, required) = self.0.form();
        let names = ["text", "pattern"].iter().chain(rest);
        let wanted = names.map(|it| if *it == "start" { DataType::Int64 } else { DataType::Utf8 });
        let wanted: Vec<_> = wanted.take(types.len()).collect();
        let fits = |(of, to): (&DataType, &DataType)| {
            !of.is_numeric() || of.is_integer() && to.is_integer()
        };
        match (2 + required..=wanted.len()).contains(&types.len())
            && types.iter().zip(&wanted).all(fits)
        {
            true => Ok(wanted),
            false => refuse(&format!(
                "these arguments. Write {name}(text, pattern, {})",
                rest.join(", ")
            )),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(match self.0 {
            Kind::Like => DataType::Boolean,
            Kind::Match => DataType::new_list(DataType::Utf8, true),
            Kind::Replace => DataType::Utf8,
            Kind::Count | Kind::Position => DataType::Int64,
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let columns: Vec<_> =
            call.args.iter().map(|it| it.to_array(call.number_rows)).collect::<Result<_>>()?;
        let (null, mut known) = (ScalarValue::try_from(call.return_type())?, Regexes::new());
        let mut results = Vec::with_capacity(call.number_rows);
        for at in 0..call.number_rows {
            let row = Row { kind: self.0, columns: &columns, at };
            let has_null = columns.iter().any(|column| column.is_null(at));
            let found = if has_null { None } else { row.search(row.regex(&mut known)?)? };
            results.push(found.unwrap_or_else(|| null.clone()));
        }
        Ok(if results.is_empty() {
            null.to_array_of_size(0)?
        } else {
            ScalarValue::iter_to_array(results)?
        }
        .into())
    }
}

/// The arguments of one call. None is `NULL`.
struct Row<'a> {
    kind: Kind,
    columns: &'a [ArrayRef],
    at: usize,
}

/// By pattern and flags.
type Regexes<'a> = HashMap<(&'a str, &'a str), Regex>;

impl<'a> Row<'a> {
    fn column(&self, name: &str) -> Option<&'a ArrayRef> {
        let mut names = ["text", "pattern"].iter().chain(self.kind.form().1);
        self.columns.get(names.position(|it| *it == name)?)
    }

    fn text(&self, name: &str) -> &'a str {
        self.column(name)
            .and_then(|it| it.as_string_opt::<i32>())
            .map_or("", |it| it.value(self.at))
    }

    fn regex<'r>(&self, known: &'r mut Regexes<'a>) -> Result<&'r Regex> {
        if known.len() > MAX_REGEXES {
            known.clear();
        }
        Ok(match known.entry((self.text("pattern"), self.text("flags"))) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.compile()?),
        })
    }

    fn compile(&self) -> Result<Regex> {
        let (pattern, flags) = (self.text("pattern"), self.text("flags"));
        // The library would leave out its groups.
        if self.kind == Kind::Match
            && ["{0}", "{0,0}"]
                .iter()
                .any(|it| pattern.replace(char::is_whitespace, "").contains(it))
        {
            return refuse("{0} in regexp_match");
        }
        let mut builder = RegexBuilder::new(pattern);
        builder.dot_matches_new_line(true).size_limit(MAX_REGEX_BYTES);
        for flag in flags.chars() {
            match flag {
                'i' | 'c' => builder.case_insensitive(flag == 'i'),
                'n' | 'm' | 's' => {
                    builder.multi_line(flag != 's').dot_matches_new_line(flag == 's')
                }
                'x' => builder.ignore_whitespace(true),
                'g' if self.kind == Kind::Replace => continue,
                _ => return refuse(&format!("the flag '{flag}' of {}", self.kind.form().0)),
            };
        }
        builder.build().or_else(|error| fail(ErrorKind::Invalid, error.to_string()))
    }

    fn search(&self, regex: &Regex) -> Result<Option<ScalarValue>> {
        let text = self.text("text");
        let start = self.column("start").and_then(|it| it.as_primitive_opt::<Int64Type>());
        let Ok(skipped) =
            usize::try_from(start.map_or(0, |it| it.value(self.at).saturating_sub(1)))
        else {
            return fail(ErrorKind::Invalid, "the first position in a text is 1");
        };
        let start = text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(skipped);
        let mut matches = matches(regex, text, start);
        Ok(Some(match self.kind {
            Kind::Like => regex.is_match(text).into(),
            Kind::Count => (matches.count() as i64).into(),
            Kind::Position => {
                let before = matches.next().map(|it| &text[..it.get_match().start()]);
                before.map_or(0, |it| it.chars().count() as i64 + 1).into()
            }
            Kind::Match => {
                let Some(found) = matches.next() else { return Ok(None) };
                let groups = found.iter().skip(usize::from(found.len() > 1));
                let groups: Vec<_> = groups.map(|it| it.map(|it| it.as_str()).into()).collect();
                ScalarValue::List(ScalarValue::new_list_nullable(&groups, &DataType::Utf8))
            }
            Kind::Replace => {
                let (mut result, mut done) = (String::new(), 0);
                for found in
                    matches.take(if self.text("flags").contains('g') { usize::MAX } else { 1 })
                {
                    result.push_str(&text[done..found.get_match().start()]);
                    expand(self.text("replacement"), &found, &mut result);
                    done = found.get_match().end();
                }
                (result + &text[done..]).into()
            }
        }))
    }
}

/// Unlike the library's iterator, this also finds an empty match right after another.
fn matches<'t>(
    regex: &Regex,
    text: &'t str,
    mut next: Option<usize>,
) -> impl Iterator<Item = Captures<'t>> {
    std::iter::from_fn(move || {
        let found = regex.captures_at(text, next?)?;
        let end = found.get_match().end();
        next = match found.get_match().is_empty() {
            true => text[end..].chars().next().map(|it| end + it.len_utf8()),
            false => Some(end),
        };
        Some(found)
    })
}

/// Writes a replacement, in which `\1` to `\9` are groups, `\&` is the match, and `\\` is a backslash.
fn expand(replacement: &str, found: &Captures, result: &mut String) {
    let mut letters = replacement.chars().peekable();
    while let Some(letter) = letters.next() {
        match letters.next_if(|next| letter == '\\' && matches!(next, '1'..='9' | '&' | '\\')) {
            None | Some('\\') => result.push(letter),
            Some(group) => {
                let group = found.get(group.to_digit(10).unwrap_or(0) as usize);
                result.extend(group.map(|it| it.as_str()));
            }
        }
    }
}

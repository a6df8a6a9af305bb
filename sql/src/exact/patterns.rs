//! The functions and operators of regular expressions, with the arguments and results of PostgreSQL.
//!
//! DataFusion's have the syntax and the matching rules of Rust's library.

use std::cell::LazyCell;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Range;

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

use crate::error::{fail, refuse};
use crate::pattern::Pattern;

/// Maximum number of compiled patterns that a batch of rows keeps.
const MAX_PATTERNS: usize = 64;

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

pub(super) fn replace_all(text: Expr, pattern: &str, replacement: &str) -> Expr {
    Kind::Replace.function().call(vec![text, lit(pattern), lit(replacement), lit("g")])
}

/// Makes a call of `~` and its relatives. Plain prefixes stay, because `key ~ '^app/'` narrows a scan.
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
    let is_plain = |it: char| it.is_alphanumeric() || "/-_: ".contains(it);
    let prefix = pattern.and_then(|it| it.strip_prefix('^')).filter(|_| flags.is_empty());
    if prefix.is_some_and(|text| text.strip_suffix('$').unwrap_or(text).chars().all(is_plain)) {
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
        if (2 + required..=wanted.len()).contains(&types.len())
            && types.iter().zip(&wanted).all(fits)
        {
            Ok(wanted)
        } else {
            refuse(&format!("these arguments. Write {name}(text, pattern, {})", rest.join(", ")))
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
        let null = ScalarValue::try_from(call.return_type())?;
        let mut known = Patterns::new();
        let mut results = Vec::with_capacity(call.number_rows);
        for at in 0..call.number_rows {
            let row = Row { kind: self.0, columns: &columns, at };
            let has_null = columns.iter().any(|column| column.is_null(at));
            let found = if has_null { None } else { row.search(row.pattern(&mut known)?)? };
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
type Patterns<'a> = HashMap<(&'a str, &'a str), Pattern>;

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

    fn pattern<'r>(&self, known: &'r mut Patterns<'a>) -> Result<&'r Pattern> {
        if known.len() > MAX_PATTERNS {
            known.clear();
        }
        Ok(match known.entry((self.text("pattern"), self.text("flags"))) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let (pattern, flags) = *entry.key();
                let own = if self.kind == Kind::Replace { "g" } else { "" };
                entry.insert(Pattern::new(pattern, &flags.replace(own, ""))?)
            }
        })
    }

    fn search(&self, pattern: &Pattern) -> Result<Option<ScalarValue>> {
        let text = self.text("text");
        let start = self.column("start").and_then(|it| it.as_primitive_opt::<Int64Type>());
        let Ok(skipped) =
            usize::try_from(start.map_or(0, |it| it.value(self.at).saturating_sub(1)))
        else {
            return fail(ErrorKind::Invalid, "the first position in a text is 1");
        };
        let start = text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(skipped);
        let mut matches = matches(pattern, text, start);
        Ok(Some(match self.kind {
            Kind::Like => pattern.is_match(text).into(),
            Kind::Count => (matches.count() as i64).into(),
            Kind::Position => {
                matches.next().map_or(0, |it| text[..it.start].chars().count() as i64 + 1).into()
            }
            Kind::Match => {
                let Some(found) = matches.next() else { return Ok(None) };
                let mut groups = pattern.groups(text, found.clone());
                groups.extend(groups.is_empty().then_some(Some(found)));
                let groups: Vec<_> =
                    groups.into_iter().map(|it| it.map(|it| &text[it]).into()).collect();
                ScalarValue::List(ScalarValue::new_list_nullable(&groups, &DataType::Utf8))
            }
            Kind::Replace => {
                let mut result = String::new();
                let mut done = 0;
                for found in
                    matches.take(if self.text("flags").contains('g') { usize::MAX } else { 1 })
                {
                    result.push_str(&text[done..found.start]);
                    done = found.end;
                    self.expand(pattern, found, &mut result);
                }
                (result + &text[done..]).into()
            }
        }))
    }

    /// Writes the replacement, in which `\1` to `\9` are groups, `\&` is the match, and `\\` is a backslash.
    fn expand(&self, pattern: &Pattern, found: Range<usize>, result: &mut String) {
        let text = self.text("text");
        let mut letters = self.text("replacement").chars().peekable();
        let groups = LazyCell::new(|| pattern.groups(text, found.clone()));
        while let Some(letter) = letters.next() {
            match letters.next_if(|next| letter == '\\' && matches!(next, '1'..='9' | '&' | '\\')) {
                None | Some('\\') => result.push(letter),
                Some('&') => result.push_str(&text[found.clone()]),
                Some(digit) => {
                    let group = groups.get(digit as usize - '1' as usize).cloned().flatten();
                    result.extend(group.map(|it| &text[it]));
                }
            }
        }
    }
}

/// An empty match may follow right after another match.
fn matches(
    pattern: &Pattern,
    text: &str,
    mut next: Option<usize>,
) -> impl Iterator<Item = Range<usize>> {
    std::iter::from_fn(move || {
        let found = pattern.find(text, next?)?;
        next = if found.is_empty() {
            text[found.end..].chars().next().map(|it| found.end + it.len_utf8())
        } else {
            Some(found.end)
        };
        Some(found)
    })
}

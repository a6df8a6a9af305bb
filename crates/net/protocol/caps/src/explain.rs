//! Explains why a predicate does or does not match a capability set.

use core::fmt;

use crate::predicate::{Clause, OneItem, Predicate, Source, Test};
use crate::set::CapabilitySet;
use crate::typed::UNKNOWN;

/// What a set says about the key of a clause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// An operator: what is below it tells.
    Parts,
    /// These are the values; the first three if there are more.
    Values(Vec<String>),
    /// The key is there, without a value.
    NoValue,
    /// A number is asked for, and the node does not know it.
    Unknown,
    /// The key is not there.
    Missing,
}

/// One operator or clause of a predicate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Operators around it.
    pub depth: usize,
    /// The operator's word or the clause.
    pub text: String,
    /// Whether it holds.
    pub holds: bool,
    /// Why.
    pub reason: Reason,
}

/// Every part of a predicate with its verdict, each operator before what it joins. It prints as a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation(pub Vec<Line>);

impl Predicate {
    /// Judges a set and tells why. All parts are judged, those too that no longer count, and what must hold for
    /// one item as if other items could help.
    pub fn explain(&self, set: &CapabilitySet) -> Explanation {
        let mut lines = Vec::new();
        self.explain_into(set, 0, &mut lines);
        Explanation(lines)
    }

    fn explain_into(&self, set: &CapabilitySet, depth: usize, lines: &mut Vec<Line>) {
        let holds = self.matches(set);
        let word;
        let (text, parts) = match self {
            Self::Clause(clause) => {
                let reason = clause.reason(set);
                return lines.push(Line { depth, text: clause.to_string(), holds, reason });
            }
            Self::All(parts) => ("all of", &parts[..]),
            Self::Any(parts) => ("one of", &parts[..]),
            Self::Not(part) => ("not", core::slice::from_ref(&**part)),
            Self::Item(OneItem { list, of }) => {
                word = format!("one item of {} with", list.trim_end_matches('.'));
                (&*word, core::slice::from_ref(&**of))
            }
        };
        lines.push(Line { depth, text: text.to_owned(), holds, reason: Reason::Parts });
        parts.iter().for_each(|part| part.explain_into(set, depth + 1, lines));
    }
}

impl Clause {
    fn reason(&self, set: &CapabilitySet) -> Reason {
        let table = match self.source {
            Source::Tags => &set.tags,
            Source::Metadata => &set.metadata,
        };
        if table.find(&self.key).next().is_none() {
            return Reason::Missing;
        }
        let values = || table.find(&self.key).filter_map(|row| row.value);
        if values().next().is_none() {
            return Reason::NoValue;
        }
        let is_range = matches!(self.test, Test::Number(_) | Test::Version(_));
        if is_range && values().all(|value| value == UNKNOWN) {
            return Reason::Unknown;
        }
        Reason::Values(values().take(3).map(str::to_owned).collect())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Parts => Ok(()),
            Self::Values(values) => f.write_str(&values.join(", ")),
            Self::NoValue => f.write_str("there, without a value"),
            Self::Unknown => f.write_str("unknown"),
            Self::Missing => f.write_str("not there"),
        }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let indented = |line: &Line| format!("{:1$}{2}", "", 2 * line.depth, line.text);
        let texts: Vec<_> = self.0.iter().map(indented).collect();
        let width = texts.iter().map(|text| text.chars().count()).max().unwrap_or(0);
        for (line, text) in self.0.iter().zip(texts) {
            let verdict = if line.holds { "yes" } else { "no" };
            let row = format!("{verdict:3}  {text:width$}  {}", line.reason);
            writeln!(f, "{}", row.trim_end())?;
        }
        Ok(())
    }
}

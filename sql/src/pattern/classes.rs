//! Sets of letters. Beyond ASCII they follow Unicode; in PostgreSQL they depend on the locale.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

const SPACE: &str = r"[\s--[\x85\xA0\u2007\u202F]]";
const ALNUM: &str = r"[\p{Alphabetic}\d]";
const PRINT: &str = r"[^\p{Cc}\p{Cn}\p{Zl}\p{Zp}]";

pub(super) fn between(first: char, last: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(first, last)])
}

/// The class that is written `[:name:]`.
pub(super) fn named(name: &str) -> Option<ClassUnicode> {
    let members = match name {
        "alpha" => format!("[{ALNUM}--0-9]"),
        "alnum" => ALNUM.to_owned(),
        "word" => format!("[{ALNUM}_]"),
        "upper" => r"\p{Uppercase}".to_owned(),
        "lower" => r"\p{Lowercase}".to_owned(),
        "space" => SPACE.to_owned(),
        "print" => PRINT.to_owned(),
        "graph" => format!("[{PRINT}--{SPACE}]"),
        "punct" => format!("[{PRINT}--[{SPACE}{ALNUM}]]"),
        "cntrl" => r"\p{Cc}".to_owned(),
        "digit" | "xdigit" | "blank" | "ascii" => format!("[[:{name}:]]"),
        _ => return None,
    };
    match regex_syntax::parse(&members).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        _ => None,
    }
}

/// The class that is written `\d`, `\W` and so on.
pub(super) fn shorthand(letter: char) -> Option<ClassUnicode> {
    let mut class = named(match letter.to_ascii_lowercase() {
        'd' => "digit",
        's' => "space",
        'w' => "word",
        _ => return None,
    })?;
    if letter.is_ascii_uppercase() {
        class.negate();
    }
    Some(class)
}

/// The letters with their capital and small forms. Unicode's case folding would also find the Kelvin sign for
/// `k`.
pub(super) fn in_both_cases(first: char, last: char) -> ClassUnicode {
    fn single(mut form: impl ExactSizeIterator<Item = char>) -> Option<char> {
        if form.len() == 1 { form.next() } else { None }
    }
    let forms =
        (first..=last).flat_map(|it| [single(it.to_lowercase()), single(it.to_uppercase())]);
    let others = forms.flatten().filter(|it| !(first..=last).contains(it)).map(|it| (it, it));
    ClassUnicode::new(
        others.chain([(first, last)]).map(|(from, to)| ClassUnicodeRange::new(from, to)),
    )
}

pub(super) fn contains(class: &ClassUnicode, letter: char) -> bool {
    let ranges = class.ranges();
    ranges
        .get(ranges.partition_point(|range| range.end() < letter))
        .is_some_and(|range| range.start() <= letter)
}

//! PostgreSQL's regular expressions ("POSIX Regular Expressions" in its manual), without back references and
//! lookaround.
//!
//! Libraries take the first alternative that matches, where PostgreSQL takes the longest match. So the library
//! only finds the start of a match. [`spans`] chooses its end and its groups.

mod classes;
mod spans;
mod syntax;

use std::ops::Range;

use datafusion::error::Result;
use net_sql_wire::ErrorKind;
use regex_automata::Input;
use regex_automata::meta::Regex;
use regex_syntax::hir::{Class, ClassUnicode, Hir, Look, Repetition};

use self::spans::Text;
use crate::error::fail;

/// Maximum size of a compiled pattern in bytes. `\w{1,255}` needs more than the library's default.
const MAX_COMPILED_BYTES: usize = 32 << 20;

/// The bytes of each group, from group 1. `None` for a group that took no part in the match.
pub(crate) type Groups = Vec<Option<Range<usize>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Greed {
    Longest,
    Shortest,
}

#[derive(Debug)]
enum Node {
    Letter(ClassUnicode),
    Edge(Look),
    /// With its position in [`Groups`].
    Group(usize, Box<Node>),
    Sequence(Vec<Node>),
    Choice(Vec<Node>),
    Repeat(Repeat),
}

#[derive(Debug)]
struct Repeat {
    item: Box<Node>,
    min: u32,
    max: Option<u32>,
    /// `None` for `{3}`, which keeps that of its item.
    greed: Option<Greed>,
}

impl Node {
    fn children(&self) -> &[Node] {
        match self {
            Self::Letter(_) | Self::Edge(_) => &[],
            Self::Group(_, item) | Self::Repeat(Repeat { item, .. }) => std::slice::from_ref(item),
            Self::Sequence(items) | Self::Choice(items) => items,
        }
    }

    fn has(&self, test: &impl Fn(&Self) -> bool) -> bool {
        test(self) || self.children().iter().any(|child| child.has(test))
    }

    fn own_greed(&self) -> Option<Greed> {
        match self {
            Self::Choice(_) => Some(Greed::Longest),
            Self::Repeat(repeat) => repeat.greed,
            _ => None,
        }
    }

    /// The first quantifier decides.
    fn greed(&self) -> Option<Greed> {
        self.own_greed().or_else(|| self.children().iter().find_map(Self::greed))
    }

    fn for_library(&self) -> Hir {
        let children = || self.children().iter().map(Self::for_library).collect();
        match self {
            Self::Letter(class) => Hir::class(Class::Unicode(class.clone())),
            Self::Edge(look) => Hir::look(*look),
            Self::Group(..) | Self::Sequence(_) => Hir::concat(children()),
            Self::Choice(_) => Hir::alternation(children()),
            &Self::Repeat(Repeat { ref item, min, max, .. }) => {
                let greedy = self.greed() != Some(Greed::Shortest);
                let sub = item.for_library().into();
                Hir::repetition(Repetition { min, max, greedy, sub })
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct Pattern {
    root: Node,
    group_count: usize,
    finder: Regex,
}

impl Pattern {
    /// Fails for bad syntax, and for syntax and flags that are not supported.
    pub(crate) fn new(pattern: &str, flags: &str) -> Result<Self> {
        let (root, group_count) = syntax::parse(pattern, flags)?;
        let limit = Regex::config().nfa_size_limit(Some(MAX_COMPILED_BYTES));
        match Regex::builder().configure(limit).build_from_hir(&root.for_library()) {
            Ok(finder) => Ok(Self { root, group_count, finder }),
            Err(_) => {
                fail(ErrorKind::Invalid, "the regular expression is too large. Lower its counts")
            }
        }
    }

    pub(crate) fn is_match(&self, text: &str) -> bool {
        self.finder.is_match(text)
    }

    /// The bytes of the first match that begins at this byte or later.
    pub(crate) fn find(&self, text: &str, from: usize) -> Option<Range<usize>> {
        let found = self.finder.find(Input::new(text).range(from..))?;
        let limit =
            if self.root.greed() == Some(Greed::Shortest) { found.end() } else { text.len() };
        let end = Text::new(text, found.start()..limit).end_of(&self.root)?;
        Some(found.start()..end)
    }

    /// The groups of a result of [`Self::find`].
    pub(crate) fn groups(&self, text: &str, found: Range<usize>) -> Groups {
        let mut groups = vec![None; self.group_count];
        Text::new(text, found).split(&self.root, &mut groups);
        groups
    }
}

//! Which part of a text each part of a pattern takes ("Regular Expression Matching Rules" in PostgreSQL's
//! manual).
//!
//! Nothing backtracks: a node maps the positions where it may start to those where it may then end, or the
//! reverse.

use std::collections::BTreeSet;
use std::ops::Range;

use regex_automata::util::look::LookMatcher;
use regex_syntax::hir::Look;

use super::{Greed, Groups, Node, Repeat, classes};

/// Byte offsets, in ascending order.
type Positions = Vec<usize>;

#[derive(Clone, Copy)]
enum Direction {
    Forward,
    Backward,
}
use Direction::{Backward, Forward};

/// A part of a text. Edges such as `^` see the whole.
pub(super) struct Text<'t> {
    whole: &'t str,
    part: Range<usize>,
}

impl<'t> Text<'t> {
    pub(super) fn new(whole: &'t str, part: Range<usize>) -> Self {
        Self { whole, part }
    }

    /// Where a match ends that begins with the part.
    pub(super) fn end_of(&self, node: &Node) -> Option<usize> {
        choose(node.greed(), self.walk(node, vec![self.part.start], Forward).into_iter())
    }

    /// Finds the groups of a node that matches the whole part.
    pub(super) fn split(mut self, node: &Node, groups: &mut Groups) -> Option<()> {
        match node {
            Node::Letter(_) | Node::Edge(_) => Some(()),
            _ if !has_group(node) => Some(()),
            Node::Group(at, item) => {
                *groups.get_mut(*at)? = Some(self.part.clone());
                self.split(item, groups)
            }
            Node::Choice(items) => {
                let item = items.iter().find(|item| self.is_all(item))?;
                self.split(item, groups)
            }
            Node::Sequence(items) => self.split_sequence(items, groups),
            Node::Repeat(repeat) => {
                self.part.start = self.last_round(repeat, node.greed())?;
                self.split(&repeat.item, groups)
            }
        }
    }

    /// Earlier items choose first.
    fn split_sequence(mut self, mut items: &[Node], groups: &mut Groups) -> Option<()> {
        while !items.is_empty() {
            let (first, rest) = items.split_at(plain_count(items).max(1));
            let ends = self.walk_all(first, vec![self.part.start], Forward);
            let starts = self.walk_all(rest, vec![self.part.end], Backward);
            let end = choose(first.iter().find_map(Node::greed), common(&ends, &starts))?;
            if let [item] = first {
                Self::new(self.whole, self.part.start..end).split(item, groups);
            }
            (self.part.start, items) = (end, rest);
        }
        Some(())
    }

    /// Where the last round starts, whose groups count. `None` if there is no round.
    fn last_round(&self, repeat: &Repeat, greed: Option<Greed>) -> Option<usize> {
        let item = &*repeat.item;
        let Range { mut start, end } = self.part.clone();
        let less = |rounds| repeat.max.map(|max| max.saturating_sub(rounds));
        if repeat.min > 0 {
            let ends = self.repeat(item, (repeat.min - 1, less(1)), vec![start], Forward);
            return choose(greed, common(&ends, &self.walk(item, vec![end], Backward)));
        }
        if start == end {
            return (item.greed() != Some(Greed::Shortest) && self.is_all(item)).then_some(start);
        }
        let mut starts = Vec::new();
        for round in 1.. {
            if round == 1 || repeat.max.is_some() {
                starts = self.repeat(item, (0, less(round)), vec![end], Backward);
            }
            let ends = self.walk(item, vec![start], Forward);
            match choose(item.greed(), common(&ends, &starts).filter(|at| *at > start))? {
                next if next == end => break,
                next => start = next,
            }
        }
        Some(start)
    }

    fn is_all(&self, node: &Node) -> bool {
        self.walk(node, vec![self.part.start], Forward).last() == Some(&self.part.end)
    }

    fn walk(&self, node: &Node, mut from: Positions, to: Direction) -> Positions {
        match node {
            _ if from.is_empty() => {}
            Node::Letter(class) => from.retain_mut(|at| {
                self.step(at, to).is_some_and(|letter| classes::contains(class, letter))
            }),
            Node::Edge(look) => from.retain(|at| self.is_edge(*look, *at)),
            Node::Group(..) | Node::Sequence(_) => return self.walk_all(node.children(), from, to),
            Node::Choice(items) => {
                from = items.iter().flat_map(|item| self.walk(item, from.clone(), to)).collect();
                from.sort_unstable();
                from.dedup();
            }
            Node::Repeat(it) => return self.repeat(&it.item, (it.min, it.max), from, to),
        }
        from
    }

    fn walk_all(&self, items: &[Node], from: Positions, to: Direction) -> Positions {
        let step = |from, item| self.walk(item, from, to);
        match to {
            Forward => items.iter().fold(from, step),
            Backward => items.iter().rfold(from, step),
        }
    }

    fn repeat(
        &self,
        item: &Node,
        (min, max): (u32, Option<u32>),
        from: Positions,
        to: Direction,
    ) -> Positions {
        let mut new = (0..min).fold(from, |from, _| self.walk(item, from, to));
        let mut all: BTreeSet<_> = new.iter().copied().collect();
        for _ in min..max.unwrap_or(u32::MAX) {
            new = self.walk(item, new, to);
            new.retain(|at| all.insert(*at));
            if new.is_empty() {
                break;
            }
        }
        all.into_iter().collect()
    }

    /// Moves over a letter, and returns it.
    fn step(&self, at: &mut usize, to: Direction) -> Option<char> {
        let letter = match to {
            Forward => self.whole.get(*at..self.part.end)?.chars().next()?,
            Backward => self.whole.get(self.part.start..*at)?.chars().next_back()?,
        };
        *at = if matches!(to, Forward) { *at + letter.len_utf8() } else { *at - letter.len_utf8() };
        Some(letter)
    }

    fn is_edge(&self, look: Look, at: usize) -> bool {
        // The two libraries give each kind the same number.
        regex_automata::util::look::Look::from_repr(look.as_repr())
            .is_some_and(|look| LookMatcher::new().matches(look, self.whole.as_bytes(), at))
    }
}

fn has_group(node: &Node) -> bool {
    node.has(&|it| matches!(it, Node::Group(..)))
}

/// How many items at the start choose their length together: those without groups that agree on their greed.
fn plain_count(items: &[Node]) -> usize {
    let greed = items.iter().find_map(Node::greed);
    let differs = |node: &Node| node.own_greed().is_some_and(|own| Some(own) != greed);
    items.iter().take_while(|item| !has_group(item) && !item.has(&differs)).count()
}

fn common<'p>(one: &'p [usize], other: &'p [usize]) -> impl DoubleEndedIterator<Item = usize> + 'p {
    one.iter().copied().filter(|at| other.binary_search(at).is_ok())
}

fn choose(greed: Option<Greed>, mut ends: impl DoubleEndedIterator<Item = usize>) -> Option<usize> {
    if greed == Some(Greed::Shortest) { ends.next() } else { ends.next_back() }
}

//! The differences between two lists or texts.
//!
//! Myers' algorithm ("An O(ND) Difference Algorithm", 1986) runs first. If the sides differ too much,
//! items that occur once on each side split them into parts, as in patience diff.
//!
//! Invariant: an exhausted limit makes hunks larger, never wrong.

use core::hash::Hash;
use core::ops::Range;
use std::collections::HashMap;

use crate::limits::{MAX_DIFF_EDITS, MAX_DIFF_STEPS};

/// A range of the old side, and the range of the new side that replaces it.
pub(crate) type Hunk = (Range<usize>, Range<usize>);
/// Positions of equal items on both sides, in ascending order.
type Matches = Vec<(usize, usize)>;

/// All comparisons of one request, which share a limit.
#[derive(Default)]
pub(crate) struct Differ {
    steps: usize,
}

impl Differ {
    pub(crate) fn lists<T: Hash + Eq>(&mut self, old: &[T], new: &[T]) -> Vec<Hunk> {
        let mut numbers = HashMap::new();
        let mut number = |item| {
            let next = numbers.len();
            *numbers.entry(item).or_insert(next)
        };
        let [old, new] = [old, new].map(|side| side.iter().map(&mut number).collect::<Vec<_>>());
        let sides = |hunk: &Hunk| (&old[hunk.0.clone()], &new[hunk.1.clone()]);
        let all = trim(&old, &new, (0..old.len(), 0..new.len()));
        if let Some(matches) = self.myers(sides(&all)) {
            return gaps(&all, matches);
        }
        let parts = gaps(&all, anchors(sides(&all))).into_iter().map(|it| trim(&old, &new, it));
        parts.flat_map(|part| gaps(&part, self.myers(sides(&part)).unwrap_or_default())).collect()
    }

    /// Compares words, because single letters match by chance.
    pub(crate) fn texts(&mut self, old: &[char], new: &[char]) -> Vec<Hunk> {
        // The scripts of East Asia have no spaces between words.
        let is_letter = |it: &char| it.is_alphanumeric() && *it < '\u{2e80}';
        let words: [Vec<_>; 2] =
            [old, new].map(|text| text.chunk_by(|a, b| is_letter(a) && is_letter(b)).collect());
        let starts = words.each_ref().map(|words| {
            let mut starts = vec![0];
            words.iter().for_each(|word| starts.push(starts[starts.len() - 1] + word.len()));
            starts
        });
        let chars = |side: usize, it: Range<usize>| starts[side][it.start]..starts[side][it.end];
        let hunks = self.lists(&words[0], &words[1]).into_iter();
        hunks.map(|(gone, added)| trim(old, new, (chars(0, gone), chars(1, added)))).collect()
    }

    /// A longest common subsequence, or `None` at a limit.
    fn myers(&mut self, (old, new): (&[usize], &[usize])) -> Option<Matches> {
        if old.is_empty() || new.is_empty() {
            return Some(Vec::new());
        }
        // `rows[edits][deleted]` is the furthest position in `old` after so many edits and deletions.
        let mut rows: Vec<Vec<usize>> = Vec::new();
        // The position right after the last edit, and the deletions before that edit.
        let enter = |rows: &[Vec<usize>], deleted: usize| match rows.last() {
            None => (0, 0),
            Some(row) if deleted == 0 || row.get(deleted) > row.get(deleted - 1) => {
                (row[deleted], deleted)
            }
            Some(row) => (row[deleted - 1] + 1, deleted - 1),
        };
        let (mut end, mut deleted) = 'search: loop {
            let edits = rows.len();
            let mut row = Vec::new();
            for deleted in 0..=edits {
                if edits > MAX_DIFF_EDITS || self.steps > MAX_DIFF_STEPS {
                    return None;
                }
                let mut x = enter(&rows, deleted).0;
                let mut y = x + edits - 2 * deleted;
                while x < old.len() && y < new.len() && old[x] == new[y] {
                    (x, y, self.steps) = (x + 1, y + 1, self.steps + 1);
                }
                if x >= old.len() && y >= new.len() {
                    break 'search (x, deleted);
                }
                self.steps += 1;
                row.push(x);
            }
            rows.push(row);
        };
        let mut matches = Vec::new();
        loop {
            let (start, before) = enter(&rows, deleted);
            matches.extend((start..end).rev().map(|x| (x, x + rows.len() - 2 * deleted)));
            let Some(row) = rows.pop() else { break };
            (end, deleted) = (row[before], before);
        }
        matches.reverse();
        Some(matches)
    }
}

/// Removes the equal items at both ends of a hunk.
fn trim<T: Eq>(old: &[T], new: &[T], (mut a, mut b): Hunk) -> Hunk {
    while !a.is_empty() && !b.is_empty() && old[a.start] == new[b.start] {
        (a.start, b.start) = (a.start + 1, b.start + 1);
    }
    while !a.is_empty() && !b.is_empty() && old[a.end - 1] == new[b.end - 1] {
        (a.end, b.end) = (a.end - 1, b.end - 1);
    }
    (a, b)
}

/// Splits a hunk at matches, whose positions count from its start.
fn gaps((a, b): &Hunk, matches: Matches) -> Vec<Hunk> {
    let mut hunks = Vec::new();
    let mut next = (0, 0);
    for (x, y) in matches.into_iter().chain([(a.len(), b.len())]) {
        if (x, y) != next {
            hunks.push((a.start + next.0..a.start + x, b.start + next.1..b.start + y));
        }
        next = (x + 1, y + 1);
    }
    hunks
}

/// A longest common subsequence of the items that occur once on each side.
fn anchors((old, new): (&[usize], &[usize])) -> Matches {
    let [in_old, in_new] = [old, new].map(|side| {
        let mut positions = HashMap::new();
        for (position, item) in side.iter().enumerate() {
            positions.entry(item).and_modify(|it| *it = None).or_insert(Some(position));
        }
        positions
    });
    let mut tails = Matches::new();
    let mut previous = HashMap::new();
    for pair in old.iter().filter_map(|item| in_old[item].zip(*in_new.get(item)?)) {
        let len = tails.partition_point(|tail| tail.1 < pair.1);
        previous.insert(pair, tails[..len].last().copied());
        match tails.get_mut(len) {
            Some(tail) => *tail = pair,
            None => tails.push(pair),
        }
    }
    let mut matches: Matches = core::iter::successors(tails.pop(), |it| previous[it]).collect();
    matches.reverse();
    matches
}

//! A trie of subject filters, which finds all filters that match a subject without looking at the others.
//!
//! Invariant: the trie has no empty branch.

use std::collections::HashMap;
use std::hash::BuildHasher;

use foldhash::fast::RandomState;

use crate::message::is_inbox;

/// Values by their filters. Each value has an id that no other value of its filter has.
pub(crate) struct Index<T> {
    literals: HashMap<Box<str>, Self, RandomState>,
    /// The branch of `*`.
    any: Option<Box<Self>>,
    /// The values of filters that end here, and of those that continue with `>`. Both are sorted by id.
    exact: Vec<(u64, T)>,
    rest: Vec<(u64, T)>,
}

impl<T> Default for Index<T> {
    fn default() -> Self {
        Self { literals: HashMap::default(), any: None, exact: Vec::new(), rest: Vec::new() }
    }
}

/// The first word, and the words after it.
fn split(text: &str) -> (&str, Option<&str>) {
    match text.bytes().position(|byte| byte == b'.') {
        Some(dot) => (&text[..dot], Some(&text[dot + 1..])),
        None => (text, None),
    }
}

/// An id for a value that has a name. It is the same on all servers.
pub(crate) fn id_of(name: &str) -> u64 {
    foldhash::quality::FixedState::default().hash_one(name)
}

impl<T> Index<T> {
    pub(crate) fn insert(&mut self, filter: &str, id: u64, value: T) {
        let mut node = self;
        let mut words = filter.split('.');
        let values = loop {
            node = match words.next() {
                None => break &mut node.exact,
                Some(">") => break &mut node.rest,
                Some("*") => node.any.get_or_insert_default(),
                Some(word) => node.literals.entry(word.into()).or_default(),
            };
        };
        values.insert(values.partition_point(|(other, _)| *other < id), (id, value));
    }

    pub(crate) fn remove(&mut self, filter: &str, id: u64) {
        self.remove_below(Some(filter), id);
    }

    /// Returns whether this branch is empty now.
    fn remove_below(&mut self, filter: Option<&str>, id: u64) -> bool {
        let remove = |values: &mut Vec<(u64, T)>| {
            if let Ok(at) = values.binary_search_by_key(&id, |(id, _)| *id) {
                values.remove(at);
            }
        };
        match filter.map(split) {
            None => remove(&mut self.exact),
            Some((">", _)) => remove(&mut self.rest),
            Some(("*", rest)) => drop(self.any.take_if(|any| any.remove_below(rest, id))),
            Some((word, rest)) => {
                if self.literals.get_mut(word).is_some_and(|child| child.remove_below(rest, id)) {
                    self.literals.remove(word);
                }
            }
        }
        self.literals.is_empty()
            && self.any.is_none()
            && self.exact.is_empty()
            && self.rest.is_empty()
    }

    /// Visits the value of each filter that matches. No wildcard matches the first word of an inbox.
    pub(crate) fn visit<'a>(&'a self, subject: &str, visit: &mut impl FnMut(&'a T)) {
        let Some((first, rest)) = subject.split_once('.').filter(|_| is_inbox(subject)) else {
            return self.visit_below(Some(subject), visit);
        };
        if let Some(inboxes) = self.literals.get(first) {
            inboxes.visit_below(Some(rest), visit);
        }
    }

    fn visit_below<'a>(&'a self, subject: Option<&str>, visit: &mut impl FnMut(&'a T)) {
        let Some((word, rest)) = subject.map(split) else {
            return self.exact.iter().for_each(|(_, value)| visit(value));
        };
        self.rest.iter().for_each(|(_, value)| visit(value));
        if let Some(any) = &self.any {
            any.visit_below(rest, visit);
        }
        if let Some(child) = self.literals.get(word) {
            child.visit_below(rest, visit);
        }
    }
}

#[cfg(test)]
mod tests {
    use net_node::matches_pattern;

    use super::*;

    fn found<'a>(index: &Index<&'a str>, subject: &str) -> Vec<&'a str> {
        let mut found = Vec::new();
        index.visit(subject, &mut |filter| found.push(*filter));
        found.sort();
        found
    }

    #[test]
    fn it_agrees_with_the_filters_of_events_and_ends_empty() {
        let filters = ["*", "*.*", "*.b", ">", "a", "a.*", "a.*.c", "a.>", "a.b", "a.b", "b.b.>"];
        let mut index = Index::default();
        (0..).zip(filters).for_each(|(id, filter)| index.insert(filter, id, filter));
        for (id, removed) in filters.into_iter().enumerate() {
            for subject in ["a", "b", "a.b", "b.b", "a.b.c", "b.b.c.d"] {
                let mut expected = filters[id..].to_vec();
                expected.retain(|filter| matches_pattern(filter, subject));
                assert_eq!(found(&index, subject), expected, "{subject}");
            }
            index.remove(removed, id as u64);
        }
        assert!(index.remove_below(None, 0));
    }

    #[test]
    fn wildcards_do_not_reach_into_inboxes() {
        let mut index = Index::default();
        [">", "*.a.b", "_INBOX.a.*"].into_iter().for_each(|filter| index.insert(filter, 0, filter));
        assert_eq!(found(&index, "_INBOX.a.b"), ["_INBOX.a.*"]);
    }
}

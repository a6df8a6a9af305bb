//! The node accepts all that stock Automerge writes.

use automerge::marks::{ExpandMark, Mark};
use automerge::transaction::CommitOptions;
use automerge::{Automerge, ChangeHash, ObjId, ObjType, ReadDoc, ScalarValue};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::measure::measure;
use crate::validate::validate;

const EXPANSIONS: [ExpandMark; 4] =
    [ExpandMark::None, ExpandMark::Before, ExpandMark::After, ExpandMark::Both];

/// Three editors, who edit at random and sometimes merge.
pub(super) struct History {
    random: StdRng,
    pub(super) editors: Vec<AutoCommit>,
    /// The versions that each editor has had.
    versions: Vec<Vec<Vec<ChangeHash>>>,
    text: ObjId,
    list: ObjId,
}

impl History {
    pub(super) fn new(seed: u64) -> Self {
        let mut doc = AutoCommit::new().with_actor([9].into());
        let text = doc.put_object(ROOT, "text", ObjType::Text).unwrap();
        let list = doc.put_object(ROOT, "list", ObjType::List).unwrap();
        doc.splice_text(&text, 0, 0, "one two three").unwrap();
        doc.put(ROOT, "count", ScalarValue::counter(1)).unwrap();
        let versions = vec![vec![doc.get_heads()]; 3];
        let editors = (0..3).map(|actor| doc.fork().with_actor([actor].into())).collect();
        Self { random: StdRng::seed_from_u64(seed), editors, versions, text, list }
    }

    /// Lets one editor make a change, and returns that editor.
    pub(super) fn step(&mut self) -> &mut AutoCommit {
        let who = self.random.random_range(0..3);
        if self.random.random_bool(0.3) {
            let mut other = self.editors[self.random.random_range(0..3)].clone();
            self.editors[who].merge(&mut other).unwrap();
        }
        if self.random.random_bool(0.05) {
            self.editors[who].empty_change(CommitOptions::default());
            // Automerge's own merge can panic on an edit of a version before the editor's empty change.
            self.versions[who] = vec![self.editors[who].get_heads()];
        }
        if self.random.random_bool(0.3) {
            let back = self.random.random_range(0..4.min(self.versions[who].len()));
            self.editors[who].isolate(self.versions[who].iter().nth_back(back).unwrap());
        }
        for _ in 0..self.random.random_range(1..4) {
            self.edit(who);
        }
        let doc = &mut self.editors[who];
        doc.integrate();
        self.versions[who].push(doc.get_heads());
        doc
    }

    fn edit(&mut self, who: usize) {
        let Self { random, editors, text, list, .. } = self;
        let doc = &mut editors[who];
        let text = &*text;
        let list = &*list;
        let length = doc.length(text);
        let start = random.random_range(0..=length);
        let end = random.random_range(start..=length.min(start + 5));
        let items = doc.length(list);
        let index = random.random_range(0..=items);
        let name = ["bold", "link"][random.random_range(0..2)];
        let expand = EXPANSIONS[random.random_range(0..4)];
        let number = random.random_range(0..3_i64);
        match random.random_range(0..15) {
            0..3 => doc.splice_text(text, start, 0, "x😀 "),
            3 => doc.splice_text(text, start, (end - start) as isize, ""),
            4..7 => doc.mark(text, Mark::new(name.into(), number, start, end), expand),
            7 => doc.unmark(text, name, start, end, expand),
            8 => doc.split_block(text, start).and_then(|block| doc.put(block, "type", name)),
            9 => doc.increment(ROOT, "count", number),
            10 if index < items => doc.delete(list, index),
            11 if index < items => doc.put(list, index, ScalarValue::counter(number)),
            12 => doc.put(ROOT, name, ScalarValue::Timestamp(number)),
            13 => doc.delete(ROOT, name),
            _ => doc
                .insert_object(list, index, ObjType::Map)
                .and_then(|item| doc.put(item, name, vec![1_u8])),
        }
        .unwrap();
    }
}

/// A text, a mark, and an insertion at the mark's edge in the version before the mark.
pub(super) fn edit_beside_a_newer_mark() -> (AutoCommit, [Vec<u8>; 3]) {
    let mut doc = AutoCommit::new();
    let text = doc.put_object(ROOT, "text", ObjType::Text).unwrap();
    doc.splice_text(&text, 0, 0, "hello world").unwrap();
    let base = doc.save_incremental();
    let before = doc.get_heads();
    doc.mark(&text, Mark::new("link".into(), "x", 0, 5), ExpandMark::None).unwrap();
    let mark = doc.save_incremental();
    doc.isolate(&before);
    doc.splice_text(&text, 5, 0, "!").unwrap();
    doc.integrate();
    let edit = doc.save_incremental();
    (doc, [base, mark, edit])
}

#[tokio::test]
async fn random_honest_histories_pass() {
    let node = Node::start().await;
    for seed in 0..10 {
        let name = seed.to_string();
        let mut history = History::new(seed);
        for step in 0..60 {
            let result = node.import(&name, &history.step().save_incremental()).await;
            assert!(result.is_ok(), "seed {seed}, step {step}: {result:?}");
        }
        let mut all = AutoCommit::new();
        for editor in &mut history.editors {
            all.merge(editor).unwrap();
        }
        assert_eq!(node.load(&name).await.get_heads(), all.get_heads());
        node.import(&format!("whole/{seed}"), &all.save()).await.unwrap();
    }
}

#[tokio::test]
async fn an_edit_beside_a_newer_mark_is_stored_and_readable() {
    let node = Node::start().await;
    let (mut doc, changes) = edit_beside_a_newer_mark();
    for bytes in changes {
        node.import("a", &bytes).await.unwrap();
    }
    let at = vec![ChangeId(doc.get_changes(&[])[2].hash().0)];
    let old = node.ask(GetDocument { name: "a".into(), path: "text".into(), at }).await;
    assert_eq!(old.unwrap().json, r#""hello! world""#);
}

#[tokio::test]
async fn a_change_that_skips_its_actors_empty_change_leaves_a_document_that_loads() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new();
    node.import("a", &change(&mut doc, "x")).await.unwrap();
    let before = doc.get_heads();
    for _ in 0..2 {
        doc.empty_change(CommitOptions::default());
        node.import("a", &doc.save_incremental()).await.unwrap();
    }
    doc.isolate(&before);
    node.import("a", &change(&mut doc, "y")).await.unwrap();
    *node.library.slot("a").unwrap().loaded.lock().await = None;
    assert_eq!(node.get("a", "").await.unwrap(), r#"{"x":1,"y":1}"#);
}

#[test]
fn marks_and_edits_of_old_versions_need_no_load() {
    let (_, [base, changes @ ..]) = edit_beside_a_newer_mark();
    let mut doc = Automerge::load(&base).unwrap();
    for bytes in changes {
        let before = doc.get_heads();
        doc.load_incremental(&bytes).unwrap();
        let chunks = measure(&bytes.into(), LIMIT).unwrap().0;
        let findings = validate(&doc, &before, &chunks, 20).unwrap();
        assert!(!findings.needs_load && !findings.needs_snapshot);
    }
}

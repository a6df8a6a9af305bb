//! What `doc set` keeps.

use automerge::marks::{ExpandMark, Mark};
use automerge::{Automerge, ObjType, ReadDoc, ScalarValue};
use rand::{Rng, SeedableRng};
use serde_json::json;

use super::*;
use crate::diff::Differ;
use crate::json::get;

fn set(doc: &mut Automerge, path: &str, json: &str) {
    crate::json::edit(doc, path, Some(json), "", aspen_api::UnixMillis(0)).unwrap();
}

/// The value `v` after it was replaced, while a fork set a path.
fn merged(old: &str, new: &str, (path, json): (&str, &str)) -> String {
    let mut doc = Automerge::new();
    set(&mut doc, "v", old);
    let mut fork = doc.fork();
    set(&mut fork, path, json);
    set(&mut doc, "v", new);
    doc.merge(&mut fork).unwrap();
    get(&doc, "v").unwrap()
}

#[test]
fn a_concurrent_edit_stays_with_its_item() {
    let plain = r#"[{"a":1},{"a":2},{"a":3}]"#;
    let edit = ("v.1.x", "0");
    assert_eq!(merged(plain, r#"[{"a":2},4]"#, edit), r#"[{"a":2,"x":0},4]"#);
    assert_eq!(merged(plain, r#"[{"a":1},{"a":9}]"#, edit), r#"[{"a":1},{"a":9}]"#);
    let changed = r#"[{"a":9,"id":2}]"#;
    assert_eq!(merged(r#"[{"id":1},{"id":2}]"#, changed, edit), r#"[{"a":9,"id":2,"x":0}]"#);
    assert_eq!(merged(r#"[0,{"id":2},{"a":9,"id":2}]"#, changed, edit), changed);
}

#[test]
fn a_text_keeps_marks_blocks_and_concurrent_edits() {
    assert_eq!(
        merged(r#""pay Bob now""#, r#""Pay Bob now.""#, ("v", r#""pay Eve now""#)),
        r#""Pay Eve now.""#
    );
    let mut doc = Automerge::new();
    let mut txn = doc.transaction();
    let text = txn.put_object(ROOT, "t", ObjType::Text).unwrap();
    txn.splice_text(&text, 0, 0, "hello 😀 world").unwrap();
    txn.mark(&text, Mark::new("bold".into(), true, 2, 5), ExpandMark::None).unwrap();
    let block = txn.split_block(&text, 6).unwrap();
    txn.commit();
    let marks = doc.marks(&text).unwrap();
    set(&mut doc, "t", "\"Hello \u{fffc}😀 world!\"");
    assert_eq!((doc.marks(&text).unwrap(), doc.get(&text, 6).unwrap().unwrap().1), (marks, block));
}

#[test]
fn hunks_turn_the_old_side_into_the_new_one() {
    let removed = |old: &[u32], new: &[u32]| {
        let mut patched = old.to_vec();
        let hunks = Differ::default().lists(old, new).into_iter().rev();
        let count: usize =
            hunks.map(|(gone, added)| patched.splice(gone, new[added].to_vec()).count()).sum();
        assert_eq!(patched, new);
        count
    };
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    let mut side =
        || (0..random.next_u32() % 12).map(|_| random.next_u32() % 4).collect::<Vec<_>>();
    for _ in 0..2_000 {
        let old = side();
        let new = side();
        assert_eq!(old.len() - removed(&old, &new), new.len() - removed(&new, &old));
    }
    // Too many edits for an exact comparison.
    assert_eq!(removed(&Vec::from_iter(0..6_000), &Vec::from_iter((0..6_000).step_by(2))), 3_000);
}

#[test]
fn writing_back_what_was_read_changes_nothing() {
    use ScalarValue::{Bytes, F64, Timestamp, Uint};
    let mut doc = Automerge::new();
    let numbers =
        json!(["\"1\\", u64::MAX, f64::MAX, Vec::from_iter((1..300).map(|n| -1.0 / f64::from(n)))])
            .to_string();
    set(&mut doc, "numbers", &numbers);
    assert_eq!(get(&doc, "numbers").unwrap(), numbers);
    let mut txn = doc.transaction();
    let list = txn.put_object(ROOT, "list", ObjType::List).unwrap();
    let values =
        [ScalarValue::counter(3), Timestamp(4), Bytes(vec![1]), "x".into(), F64(f64::NAN), Uint(1)];
    for (index, value) in values.into_iter().enumerate() {
        txn.put(ROOT, index.to_string(), value.clone()).unwrap();
        txn.insert(&list, index, value).unwrap();
    }
    txn.increment(ROOT, "0", 1).and_then(|()| txn.increment(&list, 0, 1)).unwrap();
    txn.commit();
    let heads = doc.get_heads();
    let all = get(&doc, "").unwrap();
    set(&mut doc, "", &all.replace("-1.0,", "-1,"));
    assert_eq!(doc.get_heads(), heads);
}

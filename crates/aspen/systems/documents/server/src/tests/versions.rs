//! Restoring versions, and dropping the history.

use automerge::marks::{ExpandMark, Mark};
use automerge::{ObjId, ObjType, ReadDoc, Value};

use super::honest::History;
use super::*;
use crate::limits::MAX_DATED_HEADS;
use crate::versions::thin;

/// A value with all its types, marks and blocks.
fn typed(doc: &AutoCommit, (value, id): (Value<'_>, ObjId)) -> String {
    let child = |prop: automerge::Prop| typed(doc, doc.get(&id, prop).unwrap().unwrap());
    let items = || (0..doc.length(&id)).map(|index| child(index.into())).collect::<String>();
    match value {
        Value::Scalar(scalar) => format!("{scalar},"),
        Value::Object(ObjType::List) => format!("[{}]", items()),
        Value::Object(ObjType::Text) => format!("<{} {:?}>", items(), doc.marks(&id).unwrap()),
        Value::Object(_) => {
            let fields: Vec<_> =
                doc.keys(&id).map(|key| key.clone() + &child(key.into())).collect();
            format!("{{{}}}", fields.concat())
        }
    }
}

fn content(doc: &AutoCommit) -> String {
    typed(doc, (Value::Object(ObjType::Map), ROOT))
}

fn ids(doc: &mut AutoCommit) -> Vec<ChangeId> {
    doc.get_heads().into_iter().map(|hash| ChangeId(hash.0)).collect()
}

#[tokio::test]
async fn random_versions_come_back_with_their_types() {
    let node = Node::start().await;
    for seed in 0..8 {
        let name = seed.to_string();
        let mut history = History::new(seed);
        let mut versions = Vec::new();
        for step in 0..40 {
            node.import(&name, &history.step().save_incremental()).await.unwrap();
            if step % 10 == 9 {
                let mut stored = node.load(&name).await;
                versions.push((ids(&mut stored), content(&stored)));
            }
        }
        for index in [1, 3, 0, 2] {
            let (at, wanted) = versions[index].clone();
            node.ask(RestoreDocument { name: name.clone(), at }).await.unwrap();
            assert_eq!(content(&node.load(&name).await), wanted, "seed {seed}, version {index}");
        }
        let (at, wanted) = versions[3].clone();
        let compacted = node.ask(CompactDocument { name: name.clone(), at }).await.unwrap();
        assert_eq!((compacted.changes, content(&node.load(&name).await)), (1, wanted), "{seed}");
    }
}

#[tokio::test]
async fn a_restore_keeps_concurrent_edits_and_how_marks_expand() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new();
    let text = doc.put_object(ROOT, "text", ObjType::Text).unwrap();
    doc.put(ROOT, "count", automerge::ScalarValue::counter(1)).unwrap();
    doc.splice_text(&text, 0, 0, "keep bold link").unwrap();
    doc.mark(&text, Mark::new("bold".into(), true, 5, 9), ExpandMark::After).unwrap();
    doc.mark(&text, Mark::new("link".into(), "x", 10, 14), ExpandMark::None).unwrap();
    let at = ids(&mut doc);
    doc.unmark(&text, "bold", 5, 9, ExpandMark::After).unwrap();
    doc.splice_text(&text, 10, 4, "").unwrap();
    doc.increment(ROOT, "count", 10).unwrap();
    node.import("a", &doc.save()).await.unwrap();
    node.ask(RestoreDocument { name: "a".into(), at }).await.unwrap();
    doc.splice_text(&text, 0, 0, ">").unwrap();
    doc.increment(ROOT, "count", 100).unwrap();
    doc.merge(&mut node.load("a").await).unwrap();
    for index in [15, 10] {
        doc.splice_text(&text, index, 0, "!").unwrap();
    }
    let json = crate::json::get(&doc, "").unwrap();
    assert_eq!(json, r#"{"count":101,"text":">keep bold! link!"}"#);
    let ranges: Vec<_> = doc.marks(&text).unwrap().iter().map(|it| (it.start, it.end)).collect();
    assert_eq!(ranges, [(6, 11), (12, 16)]);
}

#[test]
fn thinning_keeps_recent_versions_and_the_end_of_each_day() {
    const DAY_MS: u64 = 86_400_000;
    let mut versions = Vec::new();
    let hour = |day| (0..360).map(move |step| day * DAY_MS + step * 10_000);
    for stored_at_ms in (0..10).flat_map(hour) {
        versions.push(DocumentVersion { stored_at_ms, heads: vec![ChangeId([0; 32])] });
        thin(&mut versions, stored_at_ms);
    }
    let has = |time| versions.iter().any(|it| it.stored_at_ms == time);
    assert_eq!(versions.len(), MAX_DATED_HEADS);
    assert!(hour(9).skip(300).all(has) && (0..9).all(|day| has(hour(day).next_back().unwrap())));
}

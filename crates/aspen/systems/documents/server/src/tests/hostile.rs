//! Bytes that are made to do harm.

use std::io::Write;

use automerge::legacy::{Key, ObjectId, OpId};
use automerge::marks::{ExpandMark, Mark};
use automerge::{Automerge, Change, ExpandedChange, ObjType};

use super::*;
use crate::measure::{MAGIC, Reader, hash_of, measure, put_number};
use crate::socket::messages::SyncMessage;

fn chunk(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = [&MAGIC, &hash_of(kind, body).0[..4], &[kind]].concat();
    put_number(&mut bytes, body.len() as u64);
    [&bytes, body].concat()
}

#[test]
fn bombs_are_found_without_expanding_them() {
    let huge = [0x80, 0x80, 0x80, 0x80, 0x80, 1];
    let run = [&huge[..], &[1]].concat();
    let mut deflated = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
    deflated.write_all(&run).unwrap();
    let columns = [
        ("a run", 0x42, run),
        ("a deflated run", 0x4a, deflated.finish().unwrap()),
        ("nulls", 0x42, [&[0], &huge[..]].concat()),
        ("flags", 0x34, huge.to_vec()),
        ("a group", 0x70, [&[0x7f], &huge[..]].concat()),
        ("a value", 0x56, [&[0x7f], &huge[..]].concat()),
        ("a repeated key", 0x15, [&[0x80, 0x80, 0x3f, 100][..], &[b'k'; 100]].concat()),
    ];
    for (what, spec, data) in columns {
        for (kind, head) in [(0, &[0, 0, 0][..]), (1, &[0, 1, 7, 1, 1, 0, 0, 0])] {
            let bomb = chunk(kind, &[head, &[1, spec, data.len() as u8], &data].concat());
            assert_eq!(
                measure(&bomb.into(), LIMIT).err().unwrap().code,
                ErrorCode::TooLarge,
                "{what}"
            );
        }
    }
    let with_probes =
        |probes| SyncMessage::decode(&[0x42, 0, 0, 1, 0, 4, 1, 8, probes, 0, 0], LIMIT).is_ok();
    assert!(with_probes(7) && !with_probes(127));
}

#[test]
fn inflating_ends_at_the_limit() {
    let mut block = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
    block.write_all(&[0; 1 << 16]).and_then(|()| block.flush()).unwrap();
    let bomb = chunk(2, &block.get_ref().repeat(2_000));
    assert_eq!(measure(&bomb.into(), LIMIT).err().unwrap().code, ErrorCode::TooLarge);
}

#[tokio::test]
async fn a_damaged_change_is_rejected_or_leaves_a_document_that_loads() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new().with_actor([1].into());
    let text = doc.put_object(ROOT, "text", ObjType::Text).unwrap();
    doc.splice_text(&text, 0, 0, "abc").unwrap();
    let base = change(&mut doc, "n");
    doc.mark(&text, Mark::new("bold".into(), true, 1, 3), ExpandMark::After).unwrap();
    doc.splice_text(&text, 1, 1, "xy").unwrap();
    doc.put(ROOT, "n", 2).unwrap();
    let next = doc.save_incremental();
    let body = Reader(&next[9..]).bytes().unwrap();
    let mut broken = Vec::new();
    for (position, bit) in
        (32..body.len()).flat_map(|position| [1, 2, 4, 64].map(|bit| (position, bit)))
    {
        let name = format!("{position}-{bit}");
        let mut body = body.to_vec();
        body[position] ^= bit;
        node.import(&name, &base).await.unwrap();
        let _ = node.import(&name, &chunk(1, &body)).await;
        let saved = node.ask(ExportDocument { name: name.clone(), from: None }).await;
        if std::panic::catch_unwind(|| Automerge::load(&saved.unwrap().bytes).map(drop).unwrap())
            .is_err()
        {
            broken.push(name);
        }
    }
    assert_eq!(broken, [""; 0]);
}

#[tokio::test]
async fn deep_nesting_and_panics_are_errors() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new();
    (0..500).fold(ROOT, |parent, _| doc.put_object(parent, "a", ObjType::Map).unwrap());
    node.create("a", r#"{"b":1}"#).await;
    node.import("a", &doc.save()).await.unwrap();
    assert_eq!(node.get("a", "").await, Err(ErrorCode::TooLarge));
    let slot = node.library.slot("a").unwrap();
    let stale = aspen_api::kv::Consistency::Stale;
    assert!(node.library.read::<()>(&slot, stale, |_| panic!("a defect")).await.is_err());
    assert_eq!(node.get("a", "b").await.unwrap(), "1");
}

#[test]
fn a_key_counts_only_for_its_own_successors() {
    let keys = [&[0x7f, 0x80, 0x20][..], &[b'k'; 4_096], &[0, 1]].concat();
    let fits = |successors: [u8; 5]| {
        let head = [0, 0, 0, 2, 0x15, 0x85, 0x20, 0x80, 1, 5];
        measure(&chunk(0, &[&head[..], &keys, &successors].concat()).into(), LIMIT).is_ok()
    };
    assert!(fits([0x7e, 0, 0x80, 0x80, 8]) && !fits([0x7e, 0x80, 0x80, 8, 0]));
}

#[tokio::test]
async fn changes_that_break_the_structure_are_rejected() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new().with_actor([1].into());
    let map = doc.put_object(ROOT, "map", ObjType::Map).unwrap();
    let base = doc.save();
    node.import("a", &base).await.unwrap();
    doc.set_actor([2].into()).put_object(map, "key", ObjType::Map).unwrap();
    let honest = doc.get_last_local_change().unwrap();
    let forgeries: [fn(&mut ExpandedChange); 5] = [
        |it| it.operations[0].obj = ObjectId::Id(OpId(2, [2].into())),
        |it| it.operations[0].insert = true,
        |it| it.operations[0].key = Key::head(),
        |it| it.start_op = it.start_op.saturating_add(1 << 30),
        |it| {
            (it.actor_id, it.seq, it.deps, it.operations[0].obj) =
                ([1].into(), 2, vec![], ObjectId::Root);
        },
    ];
    for (index, forge) in forgeries.into_iter().enumerate() {
        let mut change = honest.decode();
        forge(&mut change);
        let file = [&base, Change::from(change).raw_bytes()].concat();
        for name in ["a", "new"] {
            assert_eq!(node.import(name, &file).await, Err(ErrorCode::InvalidRequest), "{index}");
        }
    }
    node.import("a", honest.raw_bytes()).await.unwrap();
}

#[tokio::test]
async fn a_mark_that_ends_before_it_begins_is_rejected() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new().with_actor([1].into());
    let text = doc.put_object(ROOT, "text", ObjType::Text).unwrap();
    doc.splice_text(&text, 0, 0, "abcdef").unwrap();
    let base = doc.save();
    node.import("a", &base).await.unwrap();
    doc.mark(&text, Mark::new("bold".into(), true, 2, 4), ExpandMark::None).unwrap();
    let honest = doc.get_last_local_change().unwrap();
    let forgeries: [fn(&mut ExpandedChange); 4] = [
        |it| it.operations[1].key = Key::head(),
        |it| it.operations[1].key = it.operations[0].key.clone(),
        |it| it.operations.swap(0, 1),
        |it| drop(it.operations.remove(0)),
    ];
    for (index, forge) in forgeries.into_iter().enumerate() {
        let mut change = honest.decode();
        forge(&mut change);
        let change = Change::from(change);
        let mut unchecked = Automerge::load(&base).unwrap();
        unchecked.apply_changes([change.clone()]).unwrap();
        assert!(Automerge::load(&unchecked.save()).is_err(), "{index} is harmless");
        let result = node.import("a", change.raw_bytes()).await;
        assert_eq!(result, Err(ErrorCode::InvalidRequest), "{index}");
    }
    node.import("a", honest.raw_bytes()).await.unwrap();
}

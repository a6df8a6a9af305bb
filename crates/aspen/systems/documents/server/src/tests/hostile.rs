//! Bytes that are made to do harm.

use std::io::Write;

use automerge::{Automerge, ObjType};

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
            assert_eq!(measure(&bomb.into()).err().unwrap().code, ErrorCode::TooLarge, "{what}");
        }
    }
    let with_probes =
        |probes| SyncMessage::decode(&[0x42, 0, 0, 1, 0, 4, 1, 8, probes, 0, 0]).is_ok();
    assert!(with_probes(7) && !with_probes(127));
}

#[test]
fn inflating_ends_at_the_limit() {
    let mut block = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
    block.write_all(&[0; 1 << 16]).and_then(|()| block.flush()).unwrap();
    let bomb = chunk(2, &block.get_ref().repeat(2_000));
    assert_eq!(measure(&bomb.into()).err().unwrap().code, ErrorCode::TooLarge);
}

#[tokio::test]
async fn a_damaged_change_is_rejected_or_leaves_a_document_that_loads() {
    let (node, mut doc) = (Node::start().await, AutoCommit::new().with_actor([1].into()));
    let text = doc.put_object(ROOT, "text", ObjType::Text).unwrap();
    doc.splice_text(&text, 0, 0, "abc").unwrap();
    let base = change(&mut doc, "n");
    doc.splice_text(&text, 1, 1, "xy").unwrap();
    doc.put(ROOT, "n", 2).unwrap();
    let next = doc.save_incremental();
    let (body, mut broken) = (Reader(&next[9..]).bytes().unwrap(), Vec::new());
    for (place, bit) in (32..body.len()).flat_map(|place| [1, 2, 4, 64].map(|bit| (place, bit))) {
        let (name, mut body) = (format!("{place}-{bit}"), body.to_vec());
        body[place] ^= bit;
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
    let (node, mut doc) = (Node::start().await, AutoCommit::new());
    (0..500).fold(ROOT, |parent, _| doc.put_object(parent, "a", ObjType::Map).unwrap());
    node.create("a", r#"{"b":1}"#).await;
    node.import("a", &doc.save()).await.unwrap();
    assert_eq!(node.get("a", "").await, Err(ErrorCode::TooLarge));
    let (slot, stale) = (node.library.slot("a").unwrap(), aspen_api::kv::Consistency::Stale);
    assert!(node.library.read::<()>(&slot, stale, |_| panic!("a defect")).await.is_err());
    assert_eq!(node.get("a", "b").await.unwrap(), "1");
}

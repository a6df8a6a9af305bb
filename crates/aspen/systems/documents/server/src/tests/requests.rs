//! Requests, segments and memory.

use aspen_api::kv::Consistency::Linearizable;
use aspen_api::{ClientId, RequestId, Response};

use super::*;
use crate::limits::{DEFAULT_CACHE_MIB, DOCUMENT_IDLE_TIME};
use crate::rows::SEGMENTS;

async fn segments(node: &Node) -> usize {
    SEGMENTS.scan().all(&node.library.site.store).await.unwrap().rows.len()
}

#[tokio::test]
async fn paths_reach_into_objects_lists_and_old_versions() {
    let node = Node::start().await;
    let first = node.create("a", r#"{"text":"a😀c","list":[1,2.5]}"#).await;
    let edits = [
        ("text", Some(r#""a😀bc""#)),
        ("list.0", None),
        ("/x.y/-/z", Some("null")),
        ("list.-", Some("true")),
    ];
    for (path, json) in edits {
        node.ask(edit(path, json)).await.unwrap();
    }
    assert_eq!(
        node.get("a", "").await.unwrap(),
        r#"{"list":[2.5,true],"text":"a😀bc","x.y":[{"z":null}]}"#
    );
    for path in ["", "list.2", "list[0]", "text.0", "list.0.x"] {
        assert_eq!(node.ask(edit(path, Some("1"))).await, Err(ErrorCode::InvalidRequest), "{path}");
    }
    assert_eq!(node.get("a", "list.-").await, Err(ErrorCode::NotFound));
    let old = |at| node.ask(GetDocument { name: "a".into(), path: "list".into(), at });
    assert_eq!(old(first.heads).await.unwrap().json, "[1,2.5]");
    assert_eq!(old(vec![ChangeId([0; 32])]).await, Err(ErrorCode::NotFound));
}

#[tokio::test]
async fn a_repeated_edit_happens_once() {
    let node = Node::start().await;
    node.create("a", r#"{"old":1}"#).await;
    for (counter, request) in [(1, edit("list.-", Some("1"))), (2, edit("old", None))] {
        let frame = RequestFrame::of(
            &request,
            RequestId { client: ClientId([1; 16]), counter, ..RequestId::NONE },
            None,
        );
        let send = async || {
            Response::<Document>::decode(
                node.registry.dispatch(Origin::Process, frame.clone()).await,
            )
        };
        assert_eq!(send().await.unwrap().result.unwrap(), send().await.unwrap().result.unwrap());
    }
    assert_eq!(node.get("a", "").await.unwrap(), r#"{"list":[1]}"#);
}

#[tokio::test]
async fn another_member_follows_snapshots_and_a_new_document_of_the_same_name() {
    let node = Node::start().await;
    let other = Library::new(&node.library.site, &Settings::default());
    let slot = other.slot("a").unwrap();
    let read = async || {
        other.read(&slot, Linearizable, |it| crate::json::get(&it.doc, "n")).await.unwrap()
    };
    node.create("a", "{}").await;
    for n in 0..12 {
        node.ask(edit("n", Some(&n.to_string()))).await.unwrap();
        if n % 3 == 0 {
            node.library.compact(&node.library.slot("a").unwrap()).await.unwrap();
        }
        assert_eq!((read().await, segments(&node).await), (n.to_string(), 1 + n % 3));
    }
    node.ask(RemoveDocument { name: "a".into() }).await.unwrap();
    node.create("a", r#"{"n":-1}"#).await;
    assert_eq!((read().await, segments(&node).await), ("-1".into(), 1));
}

#[tokio::test]
async fn waiting_imports_share_a_commit_and_a_bad_one_fails_alone() {
    let node = Node::start().await;
    let mut broken = AutoCommit::new();
    node.create("a", "{}").await;
    let slot = node.library.slot("a").unwrap();
    let together = async |first: Vec<u8>, second: Vec<u8>| {
        let cached = slot.loaded.lock().await;
        let release = async {
            while net_types::lock(&slot.merges).len() < 2 {
                tokio::task::yield_now().await;
            }
            drop(cached);
        };
        let (first, second, ()) =
            tokio::join!(node.import("a", &first), node.import("a", &second), release);
        (first.is_ok(), second.is_ok(), segments(&node).await)
    };
    let good = |key| change(&mut AutoCommit::new(), key);
    assert_eq!(together(good("x"), good("y")).await, (true, true, 2));
    change(&mut broken, "unsent");
    assert_eq!(together(change(&mut broken, "orphan"), good("z")).await, (false, true, 3));
    assert_eq!(node.get("a", "").await.unwrap(), r#"{"x":1,"y":1,"z":1}"#);
}

#[tokio::test]
async fn documents_leave_memory_when_idle_or_crowded_but_not_for_a_greedy_team() {
    let node = Node::start().await;
    let library = &node.library;
    node.create("a", "{}").await;
    node.get("a", "").await.unwrap();
    let cache = u64::from(DEFAULT_CACHE_MIB) << 20;
    let greedy = library.reserve(&mut library.memory.empty(Some("team")), cache / 2 + 1);
    assert!(greedy.is_err() && library.memory.used() > 0);
    library.reserve(&mut library.memory.empty(None), cache).unwrap();
    assert_eq!(library.memory.used(), 0);
    node.get("a", "").await.unwrap();
    tokio::time::pause();
    let _ = tokio::time::timeout(2 * DOCUMENT_IDLE_TIME, library.clone().unload_idle()).await;
    assert!(library.memory.used() == 0 && library.existing_slot("a").is_none());
}

#[test]
fn requests_of_members_are_pinned() {
    fn pin<R: Request>(index: u16, bytes: &[&[u8]]) -> R {
        assert_eq!(R::NUMBER.index(), index);
        R::from_bytes(bytes.concat().into()).unwrap()
    }
    let relay: crate::RelayEphemeral =
        pin(32, &[b"\x01\x02\x00\x01a", &[7; 16], b"\x01p\x01s\x03\x01d"]);
    assert_eq!((&*relay.messages[0].session, relay.messages[0].count), ("s", 3));
    assert_eq!(pin::<crate::ReadEphemeral>(33, &[b"\x05"]).from, 5);
    assert_eq!(pin::<crate::ForwardImport>(34, &[b"\x01\x01t\x01a\0\0\0\0"]).import.name, "a");
}

#[tokio::test]
async fn only_an_administrator_of_a_removed_name_gives_its_id_a_new_name() {
    let node = Node::start().await;
    let id = Some(node.create("a", "{}").await.id);
    let bytes = change(&mut AutoCommit::new(), "x").into();
    let import =
        ImportDocument { name: "b".into(), id, if_absent: IfAbsent::Restore, staged: None, bytes };
    assert_eq!(node.ask(import.clone()).await, Err(ErrorCode::Conflict));
    node.ask(RemoveDocument { name: "a".into() }).await.unwrap();
    assert_eq!(
        node.library.forward(&None, import.clone()).await.unwrap_err().code,
        ErrorCode::Conflict
    );
    assert_eq!(Some(node.ask(import).await.unwrap().id), id);
}

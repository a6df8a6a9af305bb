//! The protocol of automerge-repo, on a connection in memory.

use automerge::ChangeHash;
use automerge::sync::{Message, MessageVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::*;
use crate::socket::Client;
use crate::socket::messages::{Incoming, Outgoing};

struct Editor(DuplexStream);

impl Editor {
    async fn join(node: &Node) -> Self {
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(
            Client::new(node.library.clone(), None, "prefix=new%2F").await.unwrap().serve(far),
        );
        let mut editor = Self(near);
        assert_eq!(editor.ask(Outgoing { kind: "join", ..Outgoing::default() }).await.kind, "peer");
        editor
    }

    /// Sends a message in fragments with pongs between them, and reads the next message.
    async fn ask(&mut self, message: Outgoing<'_>) -> Incoming {
        let frame =
            |first, bytes: &[u8]| [&[first, 0x80 | bytes.len() as u8, 0, 0, 0, 0], bytes].concat();
        let bytes = message.encode();
        let middle =
            bytes.chunks(100).flat_map(|piece| [frame(0, piece), frame(0x8a, b"")].concat());
        self.0
            .write_all(&[frame(2, b""), middle.collect(), frame(0x80, b"")].concat())
            .await
            .unwrap();
        self.next().await
    }

    async fn next(&mut self) -> Incoming {
        loop {
            let [first, len] = self.0.read_u16().await.unwrap().to_be_bytes();
            let len = if len == 126 { self.0.read_u16().await.unwrap() } else { len.into() };
            let mut bytes = vec![0; len.into()];
            self.0.read_exact(&mut bytes).await.unwrap();
            if first == 0x82 {
                return Incoming::decode(&bytes).unwrap();
            }
        }
    }

    /// The answer, unless the document is unavailable.
    async fn sync(
        &mut self,
        id: DocumentId,
        heads: Vec<ChangeHash>,
        change: Vec<u8>,
    ) -> Option<Message> {
        let (need, have, flags) = Default::default();
        let message = Message {
            heads,
            need,
            have,
            changes: change.into(),
            flags,
            version: MessageVersion::V1,
        };
        let document_id = Some(id.to_string());
        let data = Some(message.encode().into());
        let mut answer =
            self.ask(Outgoing { kind: "sync", document_id, data, ..Outgoing::default() }).await;
        while answer.kind == "error" {
            answer = self.next().await;
        }
        (answer.kind != "doc-unavailable").then(|| Message::decode(&answer.data).unwrap())
    }
}

#[tokio::test]
async fn a_change_waits_for_its_dependency_and_a_removed_document_stays_removed() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new();
    let id = DocumentId([1; 16]);
    let mut editor = Editor::join(&node).await;
    let name = format!("new/{id}");
    assert_eq!(editor.sync(id, vec![], vec![]).await, None);
    let first = change(&mut doc, "x");
    let missing = doc.get_heads();
    let second = change(&mut doc, "y");
    let answer = editor.sync(id, doc.get_heads(), second).await.unwrap();
    assert_eq!((answer.heads, answer.need), (vec![], missing));
    assert_eq!(editor.sync(id, doc.get_heads(), first).await.unwrap().heads, doc.get_heads());
    assert_eq!(node.get(&name, "").await.unwrap(), r#"{"x":1,"y":1}"#);
    node.ask(RemoveDocument { name }).await.unwrap();
    for _ in 0..2 {
        assert_eq!(editor.sync(id, doc.get_heads(), doc.save()).await, None);
    }
}

#[tokio::test]
async fn a_huge_frame_or_silence_ends_the_connection() {
    let node = Node::start().await;
    tokio::time::pause();
    for (sent, why) in [([&[0x82][..], &[0xff; 13]].concat(), "20 MiB"), (vec![], "too slow")] {
        let Editor(mut stream) = Editor::join(&node).await;
        let mut heard = Vec::new();
        stream.write_all(&sent).await.unwrap();
        stream.read_to_end(&mut heard).await.unwrap();
        assert!(heard.ends_with(why.as_bytes()));
    }
}

#[test]
fn the_default_prefix_is_the_only_writable_folder() {
    let prefix = |rights: [&str; 2]| {
        crate::socket::default_prefix(
            &rights.map(|it| aspen_api::NamedRight::parse(it).unwrap()).each_ref(),
        )
    };
    assert_eq!(prefix(["doc-write:a/b/", "doc-write:a/"]).unwrap(), "a/");
    assert_eq!(prefix(["doc-write:a/", "doc-write:b/"]), None);
    assert_eq!(prefix(["doc-write:a/me/", "doc-read:a/"]).unwrap(), "a/me/");
    assert_eq!(prefix(["doc-write:shared/plan", "doc-write:a/"]).unwrap(), "a/");
    assert_eq!(prefix(["doc-write:shared/plan", "doc-read:"]), None);
}

#[tokio::test]
async fn an_editor_whose_changes_were_dropped_reconnects_when_the_document_is_back() {
    let node = Node::start().await;
    let mut doc = AutoCommit::new();
    let mut editor = Editor::join(&node).await;
    let bytes = change(&mut doc, "x");
    let id = node.import("a", &bytes).await.unwrap().id;
    node.ask(RemoveDocument { name: "a".into() }).await.unwrap();
    let dropped = change(&mut doc, "y");
    assert_eq!(editor.sync(id, doc.get_heads(), dropped).await, None);
    let id = Some(id);
    let bytes = bytes.into();
    let mut heard = Vec::new();
    node.ask(ImportDocument {
        name: "a".into(),
        id,
        if_absent: IfAbsent::Restore,
        staged: None,
        bytes,
    })
    .await
    .unwrap();
    node.library.creations.send_replace(());
    editor.0.read_to_end(&mut heard).await.unwrap();
    assert!(heard.ends_with(b"new connection; try again"));
}

#[tokio::test]
async fn a_foreign_id_or_an_oversized_message_fails_only_its_document() {
    let node = Node::start().await;
    let mut editor = Editor::join(&node).await;
    let id = DocumentId([1; 16]).to_string();
    let message =
        |id: &str| Outgoing { kind: "sync", document_id: Some(id.into()), ..Outgoing::default() };
    assert_eq!(editor.ask(message("other")).await.kind, "doc-unavailable");
    let bytes =
        Outgoing { data: Some(vec![0; limits::MAX_IMPORT_BYTES].into()), ..message(&id) }.encode();
    let head = [&[0x82, 0xff][..], &(bytes.len() as u64).to_be_bytes(), &[0; 4]].concat();
    editor.0.write_all(&[head, bytes].concat()).await.unwrap();
    let answer = editor.next().await;
    assert_eq!((&*answer.kind, answer.document_id), ("error", id));
    // Only the start of a frame of 16 MiB arrives.
    editor.0.write_all(&[&[0x82, 0xff, 0, 0, 0, 0, 1][..], &[0; 1 << 17]].concat()).await.unwrap();
    assert!(node.library.sync_memory.used() < 1 << 20);
}

#[tokio::test]
async fn an_edit_of_an_old_version_waits_for_the_mark_that_it_refers_to() {
    let node = Node::start().await;
    let mut editor = Editor::join(&node).await;
    let (mut doc, [base, mark, edit]) = honest::edit_beside_a_newer_mark();
    let id = node.import("a", &base).await.unwrap().id;
    assert_eq!(editor.sync(id, doc.get_heads(), edit).await.unwrap().need.len(), 1);
    assert_eq!(editor.sync(id, doc.get_heads(), mark).await.unwrap().heads, doc.get_heads());
}

#[tokio::test]
async fn a_duplicate_actor_is_refused_and_listed() {
    let node = Node::start().await;
    let mut editor = Editor::join(&node).await;
    let [mut first, mut twin] = [0; 2].map(|_| AutoCommit::new().with_actor([1].into()));
    let id = node.import("a", &change(&mut first, "x")).await.unwrap().id;
    let bytes = change(&mut twin, "y");
    assert_eq!(editor.sync(id, twin.get_heads(), bytes).await.unwrap().heads, first.get_heads());
    let list = node.ask(ListDocuments { prefix: String::new(), after: None }).await.unwrap();
    assert_eq!(list.documents[0].refusal.as_ref().unwrap().cause, RefusalCause::Invalid);
    assert_eq!(node.library.alerts.refusals.with_label_values(&["invalid"]).get(), 1);
}

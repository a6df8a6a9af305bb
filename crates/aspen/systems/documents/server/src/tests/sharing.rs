//! Documents between clusters.

use aspen_part::Shareable;

use super::*;
use crate::rows::DOCUMENTS;

/// Copies the document `a` under a name, and returns the number of conflicts.
async fn copy(from: &Node, to: &Node, name: &str) -> usize {
    let file = tempfile::NamedTempFile::new().unwrap();
    from.library.export("a", to.library.summary(name).await.unwrap(), file.path()).await.unwrap();
    let imported = to.library.import(name, "source", file.path()).await;
    imported.inspect_err(|error| assert_eq!(error.code, ErrorCode::Conflict)).is_err().into()
}

#[tokio::test]
async fn two_clusters_follow_each_other_and_come_to_rest() {
    let east = Node::start().await;
    let west = Node::start().await;
    let id = east.create("a", "{}").await.id;
    assert_eq!(copy(&east, &west, "a").await, 0);
    east.ask(edit("east", Some("1"))).await.unwrap();
    assert_eq!(west.ask(edit("west", Some("1"))).await.unwrap().id, id);
    assert_eq!(copy(&east, &west, "a").await + copy(&west, &east, "a").await, 0);
    assert_eq!(east.get("a", "").await.unwrap(), r#"{"east":1,"west":1}"#);
    let row = async || DOCUMENTS.get(&west.library.site.store, &"a".into()).await.unwrap();
    let before = row().await;
    assert_eq!((copy(&east, &west, "a").await, row().await), (0, before));
}

#[tokio::test]
async fn an_export_reaches_no_other_document() {
    let east = Node::start().await;
    let west = Node::start().await;
    east.create("a", "{}").await;
    west.create("own", "{}").await;
    copy(&east, &west, "a").await;
    east.ask(edit("east", Some("1"))).await.unwrap();
    assert_eq!((copy(&east, &west, "own").await, copy(&east, &west, "new").await), (1, 1));
    assert_eq!(west.get("own", "").await.unwrap() + &west.get("a", "").await.unwrap(), "{}{}");
    west.ask(RemoveDocument { name: "a".into() }).await.unwrap();
    assert_eq!((copy(&east, &west, "new").await, copy(&east, &west, "a").await), (1, 1));
}

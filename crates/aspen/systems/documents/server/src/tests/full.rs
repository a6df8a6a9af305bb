//! Documents and editors at their limits.

use super::*;
use crate::limits::MAX_WARNINGS;

#[tokio::test]
async fn a_full_document_takes_deletions_and_has_space_after_compaction() {
    let node = Node::with(&Settings { document_memory_mib: 1, ..Settings::default() }).await;
    let old = node.create("a", r#"{"keep":1}"#).await.id;
    for length in [1_000, 100, 10, 1] {
        let text = format!("{:?}", "x".repeat(length));
        while node.ask(edit("list.-", Some(&text))).await.is_ok() {}
    }
    assert_eq!(node.ask(edit("more", Some(r#""x""#))).await, Err(ErrorCode::TooLarge));
    for path in ["list.0", "list.0", "list"] {
        assert!(node.ask(edit(path, None)).await.unwrap().used_percent >= 99);
    }
    let compacted = node.ask(CompactDocument { name: "a".into(), at: vec![] }).await.unwrap();
    assert!(compacted.id != old && compacted.used_percent < 20);
    node.ask(edit("more", Some("1"))).await.unwrap();
    assert_eq!(node.get("a", "").await.unwrap(), r#"{"keep":1,"more":1}"#);
}

#[tokio::test]
async fn health_warns_before_a_team_is_disconnected() {
    let node = Node::with(&Settings { document_sync_mib: 1, ..Settings::default() }).await;
    let mut charges = Vec::new();
    while node.library.warnings().is_empty() {
        charges.push(node.library.sync_memory.try_acquire(Some("team"), 16 << 10).unwrap());
    }
    assert_eq!(charges.len(), 26);
}

#[tokio::test(start_paused = true)]
async fn all_refusals_are_counted_and_few_are_logged() {
    let alerts = crate::alerts::Alerts::new();
    let refuse = |name: usize| alerts.refused(RefusalCause::Invalid, &name.to_string(), &None, "");
    assert!(refuse(0) && !refuse(0));
    assert_eq!((1..100).filter(|name| refuse(*name)).count(), MAX_WARNINGS - 1);
    tokio::time::advance(crate::limits::WARNING_INTERVAL).await;
    assert!(refuse(0));
    assert_eq!(alerts.refusals.with_label_values(&["invalid"]).get(), 102);
}

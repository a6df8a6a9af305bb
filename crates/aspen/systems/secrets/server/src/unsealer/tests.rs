//! Keys of clusters that begin, grow and restart.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::system::tests::{memory, unsealer};

#[tokio::test]
async fn two_nodes_that_begin_at_the_same_time_end_with_one_key() {
    let store = memory();
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [first, second] = [0, 1].map(|n| unsealer(&store, &folders[n], None));
    let (a, b) = tokio::join!(first.unseal(1), second.unseal(1));
    let key = a.as_ref().or(b.as_ref()).unwrap().key();
    let loser = if a.is_ok() { &folders[1] } else { &folders[0] };
    assert!(a.is_err() != b.is_err(), "the other one must ask");
    assert!(!loser.path().join("data/root-token").exists());
    let asks = unsealer(&store, loser, Some(key.clone()));
    assert_eq!(asks.unseal(1).await.unwrap().key(), key);
    let again = unsealer(&store, loser, None);
    assert_eq!(again.unseal(1).await.unwrap().key(), key, "it is in the file now");
}

#[tokio::test]
async fn without_the_key_a_node_is_sealed() {
    let store = memory();
    let folder = tempfile::tempdir().unwrap();
    let no_file = Unsealer { file: None, ..unsealer(&store, &folder, None) };
    assert_eq!(no_file.unseal(1).await.err().unwrap().known, Known::Absent);
    unsealer(&store, &folder, None).unseal(1).await.unwrap();
    std::fs::remove_file(folder.path().join("seal-key")).unwrap();
    let sealed = unsealer(&store, &folder, None).unseal(1).await.err().unwrap();
    assert!(sealed.known == Known::Present && sealed.text.contains("--seal-key-file"));
    assert!(!folder.path().join("seal-key").exists(), "no second key is made");
}

#[tokio::test]
async fn the_store_has_no_value_in_plain_text() {
    use aspen_api::KeyValueStore;
    use aspen_api::kv::{Order, ScanKeys};
    let store = memory();
    let folder = tempfile::tempdir().unwrap();
    unsealer(&store, &folder, None).unseal(1).await.unwrap();
    let scan = ScanKeys { order: Order::Ascending, ..ScanKeys::newest(aspen_api::Prefix::ALL) };
    let rows = store.scan(scan).await.unwrap().entries;
    assert_eq!(rows.len(), 4);
    for row in rows {
        let text = String::from_utf8_lossy(&row.item.value).into_owned();
        assert!(
            !["capabilities", "policies", "transit"].iter().any(|word| text.contains(word)),
            "{:?}",
            row.key
        );
    }
}

//! Compressed pieces on a node's disk: their sizes, quotas and damage.

use futures_util::TryStreamExt;
use net_disk::{DiskQuotas, TeamId};
use net_node::NodeId;
use net_wire::schema::Wire;

use super::rig::{MIB, Rig, digits};
use crate::pieces::PieceMeta;
use crate::quotas::Charge;
use crate::store::Store;
use crate::totals::{PIECE, key};
use crate::{StorageOptions, on_disk};

#[test]
fn the_value_of_a_piece_is_pinned() {
    let meta = PieceMeta { stored_ns: 5, quota_id: None, is_compressed: true };
    assert_eq!(meta.to_bytes()[..], [5, 0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_copy_is_compressed_and_ranges_are_plain() {
    let mut rig = Rig::new();
    rig.add("ab").await;
    rig.meet().await;
    let text = digits(1, 4 * MIB);
    let hash = rig.put(0, "text", 2, &text).await;
    for usage in rig.blobs(0).usage().await.unwrap().into_values().map(Result::unwrap) {
        assert_eq!(usage.plain_bytes, text.len() as u64);
        assert!(usage.piece_bytes < usage.plain_bytes * 6 / 10, "{usage:?}");
    }
    let part = crate::Part { hash, bytes: text.len() as u64, is_node: true };
    let range: Vec<_> = rig.blobs(1).read_range(part, 9..3_000_000).try_collect().await.unwrap();
    assert!(range.concat() == text[9..3_000_000]);
}

#[test]
fn a_damaged_frame_is_missing_and_its_replacement_counts_for_the_quota() {
    let folder = tempfile::tempdir().unwrap();
    let quotas = DiskQuotas::default();
    let open = |compresses| {
        let disk_quotas = Some(quotas.clone());
        let options = StorageOptions { compresses, disk_quotas, ..StorageOptions::default() };
        Store::open(NodeId(1), folder.path(), &options).unwrap()
    };
    let text = digits(1, 10_000);
    let store = open(true);
    let hash = store.put(&text, false, Some(&Charge::upload("a".to_owned()))).unwrap();
    let key = key(PIECE, &hash);
    let (entry, frame) = store.segments.read(&key).unwrap().unwrap();
    let frame = frame.unwrap();
    assert_eq!(quotas.used(TeamId::of("a")), on_disk(frame.len() as u64));
    drop(store);

    let store = open(false);
    assert_eq!(store.get(&hash).unwrap().unwrap().bytes, text);
    for at in [0, 5, frame.len() / 2] {
        let mut damaged = frame.to_vec();
        damaged[at] ^= 0xff;
        store.segments.set(&key, &entry.value, &damaged).unwrap();
        assert!(store.get(&hash).unwrap().is_none(), "{at}");
    }
    store.put(&text, false, None).unwrap();
    assert_eq!(store.segments.read(&key).unwrap().unwrap().1.unwrap(), text);
    assert_eq!(quotas.used(TeamId::of("a")), on_disk(text.len() as u64));
}

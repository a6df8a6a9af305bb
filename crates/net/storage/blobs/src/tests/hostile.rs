//! A node that says that it has every blob, and sends wrong bytes.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use bytes::Bytes;
use net_node::{
    CallContext, EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr, RpcFailure,
    RpcSender, Served,
};

use crate::protocol::{BLOBS, BlobResult, Collect, Get, HOLD, Holding, STORAGE, Step, StoreCopy};
use crate::record::{Name, Record};
use crate::records::Kept;
use crate::store::Store;
use crate::tree::{Node, NodeKind, Part};
use crate::{BlobError, BlobHash, BlobStorage, KeepOptions};

async fn node(seed: u8, others: &[&MeshNode]) -> MeshNode {
    let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
    let secret = MeshSecret::from_cookie("hostile");
    let config = MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, bind);
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
    for other in others {
        node.connect(&PeerAddr::direct(other.entity_id(), other.local_addr())).await.unwrap();
    }
    node
}

/// Offers to store everything, and answers each question for a piece with other bytes.
fn lie(node: &MeshNode) -> [Served; 2] {
    let hold = |_: CallContext, _: StoreCopy, mut steps: RpcSender<BlobResult<Step>>| async move {
        steps.send(&Ok(Step::Held(vec![0]))).await.map_err(RpcFailure::internal)
    };
    let storage = node.service(STORAGE).server_stream(HOLD, hold).start().unwrap();
    let locate = |_: CallContext, _: BlobHash| async move {
        Ok::<BlobResult<_>, RpcFailure>(Ok(Some(Holding { shard: None })))
    };
    let get = |_: CallContext, _: Get| async move {
        Ok::<BlobResult<Option<Bytes>>, RpcFailure>(Ok(Some(Bytes::from_static(b"wrong"))))
    };
    let others = node.service(BLOBS).unary("locate", locate).unary("get", get).unlisted();
    [storage, others.start().unwrap()]
}

async fn start(node: &MeshNode, folder: &Path) -> BlobStorage {
    BlobStorage::start(node, folder).await.unwrap()
}

#[tokio::test]
async fn wrong_bytes_never_reach_a_reader() {
    let folder = tempfile::tempdir().unwrap();
    let honest = node(1, &[]).await;
    let liar = node(2, &[&honest]).await;
    let _lies = lie(&liar);
    let reader = node(3, &[&honest, &liar]).await;
    let first = folder.path().join("1");
    let second = folder.path().join("3");
    let stored = start(&honest, &first).await;
    let reading = start(&reader, &second).await;
    let data: Vec<u8> =
        (0..3_000_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    // Only this node has it, and the attacker says that it has.
    let sent = stored.blobs().send(std::io::Cursor::new(data.clone())).await.unwrap();
    let mut read = Vec::new();
    reading.blobs().get(sent.hash, &mut read).await.unwrap();
    assert!(read == data);

    // What only the attacker has is an error.
    let unknown = BlobHash::of(b"never stored", false);
    let patient = reading.blobs().clone().with_timeout(std::time::Duration::from_secs(2));
    let mut read = Vec::new();
    let error = patient.get(unknown, &mut read).await.unwrap_err();
    assert!(matches!(error, BlobError::Incomplete(_) | BlobError::NotFound(_)), "{error}");
    assert!(read.is_empty());
    let kept = reading.blobs().keep(unknown, &KeepOptions::named("n")).await;
    assert!(kept.is_err());
    for node in [honest, liar, reader] {
        node.shutdown().await;
    }
}

#[test]
fn a_tree_that_names_itself_thousands_of_times_is_read_once() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(NodeId(1), folder.path(), &crate::StorageOptions::default()).unwrap();
    store.put(b"a", false, None).unwrap();
    let mut part = Part { hash: BlobHash::of(b"a", false), bytes: 1, is_node: false };
    for _ in 0..4 {
        let (node, bytes) = Node { kind: NodeKind::Data, children: vec![part; 8_000] }.seal();
        store.put(&bytes, true, None).unwrap();
        part = node;
    }
    let name = Name { replicas: 1, changed_ms: 1 };
    let names = BTreeMap::from([("n".to_owned(), name)]);
    let record = Record { is_data: true, ..Record::new(part.hash, part.bytes, names) };
    assert_eq!(store.keep(&record).unwrap(), Kept::Now);
    assert_eq!(store.keep(&record).unwrap(), Kept::Before);
    let record = store.record(&part.hash).unwrap().unwrap();
    assert!(!record.is_data, "others are not believed");
    store.collect(Collect { age_ms: 0, is_dry: false }, 2).unwrap();
    assert!(store.is_whole(&record).unwrap());
    drop(store);

    // A cut index costs nothing.
    std::fs::write(folder.path().join("manifest"), "{").unwrap();
    let store = Store::open(NodeId(1), folder.path(), &crate::StorageOptions::default()).unwrap();
    assert_eq!(store.record(&part.hash).unwrap(), Some(record));
    let empty = vec![Part { bytes: 0, ..part }; 2];
    let node = Node { kind: NodeKind::Data, children: empty };
    assert!(Node::decode(node.seal().1).is_err(), "a tree without end has no bytes");
}

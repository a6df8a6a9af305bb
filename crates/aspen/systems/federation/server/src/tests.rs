//! Clusters as stores in memory, which read each other without a network.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use aspen_api::codec::Wire;
use aspen_api::kv::{ReadChanges, ScanKeys, Transact, TransactionOperation, WriteOperation};
use aspen_api::service::BoxFuture;
use aspen_api::{ErrorCode, Key, KeyRange, KeyValueStore, Prefix, Revision, SecretText};
use aspen_blobs::Hold;
use aspen_blobs::large::Reference;
use aspen_federation::{Contact, Invitation, Item, ItemKind, SourceState};
use aspen_kv::{Command, HistoryKind, MemoryStore, ReplicatedState, Store};
use aspen_part::AnyStore;
use bytes::Bytes;
use net_node::EntityId;
use rand_chacha::ChaCha8Rng;
use rand_core::{RngCore, SeedableRng};

use crate::Result;
use crate::export::Export;
use crate::keys::Keys;
use crate::large::Transfer;
use crate::mirror::Mirror;
use crate::progress::Backlog;
use crate::protocol::{Entry, Envelope, Page, Question, Read, unavailable};
use crate::remote::Remote;
use crate::rows::{CLAIMS, CONFLICTS, Claim, SOURCES, Source};

pub(crate) fn store() -> AnyStore {
    AnyStore::new(Store(Arc::new(MemoryStore::new())))
}

pub(crate) fn key(text: &str) -> Key {
    text.parse().unwrap()
}

pub(crate) fn item(kind: ItemKind, name: &str) -> Item {
    Item { kind, name: name.into() }
}

/// Shares `k/a` and `k/c`, but not `k/b` between them.
pub(crate) fn invitation() -> Invitation {
    Invitation {
        name: "a".into(),
        key: EntityId([0; 32]),
        contact: Contact { guest_key: vec![1; 32].into(), members: vec![] },
        relay: None,
        share: "b".into(),
        secret: SecretText::new("secret".into()),
        items: vec![item(ItemKind::Keys, "k/c"), item(ItemKind::Keys, "k/a")],
    }
}

struct Fake {
    store: AnyStore,
    generation: u64,
    tamper: fn(&Read, Page) -> Result<Page>,
    /// The last report.
    backlog: Mutex<Backlog>,
    /// The bytes of all pages.
    sent: Mutex<usize>,
    /// Blobs arrive once it is set.
    has_blobs: Arc<tokio::sync::SetOnce<()>>,
}

impl Fake {
    fn of(store: &AnyStore) -> Self {
        Self {
            store: store.clone(),
            generation: 0,
            tamper: |_, page| Ok(page),
            backlog: Mutex::new(Backlog::UNKNOWN),
            sent: Mutex::default(),
            has_blobs: Arc::default(),
        }
    }
}

impl Remote for Fake {
    async fn read(&self, known: Option<u64>, read: Read) -> Result<Page> {
        // The follower reads its own changes meanwhile.
        tokio::task::yield_now().await;
        let prefixes = &crate::rows::prefixes(&invitation().items, &Prefix::ALL)?;
        let export =
            Export { store: &self.store, prefixes, generation: self.generation, now_ms: 0 };
        let page = export.read(known, read.clone()).await?;
        *self.sent.lock().unwrap() += page.to_bytes().len();
        (self.tamper)(&read, page)
    }

    fn copy_blob(
        &self,
        _: Key,
        _: Reference,
        _: Arc<Transfer>,
    ) -> BoxFuture<'static, Option<Hold>> {
        let has_blobs = self.has_blobs.clone();
        Box::pin(async move {
            has_blobs.wait().await;
            Some(Hold::default())
        })
    }

    fn report(&self, backlog: Backlog, _: Revision) {
        *self.backlog.lock().unwrap() = backlog;
    }

    fn now_ms(&self) -> u64 {
        0
    }
}

async fn follow(store: &AnyStore, name: &str, priority: u32) {
    let source = Source {
        invitation: invitation(),
        under: Prefix::ALL,
        priority,
        forwards: false,
        is_paused: false,
        leaving: None,
    };
    store.write(vec![SOURCES.set(&name.to_owned(), &source).unwrap()]).await.unwrap();
}

async fn mirror(store: &AnyStore, name: &str) -> Mirror {
    Mirror::open(store, &SOURCES.get(store, &name.to_owned()).await.unwrap().unwrap())
        .await
        .unwrap()
}

/// Catches up as a new leader would.
async fn sync(store: &AnyStore, name: &str, remote: &Fake) -> Result<()> {
    let mut keys = Keys::new(remote, mirror(store, name).await);
    while !keys.step(false).await? {}
    Ok(())
}

async fn contents(store: &AnyStore) -> (BTreeMap<Key, Bytes>, Revision) {
    let scan =
        ScanKeys { limit: Some(10_000), ..ScanKeys::newest("k/".parse::<Prefix>().unwrap()) };
    let page = store.scan(scan).await.unwrap();
    (page.entries.into_iter().map(|it| (it.key, it.item.value)).collect(), page.revision)
}

fn sets(prefix: &str) -> Vec<WriteOperation> {
    (0..1_000).map(|n| WriteOperation::set(key(&format!("{prefix}/{n}")), "v")).collect()
}

#[tokio::test]
async fn clusters_that_all_follow_each_other_settle_on_the_best_values() {
    let pairs = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
    for seed in 0..30 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut pick = |count: usize| random.next_u32() as usize % count;
        let stores = [store(), store(), store()];
        let mut priorities = [[1; 3]; 3];
        let mut remotes = stores.each_ref().map(Fake::of);
        let mut own: [BTreeMap<Key, Bytes>; 3] = Default::default();
        for (here, there) in pairs {
            follow(&stores[here], &there.to_string(), 1).await;
        }
        for _ in 0..150 {
            let (here, there) = pairs[pick(6)];
            let key = key(&format!("k/{}{}", ["a", "b", "c"][pick(3)], pick(3)));
            match pick(20) {
                0..5 => {
                    own[here].insert(key.clone(), pick(3).to_string().into());
                    stores[here].set(key.clone(), own[here][&key].clone()).await.unwrap();
                }
                5..10 => drop((own[here].remove(&key), stores[here].delete(key).await.unwrap())),
                10 => remotes[there].generation += 1,
                11 => {
                    priorities[here][there] = 1 + pick(3) as u32;
                    follow(&stores[here], &there.to_string(), priorities[here][there]).await;
                }
                _ => sync(&stores[here], &there.to_string(), &remotes[there]).await.unwrap(),
            }
        }
        for (here, there) in pairs.repeat(3) {
            sync(&stores[here], &there.to_string(), &remotes[there]).await.unwrap();
        }
        let shared = |of: usize| {
            own[of].clone().into_iter().filter(|it| !it.0.as_bytes().starts_with(b"k/b"))
        };
        for (here, there) in pairs {
            let store = &stores[here];
            let name = there.to_string();
            let mut order = [there, 3 - here - there];
            order.sort_by_key(|it| (priorities[here][*it], *it));
            let mut expected = BTreeMap::new();
            expected.extend(shared(order[1]).chain(shared(order[0])).chain(own[here].clone()));
            let conflicts = shared(there).filter(|(key, value)| expected[key] != value).count();
            let revision = contents(store).await.1;
            sync(store, &name, &remotes[there]).await.unwrap();
            assert_eq!(contents(store).await, (expected, revision), "seed {seed}");
            let position = mirror(store, &name).await.position;
            let listed = CONFLICTS.scan().under(&name).keys(store, 100).await.unwrap().len();
            assert_eq!(
                [position.keys as usize, position.conflicts as usize, listed],
                [shared(there).count(), conflicts, conflicts],
                "seed {seed}"
            );
        }
    }
}

#[tokio::test]
async fn the_largest_transaction_of_a_client_arrives_at_one_revision() {
    let source = Fake::of(&store());
    let here = store();
    source.store.write(sets("k/a")).await.unwrap();
    follow(&here, "a", 1).await;
    sync(&here, "a", &source).await.unwrap();
    let mut largest = Transact::always(sets("k/c"));
    let range = "k/a".parse::<Prefix>().unwrap().into();
    largest.then.push(TransactionOperation::DeleteRange { range, should_return_previous: false });
    assert_eq!(source.store.transact(largest.clone()).await.unwrap_err().code, ErrorCode::TooLarge);
    largest.then.remove(0);
    source.store.write(sets("k/cc")[..100].to_vec()).await.unwrap();
    source.store.transact(largest).await.unwrap();
    sync(&here, "a", &source).await.unwrap();
    let (keys, last) = contents(&here).await;
    assert_eq!(keys, contents(&source.store).await.0);
    let changes =
        here.changes(ReadChanges::since("k/".parse::<Prefix>().unwrap(), last)).await.unwrap();
    assert_eq!(changes.changes.len(), 1_999);
}

#[tokio::test]
async fn a_copy_that_is_cut_off_deletes_nothing_else_and_continues() {
    let mut source = Fake::of(&store());
    let here = store();
    for prefix in ["k/a1", "k/a2", "k/c"] {
        source.store.write(sets(prefix)).await.unwrap();
    }
    follow(&here, "a", 1).await;
    sync(&here, "a", &source).await.unwrap();
    for gone in ["k/a1/5", "k/c/999"] {
        source.store.delete(key(gone)).await.unwrap();
    }
    source.store.set(key("k/a1/new"), "v").await.unwrap();
    source.generation += 1;
    source.tamper = |read, page| match read {
        Read::List { after: Some(_), .. } => Err(unavailable("cut")),
        _ => Ok(page),
    };
    sync(&here, "a", &source).await.unwrap_err();
    assert_eq!(contents(&here).await.0.len(), 3_000);
    source.tamper = |read, page| {
        if matches!(read, Read::List { after: None, .. }) {
            Err(unavailable("again"))
        } else {
            Ok(page)
        }
    };
    sync(&here, "a", &source).await.unwrap();
    assert_eq!(contents(&here).await.0, contents(&source.store).await.0);
}

#[tokio::test]
async fn a_hostile_source_writes_nothing_outside_its_invitation() {
    fn with(keys: &[&str], page: Page) -> Result<Page> {
        let entries =
            keys.iter().map(|it| Entry { key: key(it), value: Some("x".into()) }).collect();
        Ok(Page { entries, ..page })
    }
    let attacks: [fn(&Read, Page) -> Result<Page>; 4] = [
        |_, page| with(&["k/a", "k/b"], page),
        |_, page| with(&["_sys:token-key/x"], page),
        |_, page| with(&["k/a", "k/a"], page),
        |_, page| Ok(Page { through: Some(key("z")), ..page }),
    ];
    for (tamper, has_copy) in attacks.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let source = Fake::of(&store());
        let here = store();
        follow(&here, "a", 1).await;
        if has_copy {
            sync(&here, "a", &source).await.unwrap();
        }
        let before = here.scan(ScanKeys::newest(KeyRange::ALL)).await;
        assert_eq!(
            sync(&here, "a", &Fake { tamper, ..source }).await.unwrap_err().code,
            ErrorCode::Forbidden
        );
        assert_eq!(here.scan(ScanKeys::newest(KeyRange::ALL)).await, before);
    }
}

#[tokio::test]
async fn a_former_leader_applies_nothing() {
    let here = store();
    follow(&here, "a", 1).await;
    let mut former = mirror(&here, "a").await;
    let mut new = mirror(&here, "a").await;
    let set = |value: &'static str| [Entry { key: key("k/a"), value: Some(value.into()) }];
    new.apply(&set("new"), 1, |_| ()).await.unwrap();
    former.apply(&set("old"), 1, |_| ()).await.unwrap_err();
    assert_eq!(contents(&here).await.0[&key("k/a")], "new");
}

#[test]
fn messages_and_rows_keep_their_bytes() {
    let read = Read::Fetch { revision: Revision(5), keys: vec![key("k")] };
    let question =
        Question::Keys { items: vec![item(ItemKind::Keys, "p")], generation: Some(9), read };
    let letter = Envelope {
        cluster: EntityId([7; 32]),
        proof: "s".into(),
        share: "b".into(),
        secret: SecretText::new("x".into()),
        number: 2,
        seen: None,
        question,
    };
    assert_eq!(
        letter.to_bytes().slice(32..),
        b"\x01s\x01b\x01x\x02\0\x03\x01\x01\x01p\x01\x09\x03\x05\x01\x01k"[..]
    );
    let entries = vec![Entry { key: key("k"), value: Some("v".into()) }];
    let page = Page {
        entries,
        generation: 9,
        revision: Revision(5),
        history: 8,
        newest: Revision(6),
        ..Page::default()
    };
    assert_eq!(page.to_bytes(), b"\x01\x01k\x01\x01v\x09\x08\x05\0\x06\0\0"[..]);
    let claim =
        CLAIMS.set(&("a".into(), key("k/a")), &Claim { digest: "d".into(), is_conflict: true });
    assert_eq!(claim, Ok(WriteOperation::set(key("__aspen_origin:a/k/a"), "\x01d\x01")));
}

#[tokio::test]
async fn a_follower_continues_after_the_source_has_dropped_the_history_of_its_rows() {
    let memory = Arc::new(MemoryStore::new());
    let mut source = Fake::of(&AnyStore::new(Store(memory.clone())));
    let follower = store();
    follow(&follower, "a", 1).await;
    sync(&follower, "a", &source).await.unwrap();
    source.store.write(sets("k/a")).await.unwrap();
    let through = source.store.write(sets("k/c")).await.unwrap().revision;
    memory
        .propose(Command::Trim { history: HistoryKind::Systems, through }, None, None)
        .await
        .unwrap();
    source.tamper = |read, page| {
        assert!(!matches!(read, Read::List { .. }), "the follower compares all keys");
        Ok(page)
    };
    sync(&follower, "a", &source).await.unwrap();
    assert_eq!(contents(&follower).await.0.len(), 2_000);
}

#[tokio::test]
async fn a_large_value_delays_no_other_key_and_counts_as_lag() {
    let source = Fake::of(&store());
    let here = store();
    follow(&here, "a", 1).await;
    sync(&here, "a", &source).await.unwrap();
    let large = |bytes| Reference { hash: net_blobs::BlobHash([7; 32]), bytes }.to_value();
    let first = source.store.set(key("k/a/large"), large(12_000_000)).await.unwrap().revision;
    source.store.set(key("k/a/removed"), large(5_000_000)).await.unwrap();
    source.store.set(key("k/a/small"), "1").await.unwrap();
    let standing = || {
        let Backlog { state, through, bytes, .. } = source.backlog.lock().unwrap().clone();
        (state, through.filter(|through| *through >= first), bytes)
    };
    sync(&here, "a", &source).await.unwrap();
    assert_eq!(Vec::from_iter(contents(&here).await.0.into_keys()), [key("k/a/small")]);
    assert_eq!(standing(), (SourceState::CatchingUp, None, Some(17_000_000)));

    // Only a comparison tells of this deletion.
    let last = source.store.delete(key("k/a/removed")).await.unwrap().revision;
    let source = Fake { generation: 1, ..source };
    let mut keys = Keys::new(&source, mirror(&here, "a").await);
    while !keys.step(false).await.unwrap() {}
    assert_eq!(source.backlog.lock().unwrap().bytes, Some(12_000_000));
    source.has_blobs.set(()).unwrap();
    while source.backlog.lock().unwrap().state != SourceState::Current {
        keys.step(false).await.unwrap();
    }
    assert_eq!(contents(&here).await.0, contents(&source.store).await.0);
    assert_eq!(source.backlog.lock().unwrap().through, Some(last));
}

#[tokio::test]
async fn a_copy_that_outlasts_the_history_keeps_its_pages_and_then_sends_only_differences() {
    const VALUE_BYTES: usize = 400_000;
    let mut source = Fake::of(&store());
    let here = store();
    for number in 0..10 {
        source.store.set(key(&format!("k/a{number}")), vec![number; VALUE_BYTES]).await.unwrap();
    }
    follow(&here, "a", 1).await;
    // Each link carries one page, and the source drops its history before the next link.
    source.tamper = |read, page| match read {
        Read::List { has_digests: false, revision: Some(_), .. } => Err(unavailable("cut")),
        _ => Ok(page),
    };
    let mut links = 0;
    while sync(&here, "a", &source).await.is_err() {
        links += 1;
        assert!(links < 10, "the copy starts over");
        source.store.set(key("k/a"), links.to_string()).await.unwrap();
        source.generation += 1;
    }
    assert_eq!(contents(&here).await.0, contents(&source.store).await.0);
    *source.sent.lock().unwrap() = 0;
    source.generation += 1;
    source.store.set(key("k/a5"), "changed").await.unwrap();
    sync(&here, "a", &source).await.unwrap();
    assert_eq!(contents(&here).await.0, contents(&source.store).await.0);
    assert!(*source.sent.lock().unwrap() < VALUE_BYTES);
}

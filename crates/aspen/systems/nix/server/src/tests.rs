//! Collections, with uploads between their steps. `tests/run` has the tests with Nix itself.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_api::KeyValueStore;
use aspen_api::kv::Transact;
use aspen_api::service::{Caller, Origin, Registry, Services};
use aspen_api::testing::OpenGuard;
use aspen_nix::{
    CreateNixCache, NarFacts, NarInfo, NixChanges, NixSettings, PathHash, Sha256, StorePath,
};
use aspen_secrets::{SystemKeyReply, UseSystemKey};
use aspen_table::Txn;

use super::*;
use crate::graph::Graph;
use crate::limits::NIX_BATCH_PATHS;
use crate::rows::{CACHES, CacheRow, PATHS, UPLOADS, USES, UploadRow, UseRow};

const NAME: &str = "team";
const FACTS: NarFacts = NarFacts { hash: Sha256([1; 32]), bytes: 10, flat_hash: None };

/// Answers in place of the secrets system.
struct Keys;

impl Service for Keys {
    fn family(&self) -> Family {
        Family { number: family::SECRETS, name: "keys", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, |_, _, _: UseSystemKey| async { Ok(SystemKeyReply { bytes: "key".into() }) })
    }
}

fn path(number: u16) -> StorePath {
    format!("{number:032}-{number}").parse().unwrap()
}

struct Cache {
    caches: Arc<Caches>,
    _services: Services,
}

impl Cache {
    /// A cache with the paths 0, 1 and so on, which have these dependencies.
    async fn with(paths: &[&[u16]]) -> Self {
        let store = aspen_kv::Store(Arc::new(aspen_kv::MemoryStore::new()));
        let site = aspen_part::testing::site(store, tempfile::tempdir().unwrap()).await.unwrap();
        let registry = Registry::new(Arc::new(OpenGuard)).with(Keys).unwrap();
        let services = Services::new(Arc::new(registry), Origin::Process);
        site.others.set(&services);
        let own = Self { caches: Arc::new(Caches::new(&site)), _services: services };
        own.create().await;
        for (number, needs) in (0..).zip(paths) {
            own.add(number, needs).await;
        }
        own
    }

    async fn create(&self) {
        let create = CreateNixCache { cache: NAME.into(), changes: NixChanges::default() };
        caches::create(self.caches.clone(), Caller::process(), create).await.unwrap();
        let data =
            net_blobs::Part { hash: net_blobs::BlobHash([1; 32]), bytes: 10, is_node: false };
        self.write(UPLOADS.set(&(NAME.into(), "url".into()), &UploadRow { facts: FACTS, data }))
            .await;
    }

    async fn write(&self, write: Result<aspen_api::kv::WriteOperation, ApiError>) {
        self.caches.site.store.transact(Transact::always([write.unwrap()])).await.unwrap();
    }

    /// An upload before its commit.
    async fn prepare(&self, number: u16, needs: &[u16]) -> Txn {
        let info = NarInfo {
            path: path(number),
            nar_hash: FACTS.hash,
            nar_bytes: FACTS.bytes,
            references: needs.iter().copied().map(path).collect(),
            deriver: None,
            content_address: None,
            signatures: Vec::new(),
        };
        let txn = self.caches.site.transactor().begin();
        self.caches.add(txn.clone(), NAME, info, "url", None).await.unwrap();
        txn
    }

    async fn add(&self, number: u16, needs: &[u16]) {
        assert!(self.prepare(number, needs).await.commit().await.unwrap());
    }

    async fn begin(&self) -> (NixSettings, Graph) {
        self.caches.begin_collection(NAME).await.unwrap()
    }

    /// The paths that are left after a sweep.
    async fn sweep(&self, mut graph: Graph) -> Vec<u16> {
        self.caches.sweep(NAME, &mut graph).await.unwrap();
        let all = PATHS.scan().all(&self.caches.site.store).await.unwrap().rows;
        let about = self.caches.read(NAME).await.unwrap().about;
        assert_eq!((about.paths, about.bytes), (all.len() as u64, 10 * all.len() as u64));
        all.iter().map(|row| number(row.key.1)).collect()
    }
}

fn number(hash: PathHash) -> u16 {
    hash.to_string().parse().unwrap()
}

#[tokio::test]
async fn limits_remove_the_least_recently_used_paths_but_no_dependency() {
    let cache = Cache::with(&[&[], &[0], &[], &[2, 3], &[], &[]]).await;
    for (number, used_at_ms) in (0..).zip([0, 0, 0, 99, 50, 70]) {
        let row = UseRow { path: path(number), used_at_ms, is_pinned: number == 1 };
        cache.write(USES.set(&(NAME.into(), row.path.hash), &row)).await;
    }
    let cases: [(u64, u64, u64, &[u16]); 6] = [
        (1, 0, 0, &[]),
        (1, 40, 0, &[4]),
        (1, 0, 50, &[4]),
        (1, 0, 49, &[5, 4]),
        (1, 0, 1, &[5, 4, 3, 2]),
        (2, 0, 1, &[5, 4]),
    ];
    for (min_age_ms, max_age_ms, max_bytes, removed) in cases {
        let (settings, mut graph) = cache.begin().await;
        graph.keep_within(&NixSettings { min_age_ms, max_age_ms, max_bytes, ..settings }, 100);
        let found = graph.garbage().into_iter().map(|position| number(graph.nodes[position].hash));
        assert_eq!(found.collect::<Vec<_>>(), removed);
    }
}

#[tokio::test]
async fn an_upload_during_a_collection_saves_all_that_it_needs() {
    let cache = Cache::with(&[&[], &[0], &[1], &[2], &[]]).await;
    let (_, nothing_kept) = cache.begin().await;
    cache.add(9, &[2]).await;
    assert_eq!(cache.sweep(nothing_kept).await, [0, 1, 2, 9]);
}

#[tokio::test]
async fn an_upload_in_several_transactions_starts_again_if_a_collection_begins() {
    let cache = Cache::with(&[&[][..]; NIX_BATCH_PATHS + 2]).await;
    let needs: Vec<u16> = (0..=NIX_BATCH_PATHS as u16).collect();
    let upload = cache.prepare(999, &needs).await;
    let (_, nothing_kept) = cache.begin().await;
    assert!(!upload.commit().await.unwrap());
    cache.add(999, &needs).await;
    assert_eq!(cache.sweep(nothing_kept).await, [needs, vec![999]].concat());
}

#[tokio::test]
async fn the_leader_finishes_a_removal_and_late_work_spares_the_next_cache() {
    let cache = Cache::with(&[&[], &[0]]).await;
    let (_, late) = cache.begin().await;
    let row = CacheRow { is_removed: true, ..cache.caches.read(NAME).await.unwrap() };
    cache.write(CACHES.set(&NAME.into(), &row)).await;
    collect::tidy_all(&cache.caches).await.unwrap();
    cache.create().await;
    cache.add(0, &[]).await;
    cache.caches.finish_removal(NAME).await.unwrap();
    assert_eq!(cache.sweep(late).await, [0]);
}

#[tokio::test]
async fn the_leader_collects_a_cache_above_its_size() {
    let cache = Cache::with(&[&[], &[]]).await;
    let mut row = cache.caches.read(NAME).await.unwrap();
    (row.about.settings.min_age_ms, row.about.settings.max_bytes) = (0, 10);
    cache.write(CACHES.set(&NAME.into(), &row)).await;
    collect::tidy_all(&cache.caches).await.unwrap();
    assert_eq!(cache.caches.read(NAME).await.unwrap().about.paths, 1);
}

//! The metrics and the faults of a node's blobs.

use std::sync::atomic::Ordering;

use net_metrics::Families;
use net_types::lock;
use prometheus::core::Collector;

use crate::BlobStorage;
use crate::store::Store;

impl BlobStorage {
    /// Counts for Prometheus.
    pub fn collector(&self) -> Box<dyn Collector> {
        let store = self.store.clone();
        net_metrics::collector("blobs", move |out| {
            if let Some(store) = store.upgrade() {
                store.measure(out);
            }
        })
    }

    /// A function that tells the faults of the node's blobs, each with what to do. It outlives the storage.
    pub fn health(&self) -> impl Fn() -> Vec<String> + Send + Sync + use<> {
        let store = self.store.clone();
        move || {
            let Some(store) = store.upgrade() else { return Vec::new() };
            let cold = lock(&store.cold_fault)
                .as_ref()
                .map(|why| format!("it cannot use the cold tier: {why}"));
            store.faults().into_iter().chain(cold).collect()
        }
    }
}

impl Store {
    pub(crate) fn damaged_blobs(&self) -> u64 {
        self.segments.totals(|all| all.damaged.values().sum())
    }

    fn measure(&self, out: &mut Families) {
        let (blobs, bytes) = self.segments.totals(|all| (all.blobs, all.piece_bytes));
        let damaged = self.damaged_blobs();
        out.gauge("net_blobs", "Blobs that this node keeps.", blobs as f64);
        out.gauge(
            "net_blob_bytes",
            "Bytes of the pieces on this node, after compression.",
            bytes as f64,
        );
        let plain_bytes = self.segments.totals(|all| all.plain_bytes) as f64;
        out.gauge("net_blob_plain_bytes", "Sizes of the blobs that this node keeps.", plain_bytes);
        out.gauge("net_blobs_damaged", "Blobs whose copy on this node is damaged.", damaged as f64);
        self.measure_placement(out);
        self.scrub.status().measure("net_blob", out);
    }

    fn measure_placement(&self, out: &mut Families) {
        if let Some(missing) = *lock(&self.missing_copies) {
            let help = "Copies and shards that are missing of the blobs that this node repairs.";
            out.gauge("net_blob_copies_missing", help, missing as f64);
        }
        let moves = &self.moves;
        let cache = &self.cache;
        for (name, help, count) in [
            (
                "net_blob_moved_bytes_total",
                "Bytes of the copies that this node has given up.",
                &moves.bytes,
            ),
            ("net_blob_cache_hits_total", "Pieces that came from the cache.", &cache.hits),
            ("net_blob_cache_misses_total", "Pieces that came from other nodes.", &cache.misses),
        ] {
            out.counter(name, help, count.load(Ordering::Relaxed));
        }
    }

    fn faults(&self) -> Vec<String> {
        if self.segments.is_damaged() {
            return vec![
                "the index of blobs is damaged; this node serves none until it has built it again"
                    .to_owned(),
            ];
        }
        let count = self.damaged_blobs();
        let text = format!(
            "damaged blobs on this node: {count}. `aspen blob scrub --wait` repairs them, or lists the lost ones"
        );
        let unreadable = self.unreadable_blobs.load(Ordering::Relaxed);
        let lost = format!(
            "unreadable blobs: {unreadable}. The nodes that answer have too few of their shards. Start the other \
             nodes; if all run, `aspen blob scrub --wait` lists the lost blobs"
        );
        let pressure = self.pressure().unwrap_or_default();
        let is_full = self.free_bytes().is_ok_and(|free| pressure.threatens_uploads(free));
        let full = "the space for files is almost used up, and uploads may fail. Enlarge the disk, or run \
                    `aspen blob gc`";
        let all = [(count > 0, text), (unreadable > 0, lost), (is_full, full.to_owned())];
        all.into_iter().filter_map(|(is_so, text)| is_so.then_some(text)).collect()
    }
}

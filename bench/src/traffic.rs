//! What one publisher sends and one subscriber counts, whatever carries the events between them.
//!
//! The first eight bytes of an event say when it was published, in nanoseconds since [`Arrivals::new`], or
//! are zero if that is not asked for. `bench/zenoh` uses the same source.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// Events between two looks at the clock.
const TOGETHER: u64 = 512;
/// A publisher that is paced publishes this often.
const BEAT: Duration = Duration::from_millis(1);

/// What the subscriber saw.
pub(crate) struct Arrivals {
    begin: Instant,
    count: AtomicU64,
    latencies_ns: Mutex<Vec<u64>>,
}

/// What carries events: publishes one, and waits for space if it must.
pub(crate) trait Carrier {
    async fn publish(&mut self, event: Bytes);
}

impl Arrivals {
    pub(crate) fn new() -> Self {
        Self { begin: Instant::now(), count: AtomicU64::new(0), latencies_ns: Mutex::default() }
    }

    /// The subscriber has an event.
    pub(crate) fn take(&self, event: &[u8]) {
        self.count.fetch_add(1, Ordering::Relaxed);
        let published_ns = u64::from_le_bytes(event[..8].try_into().unwrap());
        if published_ns != 0 {
            let latency_ns = self.begin.elapsed().as_nanos() as u64 - published_ns;
            self.latencies_ns.lock().unwrap().push(latency_ns);
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Publishes until the first event arrives.
    pub(crate) async fn first(&self, carrier: &mut impl Carrier) {
        while self.count() == 0 {
            carrier.publish(Bytes::from_static(&[0; 8])).await;
            tokio::time::sleep(BEAT).await;
        }
    }

    /// Events per second that arrive while the publisher does its best.
    pub(crate) async fn rate(
        &self,
        carrier: &mut impl Carrier,
        event_bytes: usize,
        time: Duration,
    ) -> f64 {
        let event = Bytes::from(vec![0; event_bytes]);
        let begin = Instant::now();
        let before = self.count();
        while begin.elapsed() < time {
            for _ in 0..TOGETHER {
                carrier.publish(event.clone()).await;
            }
        }
        let rate = (self.count() - before) as f64 / begin.elapsed().as_secs_f64();
        let mut seen = u64::MAX;
        while seen != self.count() {
            seen = self.count();
            tokio::time::sleep(BEAT * 50).await;
        }
        rate
    }

    /// Median time from publisher to subscriber at `rate` events per second, microseconds.
    pub(crate) async fn latency_us(
        &self,
        carrier: &mut impl Carrier,
        event_bytes: usize,
        rate: f64,
        time: Duration,
    ) -> f64 {
        self.latencies_ns.lock().unwrap().clear();
        let begin = Instant::now();
        let mut published = 0;
        while begin.elapsed() < time {
            while (published as f64) < begin.elapsed().as_secs_f64() * rate {
                let mut event = vec![0; event_bytes];
                let now_ns = self.begin.elapsed().as_nanos() as u64;
                event[..8].copy_from_slice(&now_ns.to_le_bytes());
                carrier.publish(event.into()).await;
                published += 1;
            }
            tokio::time::sleep(BEAT).await;
        }
        let mut latencies_ns = std::mem::take(&mut *self.latencies_ns.lock().unwrap());
        latencies_ns.sort_unstable();
        latencies_ns.get(latencies_ns.len() / 2).map_or(f64::NAN, |ns| *ns as f64 / 1e3)
    }
}

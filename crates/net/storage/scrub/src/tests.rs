//! Passes over a store of 1,024 items of 1 MiB, with a paused clock.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_reconcile::{Reconciler, Running};
use net_types::{UnixMillis, lock};
use tokio::time::sleep;

use crate::limits::SCRUB_INTERVAL;
use crate::{Control, Pass, Scrub, Source, State};

const ITEMS: u64 = 1_024;
const NOW_MS: u64 = 10 * SCRUB_INTERVAL.as_millis() as u64;

#[derive(Clone, Default)]
struct Disk(Arc<Mutex<Option<State<u64>>>>);

impl Source for Disk {
    type Position = u64;
    type Error = Infallible;

    async fn step(&self, pass: &mut Pass<u64>) -> Result<bool, Infallible> {
        // One long step, as for a large file.
        while pass.state.position < ITEMS {
            pass.state.position += 1;
            pass.state.status.items += 1;
            if !pass.read(self, 1 << 20).await {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn save(&self, state: State<u64>) -> bool {
        *lock(&self.0) = Some(state);
        true
    }
}

impl Disk {
    fn start(&self, since_ms: u64) -> (Arc<Control<u64>>, Running) {
        let state = lock(&self.0).clone().unwrap_or_else(|| State::new(since_ms));
        let control = Arc::new(Control::new(state));
        let scrub = Scrub::new(self.clone(), control.clone(), || UnixMillis(NOW_MS));
        (control, Reconciler::default().run(scrub))
    }
}

#[tokio::test(start_paused = true)]
async fn a_due_pass_keeps_its_pace_and_continues_after_a_restart() {
    let disk = Disk::default();
    let (control, running) = disk.start(0);
    sleep(Duration::from_secs(35)).await;
    assert!((500..=35 * 16 + 1).contains(&control.status().items), "{:?}", control.status());
    drop(running);
    let (control, _running) = disk.start(0);
    sleep(Duration::from_secs(45)).await;
    assert_eq!((control.status().items, control.status().ended_ms), (ITEMS, Some(NOW_MS)));
    assert!(!control.status().is_running);
}

#[tokio::test(start_paused = true)]
async fn a_pass_that_is_asked_for_replaces_a_slow_one() {
    let (control, _running) = Disk::default().start(2 * NOW_MS);
    sleep(Duration::from_secs(5)).await;
    assert!(control.status().is_running, "a date in the future makes a pass due");
    control.start();
    sleep(Duration::from_secs(5)).await;
    assert_eq!((control.status().is_running, control.status().bytes), (false, ITEMS << 20));
}

#[tokio::test(start_paused = true)]
async fn a_pass_that_a_crash_has_lost_is_not_covered_by_the_one_before() {
    let disk = Disk::default();
    let (control, running) = disk.start(NOW_MS);
    let first = control.start();
    sleep(Duration::from_secs(1)).await;
    drop(running);
    let lost = control.start();
    let status = disk.start(NOW_MS).0.status();
    assert!(!status.is_running && status.covers(first) && !status.covers(lost));
}

#[tokio::test(start_paused = true)]
async fn a_new_store_waits_and_notes_since_when() {
    let disk = Disk::default();
    let (control, _running) = disk.start(NOW_MS - 1);
    sleep(Duration::from_secs(120)).await;
    assert_eq!(control.status().items, 0);
    assert!(lock(&disk.0).is_some());
}

//! Rescans the machine's hardware while the node runs.
//!
//! Invariants:
//! - Scans never block the node, and have a minimum pause between them.
//! - A fluctuating value, such as free memory, is announced again only after a large change.
//! - A machine is rescanned soon after it resumes from suspend.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use net_caps::{CapabilitySet, Tag};

use crate::limits::{MACHINE_SCAN_INTERVAL, MIN_SCAN_PAUSE, WAKE_POLL_INTERVAL};
use crate::{Detector, Fault, Settings};

/// A thread that tells what a machine has, until this is dropped.
#[derive(Debug)]
#[must_use = "the machine is looked at until this is dropped"]
pub struct Watch(SyncSender<()>);

impl Watch {
    /// Looks now, in intervals and after each suspend. `settings` are asked for at each look, and `tell` hears
    /// of what is found when it is another.
    pub fn start(
        mut detector: Detector,
        mut settings: impl FnMut() -> Result<Settings, String> + Send + 'static,
        mut tell: impl FnMut(Arc<CapabilitySet>) -> Result<(), String> + Send + 'static,
    ) -> io::Result<Self> {
        let (again, asked) = sync_channel(1);
        let watch = move || {
            let mut said = LastReport::default();
            loop {
                let found = settings().and_then(|settings| {
                    detector.set(settings);
                    detector.detect(Instant::now()).map_err(|error| error.to_string())
                });
                let told = found.and_then(|found| {
                    said.note_faults(found.faults);
                    said.note_set(found.set, &mut tell)
                });
                said.note_error(told.err());
                let woke = |now| detector.woke(now);
                if !wait(Instant::now, woke, |time| asked.recv_timeout(time)) {
                    break;
                }
            }
        };
        thread::Builder::new().name("machine".to_owned()).spawn(watch)?;
        Ok(Self(again))
    }

    /// Looks again as soon as [`MIN_SCAN_PAUSE`] allows, such as after a change of the settings.
    pub fn refresh(&self) {
        // If it is full, a look is due already.
        _ = self.0.try_send(());
    }
}

/// Waits until it is time to look again; false if there is no need to. `woke` says whether the machine was
/// suspended since it was last asked, and `asked` waits for someone to ask for a look.
fn wait(
    clock: impl Fn() -> Instant,
    mut woke: impl FnMut(Instant) -> bool,
    mut asked: impl FnMut(Duration) -> Result<(), RecvTimeoutError>,
) -> bool {
    let last = clock();
    let mut is_due = woke(last);
    loop {
        let pause = if is_due { MIN_SCAN_PAUSE } else { MACHINE_SCAN_INTERVAL };
        let left = pause.saturating_sub(clock() - last);
        if left.is_zero() {
            return true;
        }
        match asked(left.min(WAKE_POLL_INTERVAL)) {
            Ok(()) => is_due = true,
            Err(RecvTimeoutError::Timeout) => is_due |= woke(clock()),
            Err(RecvTimeoutError::Disconnected) => return false,
        }
    }
}

/// The last report.
#[derive(Debug, Default)]
struct LastReport {
    set: Option<Arc<CapabilitySet>>,
    faults: Vec<Fault>,
    error: Option<String>,
}

impl LastReport {
    fn note_set(
        &mut self,
        set: CapabilitySet,
        tell: impl FnOnce(Arc<CapabilitySet>) -> Result<(), String>,
    ) -> Result<(), String> {
        if self.set.as_ref().is_some_and(|said| is_alike(said, &set)) {
            return Ok(());
        }
        let set = Arc::new(set);
        tell(set.clone())?;
        self.set = Some(set);
        Ok(())
    }

    fn note_faults(&mut self, faults: Vec<Fault>) {
        for Fault { part, reason } in faults.iter().filter(|fault| !self.faults.contains(fault)) {
            tracing::warn!(target: "net::mesh", %part, %reason, "the node does not offer a device");
        }
        self.faults = faults;
    }

    fn note_error(&mut self, error: Option<String>) {
        if let Some(error) = error.as_ref().filter(|error| self.error.as_ref() != Some(error)) {
            tracing::warn!(target: "net::mesh", %error, "the node cannot say what it has");
        }
        self.error = error;
    }
}

/// Whether two sets differ in free memory alone, and not by much.
fn is_alike(told: &CapabilitySet, found: &CapabilitySet) -> bool {
    let varies = |key: &str| key.ends_with(".free_gb");
    let steady = |set: &CapabilitySet| -> Vec<String> {
        set.tags().filter(|tag| !varies(tag.key)).map(|tag| tag.to_string()).collect()
    };
    let free = |set: &CapabilitySet| -> BTreeMap<String, u64> {
        let value = |tag: Tag<'_>| Some((tag.key.to_owned(), tag.value?.parse().ok()?));
        set.tags().filter(|tag| varies(tag.key)).filter_map(value).collect()
    };
    let before = free(told);
    let now = free(found);
    let is_near = |(key, gb): (&String, &u64)| {
        before.get(key).is_some_and(|before| before.abs_diff(*gb) <= before.max(gb) / 8)
    };
    steady(told) == steady(found) && before.len() == now.len() && now.iter().all(is_near)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::cell::Cell;

    use super::*;

    #[test]
    fn free_memory_is_told_again_only_when_it_differs_by_much() {
        let set = |free: u64, cores: u64| {
            let tags =
                [format!("hardware.gpu.0.free_gb={free}"), format!("hardware.cpu_cores={cores}")];
            tags.iter().fold(CapabilitySet::builder(), |set, tag| set.tag(tag)).build().unwrap()
        };
        assert!(is_alike(&set(80, 8), &set(75, 8)));
        assert!(!is_alike(&set(80, 8), &set(40, 8)));
        assert!(!is_alike(&set(80, 8), &set(80, 4)));
        assert!(!is_alike(&CapabilitySet::default(), &set(80, 8)));
    }

    /// Time until the next look, if the machine wakes after `wakes` and looks are asked for in intervals.
    fn rest(wakes: Duration, interval: Duration) -> Duration {
        let first = Instant::now();
        let passed = Cell::new(Duration::ZERO);
        let asked = |time: Duration| {
            passed.set(passed.get() + time.min(interval));
            if time < interval { Err(RecvTimeoutError::Timeout) } else { Ok(()) }
        };
        assert!(wait(|| first + passed.get(), |now| now - first >= wakes, asked));
        passed.get()
    }

    #[test]
    fn looks_that_are_asked_for_all_the_time_have_a_pause_between_them() {
        let never = Duration::MAX;
        assert_eq!(rest(never, Duration::from_millis(1)), MIN_SCAN_PAUSE);
        assert_eq!(rest(Duration::ZERO, never), MIN_SCAN_PAUSE);
        assert_eq!(rest(never, never), MACHINE_SCAN_INTERVAL);
        assert_eq!(rest(WAKE_POLL_INTERVAL * 3, never), WAKE_POLL_INTERVAL * 3);
        assert!(!wait(Instant::now, |_| false, |_| Err(RecvTimeoutError::Disconnected)));
    }
}

//! The clock for the timeout of a job attempt. It pauses while the attempt waits for the cluster.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

#[derive(Clone, Copy)]
struct Reading {
    /// The time that was used until `at`.
    used: Duration,
    at: Instant,
    /// The clock runs while this is 0.
    pauses: usize,
    was_paused: bool,
}

/// The running time of an attempt, without its waits for the cluster.
pub(crate) struct Clock(watch::Sender<Reading>);

/// Stops a clock until it is dropped.
pub(crate) struct Pause<'c>(&'c Clock);

impl Clock {
    pub(crate) fn start() -> Self {
        let used = Duration::ZERO;
        let at = Instant::now();
        Self(watch::Sender::new(Reading { used, at, pauses: 0, was_paused: false }))
    }

    pub(crate) fn pause(&self) -> Pause<'_> {
        self.0.send_modify(|reading| {
            if reading.pauses == 0 {
                reading.used += reading.at.elapsed();
            }
            (reading.pauses, reading.was_paused) = (reading.pauses + 1, true);
        });
        Pause(self)
    }

    pub(crate) fn was_paused(&self) -> bool {
        self.0.borrow().was_paused
    }

    /// Waits until so much time is used.
    pub(crate) async fn reach(&self, limit: Duration) {
        let mut readings = self.0.subscribe();
        loop {
            let Reading { used, at, pauses, .. } = *readings.borrow_and_update();
            let left = limit.saturating_sub(used + at.elapsed());
            tokio::select! {
                biased;
                _ = readings.changed() => {}
                () = tokio::time::sleep(left), if pauses == 0 => return,
            }
        }
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        let resume = |reading: &mut Reading| {
            (reading.pauses, reading.at) = (reading.pauses - 1, Instant::now());
        };
        self.0.0.send_modify(resume);
    }
}

//! The task of a consumer: fetches events, sends outcomes, and watches timeouts.
//!
//! It fetches only while the program waits, and only as many events as the program handles in a short time. So
//! a fast program gets large batches, and a slow program keeps no events from idle consumers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand_core::{OsRng, RngCore};
use tokio::time::{Instant, sleep, timeout};

use super::consumer::{Message, Phase, Shared};
use super::protocol::{Action, Fetch, Outcome, Receipt};
use crate::limits::{CONSUMER_LEASE, MAX_FETCH_EVENTS};
use crate::protocol::LogsResult;

/// The time for which a batch should keep the program busy.
const BATCH_TIME: Duration = Duration::from_millis(100);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two attempts during an outage, and between two checks of the timeouts.
const PAUSE: Duration = Duration::from_millis(250);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(shared: Arc<Shared>) {
    let result = tokio::select! {
        result = shared.send_outcomes() => result,
        result = shared.take_part() => result,
    };
    shared.local.send_modify(|local| {
        local.error = result.err();
        local.phase = Phase::Closed;
    });
}

impl Shared {
    async fn take_part(&self) -> LogsResult<()> {
        let mut fetch = Fetch { member: OsRng.next_u64(), ..Fetch::default() };
        tokio::select! {
            result = self.fetch_events(&mut fetch) => result?,
            () = self.watch_timeouts() => {}
            () = self.until(|it| it.phase >= Phase::Closing || (it.phase == Phase::Draining && it.working.is_empty())) => {}
        }
        self.local.send_modify(|local| {
            local.release_buffer(Instant::now());
            local.fail_after(Duration::ZERO, "its consumer ended without an acknowledgement");
        });
        let leave =
            Action::Fetch(Fetch { round: fetch.round + 1, count: 0, is_leaving: true, ..fetch });
        let is_flushed =
            self.until(|local| local.outbox.is_empty() && local.confirmed == local.sent);
        // Without an answer, the lease ends by itself.
        let _ = timeout(CLOSE_TIMEOUT, async {
            tokio::join!(is_flushed, self.log.ask_groups(&self.group, leave))
        })
        .await;
        Ok(())
    }

    async fn fetch_events(&self, fetch: &mut Fetch) -> LogsResult<()> {
        let mut count = 1;
        let mut last: Option<(usize, Instant)> = None;
        loop {
            let wanted = self.until(|local| local.is_wanted && local.phase == Phase::Running);
            let is_wanted = timeout(HEARTBEAT_INTERVAL, wanted).await.is_ok();
            if let Some((events, since)) = last.take_if(|_| is_wanted) {
                let possible = events as f64 * BATCH_TIME.div_duration_f64(since.elapsed());
                count = (possible as usize).clamp(1, MAX_FETCH_EVENTS.min(4 * count));
            }
            fetch.count = if is_wanted { count } else { 0 };
            fetch.round += 1;
            match self.fetch_once(fetch).await {
                Ok(0) => {}
                Ok(events) => last = Some((events, Instant::now())),
                Err(error) if error.is_outage() => sleep(PAUSE).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Puts one batch into the buffer, and returns its size.
    async fn fetch_once(&self, fetch: &mut Fetch) -> LogsResult<usize> {
        let asked = Instant::now();
        let batch = self.log.ask_groups(&self.group, Action::Fetch(*fetch)).await?.batch;
        let (events, trimmed) = self.log.load(&batch).await?;
        // After a lease, other consumers may have these events. If not, the next request gives them back.
        if batch.events.is_empty() || asked.elapsed() > CONSUMER_LEASE {
            return Ok(0);
        }
        fetch.received = batch.number;
        let count = batch.events.len();
        let receipt = |seq| Receipt { seq, batch: batch.number };
        self.local.send_modify(|local| {
            local.buffer.extend(events.into_iter().map(|(event, attempt)| Message {
                receipt: receipt(event.seq),
                event,
                attempt,
                lost: 0,
            }));
            local
                .outbox
                .extend(trimmed.into_iter().map(|(seq, _)| (receipt(seq), Outcome::Trimmed)));
            local.lost += batch.lost;
            local.buffered_at = Some(Instant::now());
            local.is_wanted = false;
        });
        Ok(count)
    }

    async fn send_outcomes(&self) -> LogsResult<()> {
        loop {
            self.until(|local| !local.outbox.is_empty()).await;
            let mut outbox = BTreeMap::new();
            self.local.send_if_modified(|local| {
                outbox = std::mem::take(&mut local.outbox);
                local.sent += 1;
                false
            });
            let settle = Action::Settle(
                outbox.into_iter().map(|(it, outcome)| (it.seq, it.batch, outcome)).collect(),
            );
            while let Err(error) = self.log.ask_groups(&self.group, settle.clone()).await {
                if !error.is_outage() {
                    return Err(error);
                }
                sleep(PAUSE).await;
            }
            self.local.send_modify(|local| local.confirmed += 1);
        }
    }

    async fn watch_timeouts(&self) {
        let reason = format!("not acknowledged within {:?}", self.ack_timeout);
        loop {
            sleep(PAUSE).await;
            self.local.send_if_modified(|local| {
                local.release_buffer(Instant::now());
                local.fail_after(self.ack_timeout, &reason);
                !local.outbox.is_empty()
            });
        }
    }
}

//! A queue consumer: takes one message at a time, and extends its visibility timeout while the program works.
//!
//! Invariants: a worker has one message at a time; its visibility timeout is extended until the message is
//! acknowledged or given back, the worker asks for the next one, or it is dropped.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use aspen_client::Renewal;
use net_sdk::Error;
use net_types::lock;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::{Message, Queue};

/// Time after which others get a message if its worker dies, unless the program says otherwise.
const VISIBILITY: Duration = Duration::from_secs(30);

/// The messages that workers of a queue keep, by their receipts: one for each worker.
#[derive(Debug, Default)]
pub(crate) struct InFlight(Mutex<BTreeMap<String, AbortHandle>>);

impl InFlight {
    /// Keeps a message no longer.
    pub(crate) fn release(&self, receipt: &str) {
        if let Some(renewing) = lock(&self.0).remove(receipt) {
            renewing.abort();
        }
    }
}

/// A consumer that holds one message of a queue at a time.
#[derive(Debug)]
pub struct Worker {
    queue: Queue,
    visibility: Duration,
    /// The receipt of the last message.
    current: Option<String>,
    /// A message that came with an acknowledgement, and when the request left.
    ready: Option<(Message, Instant)>,
}

impl Queue {
    /// A worker. If this program dies, others get its message after `visibility`, or else 30 seconds.
    pub fn worker(&self, visibility: Option<Duration>) -> Worker {
        let visibility = visibility.unwrap_or(VISIBILITY);
        Worker { queue: self.clone(), visibility, current: None, ready: None }
    }
}

impl Worker {
    /// Waits for the next message. A message before it that was not acknowledged comes again in time.
    pub async fn next(&mut self) -> Result<Message, Error> {
        self.release();
        loop {
            let now = Instant::now();
            let (taken, asked) = match self.ready.take() {
                Some((message, asked)) => (vec![message], asked),
                None => (self.queue.dequeue(1, None, Some(self.visibility)).await?, now),
            };
            for message in taken {
                if self.keep(&message.receipt, asked).await? {
                    self.current = Some(message.receipt.clone());
                    return Ok(message);
                }
            }
        }
    }

    /// Acknowledges the last message, and waits for the next one. If a message is ready, both take one write.
    /// If the acknowledgement came too late, this fails, and [`Worker::next`] continues.
    pub async fn acknowledge_and_next(&mut self) -> Result<Message, Error> {
        if let Some(receipt) = &self.current {
            let asked = Instant::now();
            let (acknowledged, next) =
                self.queue.acknowledge_and_dequeue(receipt, self.visibility).await?;
            self.release();
            self.ready = next.map(|message| (message, asked));
            acknowledged?;
        }
        self.next().await
    }

    /// Extends the time of a message from now on. Returns whether this program still has it.
    async fn keep(&self, receipt: &str, asked: Instant) -> Result<bool, Error> {
        let request = self.queue.extension(receipt, self.visibility)?;
        let client = self.queue.cluster().client().clone();
        let extend = move |within| {
            let client = client.clone();
            let request = request.clone();
            async move { Ok(client.send_within(request, within).await?.is_success) }
        };
        let mut renewal = Renewal::new(self.visibility, asked);
        if asked.elapsed() >= self.visibility / 3 {
            // The answer may be as old as the request. Only an extension says how long the message stays.
            if renewal.renew(Instant::now() + self.visibility, &extend).await.is_err() {
                return Ok(false);
            }
        }
        let renewing = net_task::spawn(async move { renewal.keep(extend).await });
        lock(&self.queue.kept.0).insert(receipt.to_owned(), renewing.abort_handle());
        Ok(true)
    }

    fn release(&mut self) {
        if let Some(receipt) = self.current.take() {
            self.queue.kept.release(&receipt);
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.release();
    }
}

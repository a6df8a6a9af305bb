//! Workers share the jobs of a queue. Each job is done once, unless its worker dies before it has said so.
//!
//! ```text
//! cargo run --release --bin aspen -- dev            # in another terminal
//! cargo run -p work-queue -- add "one" "two words" ""    # three jobs
//! cargo run -p work-queue -- work                        # in as many terminals as you like
//! ```
//!
//! The third job fails: it is tried three times and then becomes a dead letter. List it with
//! `aspen queue dlq jobs`. Kill a worker while it has a job: another one gets the job after ten seconds.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::{Client, ClientOptions, Renewal, Target};
use aspen_coordination::queue::{
    Delivered, NewItem, QueueAckAndDequeue, QueueDequeue, QueueEnqueue, QueueExtend, QueueNack,
    Receipt, Verdict,
};
use tokio::time::{Instant, sleep};

const QUEUE: &str = "jobs";
/// A worker that is silent for so long loses its job to another one.
const VISIBILITY: Duration = Duration::from_secs(10);
/// Longest wait of one request.
const WAIT: Duration = Duration::from_secs(300);

/// The work itself: counts words, slowly.
async fn count_words(job: &[u8]) -> Result<usize, String> {
    let words = str::from_utf8(job).map_err(|error| error.to_string())?.split_whitespace().count();
    sleep(Duration::from_secs(words as u64)).await;
    if words == 0 { Err("there is nothing to count".to_owned()) } else { Ok(words) }
}

/// Keeps a job as long as that is possible, and returns why it is lost.
async fn keep(client: &Client, name: &Key, receipt: &Receipt) -> String {
    let extend = async |within| {
        let name = name.clone();
        let receipt = receipt.clone();
        let visibility_timeout_ms = VISIBILITY.as_millis() as u64;
        let extend = QueueExtend { name, receipt, visibility_timeout_ms };
        Ok(client.send_within(extend, within).await?.is_success)
    };
    Renewal::new(VISIBILITY, Instant::now()).keep(extend).await
}

/// Does a job, and tells the queue how it went. Returns the next job, if one came with the answer.
async fn work(
    client: &Client,
    name: &Key,
    taken: &Delivered,
) -> Result<Option<Delivered>, ApiError> {
    let id = taken.item.item_id;
    let receipt = &taken.receipt;
    let result = tokio::select! {
        result = count_words(&taken.item.payload) => result,
        why = keep(client, name, receipt) => {
            println!("job {id} is another worker's now: {why}");
            return Ok(None);
        }
    };
    let name = name.clone();
    let receipt = receipt.clone();
    match result {
        Ok(words) => {
            println!("job {id} has {words} words");
            let done = QueueAckAndDequeue {
                name,
                receipts: vec![receipt],
                consumer: consumer(),
                max_items: 1,
                visibility_timeout_ms: Some(VISIBILITY.as_millis() as u64),
            };
            Ok(client.send(done).await?.items.pop())
        }
        Err(error) => {
            println!("job {id} failed: {error}");
            let verdict = Verdict::Retry;
            let delay_ms = 1_000;
            let error = Some(error);
            client.send(QueueNack { name, receipt, verdict, delay_ms, error }).await?;
            Ok(None)
        }
    }
}

/// The name of this worker, for people who look at the queue.
fn consumer() -> String {
    format!("process {}", std::process::id())
}

/// Does one job after the other.
async fn work_forever(client: &Client, name: &Key) -> Result<(), ApiError> {
    loop {
        let dequeue = QueueDequeue {
            name: name.clone(),
            consumer: consumer(),
            max_items: 1,
            visibility_timeout_ms: Some(VISIBILITY.as_millis() as u64),
            wait_ms: WAIT.as_millis() as u64,
        };
        let mut next = client.send(dequeue).await?.items.pop();
        while let Some(taken) = next {
            next = work(client, name, &taken).await?;
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let ticket = Target::current()?.ticket;
    let client = Client::connect(&ticket, ClientOptions::default())?;
    let name: Key = QUEUE.parse()?;
    let mut arguments = std::env::args().skip(1);
    match arguments.next().as_deref() {
        Some("add") => {
            let items = arguments.map(NewItem::new).collect();
            for added in client.send(QueueEnqueue { name, items }).await?.items {
                println!("added job {}", added.item_id);
            }
            Ok(())
        }
        Some("work") => tokio::select! {
            result = work_forever(&client, &name) => Ok(result?),
            _ = tokio::signal::ctrl_c() => {
                // The queue learns at once that this worker does not wait any more.
                client.shutdown().await;
                Ok(())
            }
        },
        _ => Err("pass add JOB..., or work".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn jobs_without_words_fail() {
        assert_eq!(count_words(b"two words").await, Ok(2));
        assert!(count_words(b" ").await.is_err());
    }
}

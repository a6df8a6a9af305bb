//! Acknowledgements. Their subject names the delivery, so any server can pass them on to the consumer group:
//!
//! ```text
//! $JS.ACK.stream.consumer.attempt.stream_seq.consumer_seq.time.pending
//! ```

use futures_util::future::join_all;
use net_redex::consumers::{Loan, Verdict};
use serde_json::Value;
use tokio::sync::mpsc;

use super::error::{FORBIDDEN, JsResult};
use super::{Ticket, catalog, millis};
use crate::message::Message;
use crate::session::Session;

pub(super) struct Job {
    stream: String,
    consumer: String,
    loan: Loan,
    verdict: Verdict,
    ticket: Ticket,
}

impl Job {
    /// Reads what follows `$JS.ACK.`. `None` if it is no acknowledgement.
    pub(super) fn new(subject: &str, payload: &[u8], mut ticket: Ticket) -> Option<Self> {
        let [stream, consumer, attempt, seq, ..] = subject.splitn(5, '.').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let loan =
            Loan { seq: seq.parse::<u64>().ok()?.checked_sub(1)?, attempt: attempt.parse().ok()? };
        let text = str::from_utf8(payload).ok()?.trim();
        let (kind, options) = text.split_once(' ').unwrap_or((text, ""));
        let verdict = match kind {
            // A terminated message is finished. As a dead letter, it would hold up a work queue.
            "" | "+ACK" | "+OK" | "+TERM" => Verdict::Ack,
            "+WPI" => Verdict::Extend,
            "-NAK" => Verdict::Retry(delay_ms(options)),
            "+NXT" => {
                let reply = &*std::mem::take(&mut ticket.reply);
                let request = Message { reply, payload: options.as_bytes(), ..Message::default() };
                super::delivery::pull(&ticket.session, &format!("{stream}.{consumer}"), request);
                Verdict::Ack
            }
            _ => return None,
        };
        Some(Self {
            stream: stream.to_owned(),
            consumer: consumer.to_owned(),
            loan,
            verdict,
            ticket,
        })
    }
}

/// The delay of a `-NAK`: JSON with nanoseconds, or a time such as `5s`.
fn delay_ms(options: &str) -> u64 {
    let nanos = serde_json::from_str::<Value>(options).ok().and_then(|json| json["delay"].as_f64());
    let time = || Some(options.parse::<jiff::SignedDuration>().ok()?.as_nanos() as f64);
    millis(nanos.or_else(time).unwrap_or(0.0) as i64)
}

/// Starts the task for the acknowledgements of a connection. Those that wait together share a write.
pub(super) fn start() -> mpsc::UnboundedSender<Job> {
    let (sender, mut queue) = mpsc::unbounded_channel::<Job>();
    net_task::spawn(async move {
        loop {
            let mut jobs = Vec::new();
            if queue.recv_many(&mut jobs, usize::MAX).await == 0 {
                return;
            }
            jobs.sort_by(|a, b| (&a.stream, &a.consumer).cmp(&(&b.stream, &b.consumer)));
            let groups = jobs.chunk_by(|a, b| (&a.stream, &a.consumer) == (&b.stream, &b.consumer));
            join_all(groups.map(settle)).await;
        }
    });
    sender
}

async fn settle(jobs: &[Job]) {
    let Job { stream, consumer, ticket: Ticket { session, .. }, .. } = &jobs[0];
    match store(session, stream, consumer, jobs).await {
        Ok(()) => jobs.iter().for_each(|job| session.reply(&job.ticket.reply, b"")),
        Err(error) if error.code == FORBIDDEN => {
            session.deny(&format!("Publish to \"$JS.ACK.{stream}.{consumer}\""));
        }
        // Clients take any answer for a confirmation. The message comes again after its timeout.
        Err(error) => tracing::debug!(
            stream,
            consumer,
            error = error.description,
            "an acknowledgement has failed"
        ),
    }
}

async fn store(session: &Session, stream: &str, consumer: &str, jobs: &[Job]) -> JsResult<()> {
    let stream = catalog::find(&session.server, stream).await?;
    // Frameworks acknowledge all messages, also those of ordered consumers.
    if stream.bucket().is_some() || super::delivery::ordered(session, &stream, consumer).is_some() {
        return Ok(());
    }
    stream.check_consume(&session.access())?;
    let verdicts = jobs.iter().map(|job| (job.loan, job.verdict)).collect();
    Ok(stream.open(&session.server).await?.log.settle_loans(consumer, verdicts).await?)
}

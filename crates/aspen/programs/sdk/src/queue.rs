//! Queues of work, shared by programs.
//!
//! Invariant: a message is delivered until a consumer acknowledges it, so a consumer may see it twice.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::Key;
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_coordination::limits::MAX_COORDINATION_WAIT;
use aspen_coordination::queue::{
    Delivered, NewItem, QueueAck, QueueAckAndDequeue, QueueDequeue, QueueEnqueue, QueueExtend,
    QueueNack, QueueStatus, Verdict,
};
use bytes::Bytes;
use net_sdk::{Error, ErrorKind, Json, record};
use tokio::time::Instant;

use crate::Cluster;
use crate::cluster::key;
use crate::error::of_cluster;
use crate::lock::holder_name;
use crate::worker::InFlight;

/// A queue of a cluster. It exists as soon as it has a message.
#[derive(Clone, Debug)]
pub struct Queue {
    cluster: Cluster,
    name: Key,
    consumer: String,
    pub(crate) kept: Arc<InFlight>,
}

/// A message that this program works on, until it acknowledges it or its time is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Its number; later messages have larger ones.
    pub id: u64,
    /// The enqueued bytes.
    pub data: Bytes,
    /// Proves which delivery the program means.
    pub receipt: String,
    /// How often it was delivered, this time included.
    pub attempts: u64,
    /// Its group, if it has one: the messages of a group are delivered in order.
    pub group: Option<String>,
}

record! {
    Message { id, data, receipt, attempts, group }
}

fn message(taken: Delivered) -> Message {
    Message {
        id: taken.item.item_id,
        data: taken.item.payload,
        receipt: taken.receipt.to_string(),
        attempts: taken.item.info.attempts.into(),
        group: taken.item.info.group,
    }
}

/// How a message is enqueued.
#[derive(Clone, Debug, Default)]
pub struct EnqueueOptions {
    /// Time until consumers can have it.
    pub delay: Duration,
    /// Messages of a group are delivered in order, one at a time.
    pub group: Option<String>,
    /// A second message with this text is ignored for five minutes.
    pub deduplication_id: Option<String>,
}

pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Cluster {
    /// A queue by its name.
    pub fn queue(&self, name: &str) -> Result<Queue, Error> {
        let consumer = holder_name(self.client());
        Ok(Queue { cluster: self.clone(), name: key(name)?, consumer, kept: Arc::default() })
    }
}

impl Queue {
    /// Adds a message, and returns its number.
    #[net_task::boxed]
    pub async fn enqueue(&self, data: Bytes, options: EnqueueOptions) -> Result<u64, Error> {
        if data.len() > MAX_VALUE_BYTES {
            let message = format!(
                "a message has at most {MAX_VALUE_BYTES} bytes, and this has {}",
                data.len()
            );
            return Err(Error::new(ErrorKind::InvalidArgument, message)
                .with_hint("Set a key to the data, and enqueue the name of the key"));
        }
        let EnqueueOptions { delay, group, deduplication_id } = options;
        let item = NewItem { delay_ms: ms(delay), group, deduplication_id, ..NewItem::new(data) };
        let added = QueueEnqueue { name: self.name.clone(), items: vec![item] };
        let added = self.cluster.answer(self.cluster.client().send(added)).await?;
        let missing = || Error::new(ErrorKind::Internal, "the cluster did not name the message");
        added.items.first().map(|item| item.item_id).ok_or_else(missing)
    }

    /// Takes the next messages, at most `most`. Waits for the first one, without a limit if `timeout` names
    /// none; returns none if it did not come in time. Others get them after `visibility`, or else after the
    /// queue's time.
    #[net_task::boxed]
    pub async fn dequeue(
        &self,
        most: u32,
        timeout: Option<Duration>,
        visibility: Option<Duration>,
    ) -> Result<Vec<Message>, Error> {
        let end = timeout.map(|timeout| Instant::now() + timeout);
        loop {
            let left = end.map(|end| end.saturating_duration_since(Instant::now()));
            let request = QueueDequeue {
                name: self.name.clone(),
                consumer: self.consumer.clone(),
                max_items: most,
                visibility_timeout_ms: visibility.map(ms),
                wait_ms: ms(left.unwrap_or(MAX_COORDINATION_WAIT).min(MAX_COORDINATION_WAIT)),
            };
            let taken = self.cluster.answer(self.cluster.client().send(request)).await?.items;
            if !taken.is_empty() || end.is_some_and(|end| Instant::now() >= end) {
                return Ok(taken.into_iter().map(message).collect());
            }
        }
    }

    fn lost(&self) -> Error {
        let message = format!("a message of {} belongs to another consumer now", self.name);
        Error::new(ErrorKind::Conflict, message)
            .with_hint("Take it for a longer time, or extend that")
    }

    /// Removes a message that is done.
    #[net_task::boxed]
    pub async fn acknowledge(&self, receipt: &str) -> Result<(), Error> {
        let receipts = vec![receipt.parse().map_err(of_cluster)?];
        let done = QueueAck { name: self.name.clone(), receipts };
        let done = self.cluster.answer(self.cluster.client().send(done)).await?;
        self.kept.release(receipt);
        done.is_success().then_some(()).ok_or_else(|| self.lost())
    }

    /// Removes a message that is done, and takes the next message if one is ready, in one write. Also returns
    /// the error of an acknowledgement that came too late.
    pub(crate) async fn acknowledge_and_dequeue(
        &self,
        receipt: &str,
        visibility: Duration,
    ) -> Result<(Result<(), Error>, Option<Message>), Error> {
        let request = QueueAckAndDequeue {
            name: self.name.clone(),
            receipts: vec![receipt.parse().map_err(of_cluster)?],
            consumer: self.consumer.clone(),
            max_items: 1,
            visibility_timeout_ms: Some(ms(visibility)),
        };
        let mut done = self.cluster.answer(self.cluster.client().send(request)).await?;
        let acknowledged = done.acknowledged.is_success().then_some(()).ok_or_else(|| self.lost());
        Ok((acknowledged, done.items.pop().map(message)))
    }

    /// Gives a message back: to be delivered again after a delay, or to the dead letters if it `is_rejected`.
    #[net_task::boxed]
    pub async fn give_back(
        &self,
        receipt: &str,
        is_rejected: bool,
        delay: Duration,
        reason: Option<String>,
    ) -> Result<(), Error> {
        let request = QueueNack {
            name: self.name.clone(),
            receipt: receipt.parse().map_err(of_cluster)?,
            verdict: if is_rejected { Verdict::Reject } else { Verdict::Retry },
            delay_ms: ms(delay),
            error: reason,
        };
        let done = self.cluster.answer(self.cluster.client().send(request)).await?;
        self.kept.release(receipt);
        done.is_success.then_some(()).ok_or_else(|| self.lost())
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn extension(&self, receipt: &str, time: Duration) -> Result<QueueExtend, Error> {
        let name = self.name.clone();
        let receipt = receipt.parse().map_err(of_cluster)?;
        Ok(QueueExtend { name, receipt, visibility_timeout_ms: ms(time) })
    }

    /// Keeps a message for so long from now on.
    #[net_task::boxed]
    pub async fn extend(&self, receipt: &str, time: Duration) -> Result<(), Error> {
        let request = self.extension(receipt, time)?;
        let done = self.cluster.answer(self.cluster.client().send(request)).await?;
        done.is_success.then_some(()).ok_or_else(|| self.lost())
    }

    /// How many messages are `ready`, `delayed`, `in_flight` and `dead`.
    #[net_task::boxed]
    pub async fn status(&self) -> Result<Json, Error> {
        let request = self.cluster.client().send(QueueStatus { name: self.name.clone() });
        let found = self.cluster.answer(request).await?;
        let text = format!(
            r#"{{"ready":{},"delayed":{},"in_flight":{},"dead":{}}}"#,
            found.ready, found.delayed, found.in_flight, found.dead
        );
        Ok(Json(text.into()))
    }
}

//! Where the messages of a consumer come from: a consumer group, a log, or the keys of a bucket.

mod group;
mod keys;
mod log;

use std::time::Duration;

pub(super) use group::GroupReader;
pub(super) use keys::KeyReader;
pub(super) use log::LogReader;

use super::error::JsResult;
use super::reads::Stored;

/// Bytes after which a source gives no further message in one batch.
const BATCH_BYTES: usize = 1 << 20;

/// The position of a consumer after a delivery.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub(super) stream_seq: u64,
    /// The number of the delivery, from 1.
    pub(super) consumer_seq: u64,
    /// Messages that have not been delivered yet.
    pub(super) pending: u64,
}

/// A message on its way to a client.
pub(super) struct Delivery {
    pub(super) message: Stored,
    pub(super) attempt: u32,
    pub(super) progress: Progress,
}

/// What a consumer asks of its source.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    pub(super) count: usize,
    /// The longest wait for the first message.
    pub(super) wait: Duration,
    /// Whether it wants only the messages that are there already.
    pub(super) is_immediate: bool,
}

/// The answer to a [`Demand`].
pub(super) struct Batch {
    pub(super) deliveries: Vec<Delivery>,
    /// Whether the source has nothing more at the moment.
    pub(super) is_drained: bool,
    /// The notes of a group, if they are new to its reader.
    pub(super) notes: Option<String>,
}

impl Batch {
    fn empty(is_drained: bool) -> Self {
        Self { deliveries: Vec::new(), is_drained, notes: None }
    }
}

pub(super) enum Source {
    Group(GroupReader),
    Log(LogReader),
    Keys(KeyReader),
}

impl Source {
    /// Takes the next messages. Cancelling it may lose them.
    pub(super) async fn take(&mut self, demand: Demand) -> JsResult<Batch> {
        match self {
            Self::Group(reader) => reader.take(demand).await,
            Self::Log(reader) => reader.take(demand).await,
            Self::Keys(reader) => reader.take(demand).await,
        }
    }
}

/// Numbers the messages of an ordered consumer, which has made `deliveries` so far. `pending` follow them.
fn first_deliveries(messages: Vec<Stored>, deliveries: &mut u64, pending: u64) -> Batch {
    let last = *deliveries + messages.len() as u64;
    let deliver = |message: Stored| {
        *deliveries += 1;
        let progress = Progress {
            stream_seq: message.seq,
            consumer_seq: *deliveries,
            pending: pending + last - *deliveries,
        };
        Delivery { message, attempt: 1, progress }
    };
    Batch {
        deliveries: messages.into_iter().map(deliver).collect(),
        is_drained: pending == 0,
        notes: None,
    }
}

//! The SDK's operations for a member of a consumer group.
//!
//! Invariant: a node that closes first sends the acknowledgements of its consumers.

use std::sync::Arc;
use std::time::Duration;

use net_redex::consumers::{Consumer, Message, Outcome, Receipt};

use crate::logs::{LogEvent, millis};
use crate::{Error, Node, Value, operations};

/// A consumer, as languages hold it. It reads like a stream of `[event, attempt, batch]`.
pub(crate) struct OpenConsumer(Consumer);

impl OpenConsumer {
    pub(crate) fn new(node: &Node, consumer: Consumer) -> Arc<Self> {
        let closed = consumer.closed();
        let closer = consumer.closer();
        let kept = node.clone();
        node.before_close(|node_closes| async move {
            let _kept = kept;
            tokio::select! {
                () = closed => {}
                () = node_closes => closer.await,
            }
        });
        Arc::new(Self(consumer))
    }

    async fn settle(
        &self,
        seq: u64,
        batch: u64,
        outcome: Outcome,
        should_wait: bool,
    ) -> Result<(), Error> {
        self.0.settle(Receipt { seq, batch }, outcome);
        if should_wait { Ok(self.0.flush().await?) } else { Ok(()) }
    }
}

fn item(Message { event, attempt, lost, receipt }: Message) -> Vec<Value> {
    vec![LogEvent(event, lost).into(), u64::from(attempt).into(), receipt.batch.into()]
}

operations! {
    "Consumer": OpenConsumer as own {
        // One at a time, since a message's timeout begins here.
        next(_most: Option<usize>) => Ok(own.0.next().await?.into_iter().map(item).collect::<Vec<_>>());
        ack(sequence: u64, batch: u64, wait: Option<bool>) => {
            own.settle(sequence, batch, Outcome::Ack, wait != Some(false)).await
        };
        retry(sequence: u64, batch: u64, delay: Option<Duration>, reason: Option<String>) => {
            let outcome = Outcome::Retry { delay_ms: delay.map(millis), reason: reason.unwrap_or_default() };
            own.settle(sequence, batch, outcome, true).await
        };
        reject(sequence: u64, batch: u64, reason: Option<String>) => {
            own.settle(sequence, batch, Outcome::Reject(reason.unwrap_or_default()), true).await
        };
        extend(sequence: u64, batch: u64) => Ok(own.0.extend(Receipt { seq: sequence, batch }));
        close() => {
            own.0.stop();
            Ok(())
        };
    }
}

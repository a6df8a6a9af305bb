//! Lets an ordered push consumer, such as the watch of a bucket, continue when its client connects again.
//!
//! Such a consumer ends with its connection, and clients notice that only after up to a minute. So its
//! subscription carries the request that creates it, and all servers keep that request for a while after the
//! subscription has ended. The server at which the client subscribes again repeats the request.
//!
//! The new consumer begins at the original start, and counts its deliveries from 1. That is right for a client
//! that has had no message. Any other client sees a wrong count, drops the message, and creates a consumer
//! at its own position. So no server needs to know that position.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;

use crate::limits::{MAX_RESUMPTIONS, RESUMPTION_TIME};

/// The name of a stream, a space, and the JSON that creates the consumer.
pub(crate) type Resumption = Arc<str>;

/// The resumptions of subscriptions that have ended.
#[derive(Default)]
pub(crate) struct Resumptions {
    by_subject: HashMap<Arc<str>, (Instant, Resumption)>,
    /// The oldest first. A subject may come several times.
    order: VecDeque<(Instant, Arc<str>)>,
}

impl Resumptions {
    pub(crate) fn insert(&mut self, subject: &str, resumption: Resumption, now: Instant) {
        let subject: Arc<str> = subject.into();
        self.by_subject.insert(subject.clone(), (now, resumption));
        self.order.push_back((now, subject));
        while let Some((ended, oldest)) = self.order.front()
            && (self.order.len() > MAX_RESUMPTIONS || *ended + RESUMPTION_TIME < now)
        {
            if self.by_subject.get(oldest).is_some_and(|(last, _)| last == ended) {
                self.by_subject.remove(oldest);
            }
            self.order.pop_front();
        }
    }

    pub(crate) fn get(&self, subject: &str) -> Option<Resumption> {
        self.by_subject.get(subject).map(|(_, resumption)| resumption.clone())
    }
}

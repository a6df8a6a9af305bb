//! Latency histograms of requests, by kind of request.

use core::time::Duration;
use std::sync::Mutex;

use net_types::{Histogram, lock};

use crate::Kind;

/// Requests whose times can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Reads of replicated state.
    Read,
    /// Changes of replicated state.
    Write,
    /// Requests that wait for something, such as a change of a key or a lock.
    Wait,
    /// What a node tells of itself, and everything else.
    Other,
}

impl Work {
    /// Each with its name in metrics.
    pub const ALL: [(Self, &str); 4] = [
        (Self::Read, "read"),
        (Self::Write, "write"),
        (Self::Wait, "wait"),
        (Self::Other, "other"),
    ];

    /// The class of a request.
    pub(super) fn of(kind: Kind, waits_ms: u64) -> Self {
        match kind {
            _ if waits_ms > 0 => Self::Wait,
            Kind::Read(_) => Self::Read,
            Kind::Write => Self::Write,
            Kind::Local | Kind::Node | Kind::Once | Kind::Membership => Self::Other,
        }
    }
}

/// The times of all requests that a node has answered.
#[derive(Debug, Default)]
pub struct RequestTimes([Mutex<Histogram>; Work::ALL.len()]);

impl RequestTimes {
    pub(super) fn add(&self, work: Work, time: Duration) {
        lock(&self.0[work as usize]).add(time);
    }

    /// The times by their names in metrics.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, Histogram)> {
        Work::ALL.into_iter().map(|(work, name)| (name, *lock(&self.0[work as usize])))
    }
}

//! Forwards termination signals from the CLI to its child process.

use std::future::poll_fn;
use std::task::Poll;

use net_node::is_signal_ignored;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Failure;

const KINDS: [fn() -> SignalKind; 4] =
    [SignalKind::interrupt, SignalKind::terminate, SignalKind::hangup, SignalKind::quit];

/// Signals that end a process, unless it ignored them when it started, as under `nohup`.
pub struct Signals(Vec<(SignalKind, Signal)>);

impl Signals {
    /// Listens from now on.
    pub fn listen() -> Result<Self, Failure> {
        let kinds = KINDS.map(|kind| kind()).into_iter().filter(|kind| !is_signal_ignored(*kind));
        let signals = kinds.map(|kind| Ok((kind, signal(kind)?)));
        let signals = signals.collect::<std::io::Result<Vec<_>>>();
        signals
            .map(Self)
            .map_err(|error| Failure::not_connected(format!("cannot catch signals: {error}")))
    }

    /// The next signal.
    pub async fn next(&mut self) -> SignalKind {
        poll_fn(|cx| {
            let has_come = |(kind, signal): &mut (SignalKind, Signal)| {
                signal.poll_recv(cx).is_ready().then_some(*kind)
            };
            self.0.iter_mut().find_map(has_come).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The exit code of a process that the next signal ends, as shells tell it.
    #[net_task::boxed(?Send)]
    pub async fn next_code(&mut self) -> u8 {
        128 + self.next().await.as_raw_value() as u8
    }
}

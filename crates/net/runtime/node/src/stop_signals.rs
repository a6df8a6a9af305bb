//! The signals that ask a process to end: Ctrl-C (SIGINT), SIGTERM, and SIGHUP when its terminal closes.
//!
//! Invariants: the first signal starts a clean end, and the second ends the process at once, whatever its other
//! threads do. A signal that was ignored when the process started stays ignored: that is how `nohup` and shells
//! keep background processes alive.

use std::task::Poll;
use std::time::{Duration, Instant};
use std::{io, process, thread};

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// Time in which further signals belong to the first: `timeout` and closing terminals send two.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(100);

/// Says when the process is asked to end. Once this is dropped, the next signal ends the process at once.
#[derive(Debug)]
pub struct StopSignals(watch::Receiver<bool>);

impl StopSignals {
    /// Listens from now on. Call this once in a process.
    pub fn listen() -> io::Result<Self> {
        Self::listen_to(&[SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()])
    }

    /// The same for a server, to which SIGHUP means that it should read its files again.
    pub fn listen_without_hangup() -> io::Result<Self> {
        Self::listen_to(&[SignalKind::interrupt(), SignalKind::terminate()])
    }

    fn listen_to(kinds: &[SignalKind]) -> io::Result<Self> {
        let kinds = kinds.iter().copied().filter(|kind| !is_signal_ignored(*kind));
        // A thread of its own hears signals also while the others are busy or blocked.
        let runtime = Builder::new_current_thread().enable_io().build()?;
        let guard = runtime.enter();
        let listen = |kind| signal(kind).map(|signal| (kind, signal));
        let signals = kinds.map(listen).collect::<io::Result<Vec<_>>>()?;
        drop(guard);
        let (tell, first) = watch::channel(false);
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || follow(&runtime, signals, &tell))?;
        Ok(Self(first))
    }

    /// Waits for the first signal.
    pub async fn recv(&mut self) {
        // The sender lives as long as the process.
        let _ = self.0.wait_for(|has_come| *has_come).await;
    }
}

fn follow(runtime: &Runtime, mut signals: Vec<(SignalKind, Signal)>, tell: &watch::Sender<bool>) {
    let mut next = || {
        runtime.block_on(std::future::poll_fn(|cx| {
            let has_come = |(kind, signal): &mut (SignalKind, Signal)| {
                signal.poll_recv(cx).is_ready().then_some(*kind)
            };
            signals.iter_mut().find_map(has_come).map_or(Poll::Pending, Poll::Ready)
        }))
    };
    let mut begun: Option<Instant> = None;
    loop {
        let kind = next();
        match begun {
            Some(begun) if begun.elapsed() < SIGNAL_DEBOUNCE => {}
            None if tell.send(true).is_ok() => begun = Some(Instant::now()),
            // Without a receiver, the process is ending already. Shells report the end by a signal with this
            // exit code.
            Some(_) | None => process::exit(128 + kind.as_raw_value()),
        }
    }
}

/// Whether the process ignores a signal. Ask before you listen for it.
pub fn is_signal_ignored(kind: SignalKind) -> bool {
    // Without /proc, no signal is known to be ignored.
    is_ignored(&std::fs::read_to_string("/proc/self/status").unwrap_or_default(), kind)
}

/// Whether a signal is ignored. `status` describes the process as in proc(5): bit `n - 1` of `SigIgn` stands
/// for signal `n`.
fn is_ignored(status: &str, kind: SignalKind) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok()).unwrap_or(0);
    mask >> (kind.as_raw_value() - 1) & 1 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mask_of_ignored_signals_is_read_by_number() {
        let status = "SigBlk:\t0000000000000003\nSigIgn:\t0000000000004001\n";
        assert!(is_ignored(status, SignalKind::hangup()), "signal 1");
        assert!(is_ignored(status, SignalKind::terminate()), "signal 15");
        assert!(!is_ignored(status, SignalKind::interrupt()), "signal 2");
        assert!(!is_ignored("", SignalKind::hangup()));
    }
}

//! Lets Ctrl-C end a call that waits for the cluster.
//!
//! The kernel reports each signal alike, but programs do not expect `EINTR` from a disk: git's progress timer
//! would end a clone during an election. So the caller's pending signals decide (proc_pid_status(5)).

use std::future::pending;
use std::time::Duration;

use fuser::Errno;
use fuser::asynchronous::RequestContext;
use tokio::time::sleep;

/// Shorter calls are never interrupted.
const MIN_INTERRUPT_DELAY: Duration = Duration::from_secs(1);
/// Time between two looks at the caller.
const INTERVAL: Duration = Duration::from_millis(250);
/// The kernel marks each fatal signal as `SIGKILL`. Programs handle the others in order to end.
const FATAL_SIGNALS: [i32; 4] = [libc::SIGKILL, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM];
/// The flag of a process that a signal has killed, and that now closes its files.
const PF_SIGNALED: u64 = 0x400;

fn has_ending_signal(status: &str) -> Option<bool> {
    let mask = |name| {
        u64::from_str_radix(status.lines().find_map(|line| line.strip_prefix(name))?.trim(), 16)
            .ok()
    };
    let pending = (mask("SigPnd:")? | mask("ShdPnd:")?) & !mask("SigBlk:")?;
    Some(FATAL_SIGNALS.iter().any(|signal| pending & (1 << (signal - 1)) != 0))
}

/// `None` if this process cannot see the caller.
async fn should_end(pid: u32) -> Option<bool> {
    let read = |file| tokio::fs::read(format!("/proc/{pid}/{file}"));
    if has_ending_signal(&String::from_utf8_lossy(&read("status").await.ok()?))? {
        return Some(true);
    }
    let stat = read("stat").await.ok()?;
    let flags: u64 =
        String::from_utf8_lossy(&stat).rsplit_once(") ")?.1.split(' ').nth(6)?.parse().ok()?;
    Some(flags & PF_SIGNALED != 0)
}

async fn ended(context: &RequestContext) {
    sleep(MIN_INTERRUPT_DELAY).await;
    loop {
        match should_end(context.pid()).await {
            Some(true) => return,
            Some(false) => sleep(INTERVAL).await,
            None => return context.interruptible(pending()).await.unwrap_or(()),
        }
    }
}

/// Drops the work with `EINTR` if it has lasted a second, and a signal tells its caller to end. This also works
/// in `flush`, which the kernel does not interrupt.
pub async fn interruptible<T>(
    context: &RequestContext,
    work: impl Future<Output = Result<T, Errno>>,
) -> Result<T, Errno> {
    tokio::select! {
        biased;
        result = work => result,
        () = ended(context) => Err(Errno::EINTR),
    }
}

/// The same with `EIO`, for work that may have had its effect. Programs repeat a call after `EINTR`.
pub async fn abandonable<T>(
    context: &RequestContext,
    work: impl Future<Output = Result<T, Errno>>,
) -> Result<T, Errno> {
    interruptible(context, work)
        .await
        .map_err(|errno| if errno == Errno::EINTR { Errno::EIO } else { errno })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unblocked_signals_that_end_a_program_count() {
        let ends = |signal: i32, blocked: u64| {
            has_ending_signal(&format!(
                "SigPnd:\t0\nShdPnd:\t{:016x}\nSigBlk:\t{blocked:x}\n",
                1 << (signal - 1)
            ))
        };
        assert_eq!(
            [ends(libc::SIGINT, 0), ends(libc::SIGINT, 2), ends(libc::SIGALRM, 0)],
            [true, false, false].map(Some)
        );
    }
}

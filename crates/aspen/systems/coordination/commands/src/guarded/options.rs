//! The options of CLI commands that hold or wait for a lock or a similar object.

use std::ffi::OsString;
use std::time::Duration;

use aspen_api::ApiError;
use aspen_command::Failure;
use aspen_coordination::limits::{MAX_COORDINATION_WAIT, MAX_HOLD};
use clap::Args;
use net_commands::input::parse_duration;
use rand_core::{OsRng, RngCore};
use tokio::time::Instant;

/// Who holds something, for how long, and what runs meanwhile.
#[derive(Debug, Args)]
pub(crate) struct LeaseOptions {
    /// Unique name of the holder [default: the host, the process and a random number]
    #[arg(long, value_name = "NAME")]
    pub(crate) holder: Option<String>,
    /// Time to live, such as 2m. It ends after this time without a renewal.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_ttl)]
    pub(crate) ttl: Duration,
    #[command(flatten)]
    pub(crate) wait: WaitOptions,
    /// Do not wait.
    #[arg(long, conflicts_with = "wait")]
    pub(crate) r#try: bool,
    /// Command to run. Its exit code is passed on. It gets SIGTERM if the hold is lost.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    #[arg(from_global)]
    pub(crate) json: bool,
}

/// How long to wait.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WaitOptions {
    /// Longest time to wait, such as 2m [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) wait: Option<Duration>,
}

impl LeaseOptions {
    /// The holder's name: the given name, or a unique name.
    pub(crate) fn holder(&self) -> Result<String, Failure> {
        self.holder.clone().map_or_else(own_name, Ok)
    }

    /// The same for something that only its holder's name releases.
    pub(crate) fn holder_for_later(&self) -> Result<String, Failure> {
        if self.holder.is_none() && self.command.is_empty() {
            Err(Failure::usage("pass --holder to release it later, or a command after --"))
        } else {
            self.holder()
        }
    }

    pub(crate) fn ttl_ms(&self) -> u64 {
        self.ttl.as_millis() as u64
    }

    /// How long to wait for it.
    pub(crate) fn wait(&self) -> WaitOptions {
        if self.r#try { WaitOptions { wait: Some(Duration::ZERO) } } else { self.wait }
    }
}

impl WaitOptions {
    /// Repeats a request, whose waits are limited, until it succeeds or the time is over. `ask` gets the time
    /// to wait in milliseconds.
    pub(crate) async fn repeat<T>(
        self,
        is_success: impl Fn(&T) -> bool,
        mut ask: impl AsyncFnMut(u64) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let begun = Instant::now();
        // The first request does not wait, so that a cluster that does not answer is reported soon.
        let mut timeout_ms = 0;
        loop {
            let answer = ask(timeout_ms).await?;
            let left = self.wait.map_or(Duration::MAX, |wait| wait.saturating_sub(begun.elapsed()));
            timeout_ms = left.min(MAX_COORDINATION_WAIT).as_millis() as u64;
            if is_success(&answer) || timeout_ms == 0 {
                return Ok(answer);
            }
        }
    }
}

/// A name that no other process has: the host, the process and a random number.
pub(crate) fn own_name() -> Result<String, Failure> {
    let mut random = [0; 8];
    let failed = |error| Failure::not_connected(format!("the system's random source: {error}"));
    OsRng.try_fill_bytes(&mut random).map_err(failed)?;
    Ok(format!(
        "{}.{}.{:016x}",
        net_node::host_name(),
        std::process::id(),
        u64::from_be_bytes(random)
    ))
}

/// Reads a time to live.
pub(crate) fn parse_ttl(text: &str) -> Result<Duration, String> {
    let ttl = parse_duration(text)?;
    if (Duration::from_millis(1)..=MAX_HOLD).contains(&ttl) {
        Ok(ttl)
    } else {
        Err(format!("expected 1ms to {}s", MAX_HOLD.as_secs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_to_live_is_bounded() {
        assert_eq!(parse_ttl("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_ttl("2m"), Ok(Duration::from_secs(120)));
        assert!(parse_ttl("15").unwrap_err().contains("such as 30s"));
        assert!(parse_ttl("0s").is_err() && parse_ttl("2h").is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn long_waits_are_several_requests() {
        let waits = async |wait: Option<u64>| {
            let mut asked = Vec::new();
            let wait = WaitOptions { wait: wait.map(Duration::from_secs) };
            let answer = wait.repeat(
                |is_success| *is_success,
                async |timeout_ms| {
                    tokio::time::sleep(Duration::from_millis(timeout_ms)).await;
                    asked.push(timeout_ms / 1_000);
                    Ok(asked.len() == 4)
                },
            );
            (answer.await.unwrap(), asked)
        };
        assert_eq!(waits(Some(0)).await, (false, vec![0]));
        assert_eq!(waits(Some(310)).await, (false, vec![0, 300, 10]));
        assert_eq!(waits(None).await, (true, vec![0, 300, 300, 300]));
    }
}

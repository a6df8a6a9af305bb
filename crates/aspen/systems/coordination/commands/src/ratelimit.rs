//! `ratelimit`: rate limiters. What can be typed, and the request that each verb sends.

use std::time::Duration;

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::values::{json_value, parse_rate};
use aspen_command::{Failure, Outcome, Text};
use aspen_coordination::limiter::{Rate, RateAcquire, RateAvailable, RateReset, RateResult};
use clap::{Args, Subcommand};
use serde_json::json;

use super::guarded::WaitOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum RateLimitCommand {
    /// Take tokens if there are enough. Exit code 1 if not.
    #[command(after_help = "\
Example:
  aspen coord ratelimit try-acquire mails --rate 100/min && ./send.sh")]
    TryAcquire {
        #[command(flatten)]
        limiter: Limiter,
        /// How many tokens.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        tokens: u64,
    },
    /// Take tokens, and wait until there are enough.
    #[command(after_help = "\
Examples:
  aspen coord ratelimit acquire mails --rate 100/min
  aspen coord ratelimit acquire api --rate 10/s --capacity 50 --tokens 5 --wait 30s")]
    Acquire {
        #[command(flatten)]
        limiter: Limiter,
        /// How many tokens.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        tokens: u64,
        #[command(flatten)]
        wait: WaitOptions,
    },
    /// Print how many tokens there are.
    #[command(after_help = "Example:\n  aspen coord ratelimit available mails --rate 100/min")]
    Available {
        #[command(flatten)]
        limiter: Limiter,
    },
    /// Fill the rate limiter up.
    #[command(after_help = "Example:\n  aspen coord ratelimit reset mails --rate 100/min")]
    Reset {
        #[command(flatten)]
        limiter: Limiter,
    },
}

/// A rate limiter. All its users give the same rate.
#[derive(Debug, Args)]
pub(crate) struct Limiter {
    /// The rate limiter's name.
    name: Key,
    /// New tokens per time, such as 10/s, 100/min or 1/500ms.
    #[arg(long, value_name = "NUMBER/TIME", value_parser = parse_rate)]
    rate: (u64, Duration),
    /// Tokens of a full rate limiter [default: the number in the rate]
    #[arg(long, value_name = "NUMBER")]
    capacity: Option<u64>,
}

impl Limiter {
    fn rate(&self) -> Rate {
        let (refill, interval) = self.rate;
        let capacity = self.capacity.unwrap_or(refill);
        Rate { capacity, refill, interval_ms: interval.as_millis() as u64 }
    }
}

pub(super) async fn run(client: &Client, command: RateLimitCommand) -> Result<Outcome, Failure> {
    match command {
        RateLimitCommand::TryAcquire { limiter, tokens } => {
            acquire(client, &limiter, tokens, WaitOptions { wait: Some(Duration::ZERO) }).await
        }
        RateLimitCommand::Acquire { limiter, tokens, wait } => {
            acquire(client, &limiter, tokens, wait).await
        }
        RateLimitCommand::Available { limiter } => {
            let available = RateAvailable { name: limiter.name.clone(), rate: limiter.rate() };
            Ok(shown(&limiter.name, &client.send(available).await?))
        }
        RateLimitCommand::Reset { limiter } => {
            let reset = RateReset { name: limiter.name.clone(), rate: limiter.rate() };
            Ok(shown(&limiter.name, &client.send(reset).await?))
        }
    }
}

async fn acquire(
    client: &Client,
    limiter: &Limiter,
    tokens: u64,
    wait: WaitOptions,
) -> Result<Outcome, Failure> {
    let ask = async |timeout_ms| {
        let name = limiter.name.clone();
        let rate = limiter.rate();
        client.send(RateAcquire { name, tokens, timeout_ms, rate }).await
    };
    let result = wait.repeat(|result: &RateResult| result.is_success, ask).await?;
    let outcome = shown(&limiter.name, &result);
    if result.is_success {
        return Ok(outcome);
    }
    let wait = Duration::from_millis(result.retry_after_ms);
    let note = format!("too few tokens; try again in {}", humantime::format_duration(wait));
    Ok(Outcome { text: Text::Nothing, ..outcome }.negative().with_note(note))
}

/// Prints the tokens that are left.
fn shown(name: &Key, result: &RateResult) -> Outcome {
    let json = json!({
        "status": if result.is_success { "success" } else { "conflict" },
        "name": json_value(name.as_bytes()),
        "available": result.available,
        "retry_after_ms": result.retry_after_ms,
    });
    Outcome::new(json, result.available.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_number_per_time() {
        assert_eq!(parse_rate("10/s"), Ok((10, Duration::from_secs(1))));
        assert_eq!(parse_rate("100/min"), Ok((100, Duration::from_secs(60))));
        assert_eq!(parse_rate("1/500ms"), Ok((1, Duration::from_millis(500))));
        for bad in ["10", "x/s", "10/", "-1/s", "1/soon"] {
            assert!(parse_rate(bad).is_err(), "{bad}");
        }
    }
}

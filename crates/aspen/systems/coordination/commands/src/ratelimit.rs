//! The `aspen coord ratelimit` command: rate limiters. Defines the arguments, and the request that each
//! subcommand sends.

use std::time::Duration;

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::show::duration;
use aspen_command::values::parse_rate;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_coordination::limiter::{Rate, RateAcquire, RateAvailable, RateReset, RateResult};
use aspen_coordination::objects::ObjectKind;
use clap::{Args, Subcommand};
use serde_json::json;

use super::guarded::WaitOptions;
use super::objects::{ListOptions, json_name, judged};

/// A rate limiter stores no rate, so a list cannot show its tokens.
const LIMITER: Columns<(Key, ())> = columns!(|(name, ())| { name: json_name(name) });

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
    /// List the rate limiters in use.
    #[command(after_help = "Example:\n  aspen coord ratelimit ls")]
    Ls(ListOptions),
    /// Print how many tokens there are.
    #[command(
        alias = "show",
        after_help = "Example:\n  aspen coord ratelimit available mails --rate 100/min"
    )]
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
        RateLimitCommand::Ls(options) => {
            options.list(client, ObjectKind::RateLimiter, &LIMITER, async |_| Ok(Some(()))).await
        }
        RateLimitCommand::Available { limiter } => {
            let available = RateAvailable { name: limiter.name.clone(), rate: limiter.rate() };
            let result = RateResult { is_success: true, ..client.send(available).await? };
            Ok(shown(&limiter.name, &result))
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
    Ok(shown(&limiter.name, &result))
}

/// Prints the tokens that are left.
fn shown(name: &Key, result: &RateResult) -> Outcome {
    let &RateResult { is_success, available, retry_after_ms } = result;
    let json = json!({ "name": json_name(name), "available": available, "retry_after_ms": retry_after_ms });
    let why = format!("too few tokens; try again in {}", duration(retry_after_ms));
    judged(Outcome::new(json, available.to_string()), is_success, &why)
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

//! `counter`: counters. What can be typed, and the request that each verb sends.

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::values::json_value;
use aspen_command::{Failure, Outcome};
use aspen_coordination::counter::{
    CounterAdd, CounterCompareAndSet, CounterDelete, CounterGet, CounterSet, CounterSubtract,
    SignedCounterAdd, SignedCounterGet,
};
use clap::Subcommand;
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub(crate) enum CounterCommand {
    /// Print a counter. A new counter is 0.
    #[command(after_help = "\
Examples:
  aspen coord counter get visits
  aspen coord counter get balance --signed")]
    Get {
        /// The counter's name.
        name: Key,
        /// Use the signed counter of this name.
        #[arg(long)]
        signed: bool,
    },
    /// Add 1.
    #[command(after_help = "Example:\n  aspen coord counter incr visits")]
    Incr {
        /// The counter's name.
        name: Key,
    },
    /// Subtract 1. A counter at 0 stays 0.
    #[command(after_help = "Example:\n  aspen coord counter decr visits")]
    Decr {
        /// The counter's name.
        name: Key,
    },
    /// Add a number. The maximum is 2^64 - 1, or 2^63 - 1 for a signed counter.
    #[command(after_help = "\
Examples:
  aspen coord counter add visits 10
  aspen coord counter add balance 250 --signed")]
    Add {
        /// The counter's name.
        name: Key,
        /// The number.
        amount: u64,
        /// Use the signed counter of this name.
        #[arg(long)]
        signed: bool,
    },
    /// Subtract a number. The minimum is 0, or -2^63 for a signed counter.
    #[command(after_help = "\
Examples:
  aspen coord counter sub visits 10
  aspen coord counter sub balance 250 --signed")]
    Sub {
        /// The counter's name.
        name: Key,
        /// The number.
        amount: u64,
        /// Use the signed counter of this name.
        #[arg(long)]
        signed: bool,
    },
    /// Set a counter.
    #[command(after_help = "Example:\n  aspen coord counter set visits 0")]
    Set {
        /// The counter's name.
        name: Key,
        /// The value.
        value: u64,
    },
    /// Set a counter if it has the expected value. Exit code 1 if it has not.
    #[command(after_help = "\
Example:
  aspen coord counter cas visits --expected 10 --new-value 0")]
    Cas {
        /// The counter's name.
        name: Key,
        /// The value that it must have.
        #[arg(long, value_name = "NUMBER")]
        expected: u64,
        /// The value to set.
        #[arg(long, value_name = "NUMBER")]
        new_value: u64,
    },
    /// Delete a counter, which is 0 again.
    #[command(after_help = "Example:\n  aspen coord counter rm visits")]
    Rm {
        /// The counter's name.
        name: Key,
        /// Use the signed counter of this name.
        #[arg(long)]
        signed: bool,
    },
}

pub(super) async fn run(client: &Client, command: CounterCommand) -> Result<Outcome, Failure> {
    match command {
        CounterCommand::Get { name, signed } => {
            let value = if signed {
                client.send(SignedCounterGet { name: name.clone() }).await?.value().into()
            } else {
                client.send(CounterGet { name: name.clone() }).await?.value.into()
            };
            Ok(counted(&name, value))
        }
        CounterCommand::Incr { name } => add(client, name, 1, false).await,
        CounterCommand::Decr { name } => subtract(client, name, 1, false).await,
        CounterCommand::Add { name, amount, signed } => add(client, name, amount, signed).await,
        CounterCommand::Sub { name, amount, signed } => {
            subtract(client, name, amount, signed).await
        }
        CounterCommand::Set { name, value } => {
            client.send(CounterSet { name: name.clone(), value }).await?;
            Ok(counted(&name, value.into()))
        }
        CounterCommand::Cas { name, expected, new_value } => {
            let request = CounterCompareAndSet { name: name.clone(), expected, new_value };
            let result = client.send(request).await?;
            let mut outcome = counted(&name, result.value.into());
            outcome.json["is_success"] = result.is_success.into();
            if result.is_success {
                Ok(outcome)
            } else {
                outcome.json["status"] = "conflict".into();
                Ok(outcome.negative().with_note(format!("the value is not {expected}")))
            }
        }
        CounterCommand::Rm { name, signed } => {
            let request = CounterDelete { name: name.clone(), is_signed: signed };
            let was_deleted = client.send(request).await?.was_deleted;
            let json = json!({ "status": "success", "name": json_value(name.as_bytes()), "was_deleted": was_deleted });
            Ok(Outcome::new(json, if was_deleted { "deleted" } else { "was not there" }))
        }
    }
}

async fn add(client: &Client, name: Key, amount: u64, signed: bool) -> Result<Outcome, Failure> {
    let value = if signed {
        add_signed(client, &name, amount, false).await?
    } else {
        client.send(CounterAdd { name: name.clone(), amount }).await?.value.into()
    };
    Ok(counted(&name, value))
}

async fn subtract(
    client: &Client,
    name: Key,
    amount: u64,
    signed: bool,
) -> Result<Outcome, Failure> {
    let value = if signed {
        add_signed(client, &name, amount, true).await?
    } else {
        client.send(CounterSubtract { name: name.clone(), amount }).await?.value.into()
    };
    Ok(counted(&name, value))
}

async fn add_signed(
    client: &Client,
    name: &Key,
    amount: u64,
    is_subtraction: bool,
) -> Result<Value, Failure> {
    let request = SignedCounterAdd { name: name.clone(), amount, is_subtraction };
    Ok(client.send(request).await?.value().into())
}

fn counted(name: &Key, value: Value) -> Outcome {
    let text = value.to_string();
    Outcome::new(
        json!({ "status": "success", "name": json_value(name.as_bytes()), "value": value }),
        text,
    )
}

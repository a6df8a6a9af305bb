//! The `aspen coord counter` command: counters. Defines the arguments, and the request that each subcommand
//! sends.

use aspen_api::{ApiError, Key};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_coordination::counter::{
    CounterAdd, CounterCompareAndSet, CounterDelete, CounterGet, CounterSet, CounterSubtract,
    SignedCounterAdd, SignedCounterGet,
};
use aspen_coordination::objects::ObjectKind;
use clap::Subcommand;
use serde_json::{Value, json};

use super::objects::{ListOptions, json_name};

/// A counter or a sequence.
pub(super) const NUMBER: Columns<(Key, Value)> =
    columns!(|(name, value)| { name: json_name(name), value: value });

#[derive(Debug, Subcommand)]
pub(crate) enum CounterCommand {
    /// List counters with their values.
    #[command(after_help = "Example:\n  aspen coord counter ls")]
    Ls {
        #[command(flatten)]
        options: ListOptions,
        /// List the signed counters.
        #[arg(long)]
        signed: bool,
    },
    /// Print a counter. A new counter is 0.
    #[command(
        alias = "show",
        after_help = "\
Examples:
  aspen coord counter get visits
  aspen coord counter get balance --signed"
    )]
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
        CounterCommand::Ls { options, signed } => {
            let kind = if signed { ObjectKind::SignedCounter } else { ObjectKind::Counter };
            options
                .list(client, kind, &NUMBER, async |name| get(client, name, signed).await.map(Some))
                .await
        }
        CounterCommand::Get { name, signed } => {
            Ok(counted(&name, get(client, name.clone(), signed).await?))
        }
        CounterCommand::Incr { name } => add(client, name, 1, false, false).await,
        CounterCommand::Decr { name } => add(client, name, 1, false, true).await,
        CounterCommand::Add { name, amount, signed } => {
            add(client, name, amount, signed, false).await
        }
        CounterCommand::Sub { name, amount, signed } => {
            add(client, name, amount, signed, true).await
        }
        CounterCommand::Set { name, value } => {
            client.send(CounterSet { name: name.clone(), value }).await?;
            Ok(counted(&name, value.into()))
        }
        CounterCommand::Cas { name, expected, new_value } => {
            let request = CounterCompareAndSet { name: name.clone(), expected, new_value };
            let result = client.send(request).await?;
            let outcome = counted(&name, result.value.into()).with("is_success", result.is_success);
            if result.is_success {
                return Ok(outcome);
            }
            Ok(outcome
                .with("status", "conflict")
                .negative()
                .with_note(format!("the value is not {expected}")))
        }
        CounterCommand::Rm { name, signed } => {
            let request = CounterDelete { name: name.clone(), is_signed: signed };
            let was_deleted = client.send(request).await?.was_deleted;
            let json = json!({ "status": "success", "name": json_name(&name), "was_deleted": was_deleted });
            Ok(Outcome::new(json, if was_deleted { "deleted" } else { "was not there" }))
        }
    }
}

async fn get(client: &Client, name: Key, is_signed: bool) -> Result<Value, ApiError> {
    if is_signed {
        Ok(client.send(SignedCounterGet { name }).await?.value().into())
    } else {
        Ok(client.send(CounterGet { name }).await?.value.into())
    }
}

async fn add(
    client: &Client,
    counter: Key,
    amount: u64,
    is_signed: bool,
    is_subtraction: bool,
) -> Result<Outcome, Failure> {
    let name = counter.clone();
    let value = if is_signed {
        client.send(SignedCounterAdd { name, amount, is_subtraction }).await?.value().into()
    } else if is_subtraction {
        client.send(CounterSubtract { name, amount }).await?.value.into()
    } else {
        client.send(CounterAdd { name, amount }).await?.value.into()
    };
    Ok(counted(&counter, value))
}

/// Prints the number alone.
pub(super) fn counted(name: &Key, value: Value) -> Outcome {
    let text = value.to_string();
    Outcome::record(&NUMBER, &(name.clone(), value)).with("status", "success").with_text(text)
}

//! `sequence`: numbers that are given out once. What can be typed, and the request that each verb sends.

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::values::json_value;
use aspen_command::{Failure, Outcome};
use aspen_coordination::sequence::{Reserved, SequenceCurrent, SequenceNext, SequenceReserve};
use clap::Subcommand;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum SequenceCommand {
    /// Take the next number. The first one is 1.
    #[command(after_help = "Example:\n  aspen coord sequence next invoices")]
    Next {
        /// The sequence's name.
        name: Key,
    },
    /// Take several numbers in a row, and print the first one.
    #[command(after_help = "\
Example:
  first=$(aspen coord sequence reserve invoices 100)    first to first + 99 are yours")]
    Reserve {
        /// The sequence's name.
        name: Key,
        /// How many.
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        count: u64,
    },
    /// Print the last number that was taken, 0 if none was.
    #[command(after_help = "Example:\n  aspen coord sequence current invoices")]
    Current {
        /// The sequence's name.
        name: Key,
    },
}

pub(super) async fn run(client: &Client, command: SequenceCommand) -> Result<Outcome, Failure> {
    match command {
        SequenceCommand::Next { name } => {
            let Reserved { start, .. } = client.send(SequenceNext { name: name.clone() }).await?;
            Ok(number(&name, start))
        }
        SequenceCommand::Reserve { name, count } => {
            let reserve = SequenceReserve { name: name.clone(), count };
            let Reserved { start, count } = client.send(reserve).await?;
            let mut outcome = number(&name, start);
            outcome.json["count"] = count.into();
            Ok(outcome)
        }
        SequenceCommand::Current { name } => {
            let current = client.send(SequenceCurrent { name: name.clone() }).await?;
            Ok(number(&name, current.value))
        }
    }
}

fn number(name: &Key, value: u64) -> Outcome {
    let name = json_value(name.as_bytes());
    Outcome::new(json!({ "status": "success", "name": name, "value": value }), value.to_string())
}

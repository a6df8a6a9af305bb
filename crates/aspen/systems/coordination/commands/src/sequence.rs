//! The `aspen coord sequence` command: numbers that are given out once. Defines the arguments, and the request
//! that each subcommand sends.

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::{Failure, Outcome};
use aspen_coordination::objects::ObjectKind;
use aspen_coordination::sequence::{Reserved, SequenceCurrent, SequenceNext, SequenceReserve};
use clap::Subcommand;

use super::counter::{NUMBER, counted};
use super::objects::ListOptions;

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
    /// List sequences with their last numbers.
    #[command(after_help = "Example:\n  aspen coord sequence ls")]
    Ls(ListOptions),
    /// Print the last number that was taken, 0 if none was.
    #[command(alias = "show", after_help = "Example:\n  aspen coord sequence current invoices")]
    Current {
        /// The sequence's name.
        name: Key,
    },
}

pub(super) async fn run(client: &Client, command: SequenceCommand) -> Result<Outcome, Failure> {
    match command {
        SequenceCommand::Next { name } => {
            let Reserved { start, .. } = client.send(SequenceNext { name: name.clone() }).await?;
            Ok(counted(&name, start.into()))
        }
        SequenceCommand::Reserve { name, count } => {
            let reserve = SequenceReserve { name: name.clone(), count };
            let Reserved { start, count } = client.send(reserve).await?;
            Ok(counted(&name, start.into()).with("count", count))
        }
        SequenceCommand::Ls(options) => {
            let last =
                async |name| Ok(Some(client.send(SequenceCurrent { name }).await?.value.into()));
            options.list(client, ObjectKind::Sequence, &NUMBER, last).await
        }
        SequenceCommand::Current { name } => {
            let current = client.send(SequenceCurrent { name: name.clone() }).await?;
            Ok(counted(&name, current.value.into()))
        }
    }
}

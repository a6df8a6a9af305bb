//! The `aspen coord barrier` command: processes that begin and end together. Defines the arguments, and the
//! request that each subcommand sends.

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_coordination::barrier::{BarrierEnter, BarrierLeave, BarrierResult, BarrierStatus};
use aspen_coordination::objects::ObjectKind;
use clap::Subcommand;
use serde_json::json;

use super::guarded::WaitOptions;
use super::objects::{ListOptions, json_name, judged};

const BARRIER: Columns<(Key, BarrierResult)> = columns!(|(name, it)| {
    name: json_name(name),
    state: match (it.is_success, it.required) {
        (true, _) => "open",
        (false, 0) => "none",
        (false, _) => "waiting",
    },
    round: it.generation,
    present: it.present,
    required: it.required,
});

#[derive(Debug, Subcommand)]
pub(crate) enum BarrierCommand {
    /// Wait until enough participants have come, and print the number of the round.
    #[command(after_help = "\
Example, on each of three hosts:
  round=$(aspen coord barrier enter migration --count 3 --participant $HOSTNAME)
  ./migrate.sh
  aspen coord barrier leave migration $round --participant $HOSTNAME")]
    Enter {
        /// The barrier's name.
        name: Key,
        /// How many participants begin together.
        #[arg(long, value_name = "NUMBER")]
        count: u64,
        /// Unique name of the participant.
        #[arg(long, value_name = "NAME")]
        participant: String,
        /// The last round that the participant was in. Needed if it did not leave that round.
        #[arg(long, value_name = "ROUND", default_value_t = 0)]
        after: u64,
        #[command(flatten)]
        wait: WaitOptions,
    },
    /// Wait until all participants of a round leave it, or the next round begins.
    #[command(after_help = "\
Example:
  aspen coord barrier leave migration 812 --participant $HOSTNAME")]
    Leave {
        /// The barrier's name.
        name: Key,
        /// The number that "barrier enter" printed.
        round: u64,
        /// Name of the participant.
        #[arg(long, value_name = "NAME")]
        participant: String,
        #[command(flatten)]
        wait: WaitOptions,
    },
    /// List the barriers that have an open round.
    #[command(after_help = "Example:\n  aspen coord barrier ls")]
    Ls(ListOptions),
    /// Show the open round, or how many participants wait for one.
    #[command(after_help = "Example:\n  aspen coord barrier show migration")]
    Show {
        /// The barrier's name.
        name: Key,
    },
}

pub(super) async fn run(client: &Client, command: BarrierCommand) -> Result<Outcome, Failure> {
    let is_success = |result: &BarrierResult| result.is_success;
    match command {
        BarrierCommand::Enter { name, count: required, participant, after, wait } => {
            let enter = async |timeout_ms| {
                let name = name.clone();
                let participant = participant.clone();
                let enter = BarrierEnter { name, participant, required, after, timeout_ms };
                client.send(enter).await
            };
            let result = wait.repeat(is_success, enter).await?;
            let text = result.generation.to_string();
            Ok(shown(&name, &result, text, "have come"))
        }
        BarrierCommand::Leave { name, round: generation, participant, wait } => {
            let leave = async |timeout_ms| {
                let name = name.clone();
                let participant = participant.clone();
                client.send(BarrierLeave { name, participant, generation, timeout_ms }).await
            };
            let result = wait.repeat(is_success, leave).await?;
            Ok(shown(&name, &result, "left".to_owned(), "want to leave"))
        }
        BarrierCommand::Ls(options) => {
            let open = async |name| {
                Ok(Some(client.send(BarrierStatus { name }).await?).filter(is_success))
            };
            options.list(client, ObjectKind::Barrier, &BARRIER, open).await
        }
        BarrierCommand::Show { name } => {
            let result = client.send(BarrierStatus { name: name.clone() }).await?;
            Ok(Outcome::record(&BARRIER, &(name, result)).with("status", "success"))
        }
    }
}

fn shown(name: &Key, result: &BarrierResult, text: String, what: &str) -> Outcome {
    let BarrierResult { generation, required, present, .. } = result;
    let json = json!({ "name": json_name(name), "round": generation, "required": required, "present": present });
    judged(
        Outcome::new(json, text),
        result.is_success,
        &format!("{present} of {required} participants {what}"),
    )
}

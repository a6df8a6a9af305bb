//! `barrier`: processes that begin and end together. What can be typed, and the request that each verb sends.

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::values::json_value;
use aspen_command::{Failure, Outcome, Text};
use aspen_coordination::barrier::{BarrierEnter, BarrierLeave, BarrierResult, BarrierStatus};
use clap::Subcommand;
use serde_json::json;

use super::guarded::WaitOptions;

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
    /// Show the open round, or how many participants wait for one.
    #[command(after_help = "Example:\n  aspen coord barrier status migration")]
    Status {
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
        BarrierCommand::Status { name } => {
            let result = client.send(BarrierStatus { name: name.clone() }).await?;
            let BarrierResult { generation, required, present, .. } = result;
            let (state, text) = match (result.is_success, required) {
                (true, _) => ("open", format!("round {generation} with {present} participants")),
                (false, 0) => ("none", "no participant waits".to_owned()),
                (false, _) => ("waiting", format!("{present} of {required} participants wait")),
            };
            let mut json = json(&name, &result);
            json["status"] = "success".into();
            json["state"] = state.into();
            Ok(Outcome::new(json, text))
        }
    }
}

fn json(name: &Key, result: &BarrierResult) -> serde_json::Value {
    json!({
        "status": if result.is_success { "success" } else { "conflict" },
        "name": json_value(name.as_bytes()),
        "round": result.generation,
        "required": result.required,
        "present": result.present,
    })
}

fn shown(name: &Key, result: &BarrierResult, text: String, what: &str) -> Outcome {
    let outcome = Outcome::new(json(name, result), text);
    if result.is_success {
        return outcome;
    }
    let note = format!("{} of {} participants {what}", result.present, result.required);
    Outcome { text: Text::Nothing, ..outcome }.negative().with_note(note)
}

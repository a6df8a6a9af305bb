//! The `aspen cluster settings` command: the settings that all members share.

use std::time::Duration;

use aspen_api::ErrorCode;
use aspen_api::cluster::MembersResult;
use aspen_client::Client;
use aspen_command::members::known_members;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_identity::settings::{ChangeSettings, CompareSettings, ListSettings, Setting};
use clap::Subcommand;
use serde_json::json;

/// Time for the members to compare their settings.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(2);

const SETTING: Columns<Setting> = columns!(|it| { name: it.name, value: value(it) });

#[derive(Debug, Subcommand)]
pub(crate) enum SettingsCommand {
    /// List the settings, and the members that run with other values.
    #[command(after_help = "Example:\n  aspen cluster settings ls")]
    Ls {
        /// Also list the settings without a value. `aspen start --help` explains them.
        #[arg(long)]
        all: bool,
    },
    /// Change settings. Each member uses them from its next start.
    #[command(after_help = "\
Examples:
  aspen cluster settings set etcd-port=2379 s3-port=9000
  aspen cluster settings set name=aspen.example.com,203.0.113.7:4701")]
    Set {
        /// Commas separate the values of a list.
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = parse)]
        changes: Vec<Setting>,
    },
    /// Give settings their defaults again.
    #[command(after_help = "Example:\n  aspen cluster settings rm etcd-port")]
    Rm {
        /// The settings.
        #[arg(required = true)]
        names: Vec<String>,
    },
}

fn parse(text: &str) -> Result<Setting, &'static str> {
    let parts = text.split_once('=').filter(|(_, value)| !value.is_empty());
    let (name, value) = parts.ok_or("write NAME=VALUE, such as etcd-port=2379")?;
    Ok(Setting { name: name.to_owned(), value: value.to_owned() })
}

fn value(setting: &Setting) -> Option<&str> {
    Some(setting.value.as_str()).filter(|value| !value.is_empty())
}

pub(crate) async fn run(client: &Client, command: SettingsCommand) -> Result<Outcome, Failure> {
    let shows_all = matches!(command, SettingsCommand::Ls { all: true });
    let list = match command {
        SettingsCommand::Ls { .. } => client.send(ListSettings {}).await?,
        SettingsCommand::Set { changes } => client.send(ChangeSettings { changes }).await?,
        SettingsCommand::Rm { names } => {
            let changes = names.into_iter().map(|name| Setting { name, value: String::new() });
            client.send(ChangeSettings { changes: changes.collect() }).await?
        }
    };
    let shown = list.settings.iter().filter(|it| shows_all || value(it).is_some());
    let outcome = Outcome::list(&SETTING, shown, "all settings have their defaults");
    Ok(with_differences(outcome, client, &known_members(client).await?).await)
}

/// Adds how the settings of each member differ from those of the cluster. Only administrators learn that.
pub(crate) async fn with_differences(
    mut outcome: Outcome,
    client: &Client,
    told: &MembersResult,
) -> Outcome {
    let mut questions = tokio::task::JoinSet::new();
    for member in &told.state.nodes {
        let client = client.clone();
        let addr = member.addr.clone();
        let name = told.name(member.node_id);
        questions.spawn(async move {
            (
                name,
                tokio::time::timeout(COMPARE_TIMEOUT, client.send_to(&addr, CompareSettings {}))
                    .await,
            )
        });
    }
    let mut answers = questions.join_all().await;
    answers.sort_by(|one, other| one.0.cmp(&other.0));
    let mut all = Vec::new();
    for (member, answer) in answers {
        let found = match answer {
            Ok(Ok(found)) => found,
            Ok(Err(error))
                if matches!(error.code, ErrorCode::Forbidden | ErrorCode::Unauthorized) =>
            {
                return outcome;
            }
            _ => {
                outcome = outcome.and_note(&format!("{member} has not reported its settings"));
                continue;
            }
        };
        for (settings, needs_restart) in [(found.overridden, false), (found.outdated, true)] {
            if let Some(note) = describe(&member, &settings, needs_restart) {
                outcome = outcome.and_note(&note);
            }
            all.extend(settings.iter().map(|it| {
                json!({ "member": member, "name": it.name, "value": value(it), "needs_restart": needs_restart })
            }));
        }
    }
    outcome.with("setting_differences", all)
}

fn describe(member: &str, settings: &[Setting], needs_restart: bool) -> Option<String> {
    let texts =
        settings.iter().map(|it| format!("{}={}", it.name, value(it).unwrap_or("(not set)")));
    let texts = texts.collect::<Vec<_>>().join(" ");
    let state = if needs_restart {
        "needs a restart: it still runs with"
    } else {
        "has settings of its own:"
    };
    (!settings.is_empty()).then(|| format!("{member} {state} {texts}"))
}

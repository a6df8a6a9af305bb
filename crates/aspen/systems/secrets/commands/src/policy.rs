//! The `aspen secret policy` command.

use std::io::Read;

use aspen_command::{Failure, Outcome, Session};
use aspen_secrets::Operation;
use clap::Subcommand;
use net_commands::input::confirm;
use serde_json::json;

use super::secrets_call::Secrets;

const POLICIES: &str = "sys/policies/acl";
/// Bytes that are read of a file. The node rejects a policy of this size.
const READ_BYTES: u64 = 1 << 20;

#[derive(Debug, Subcommand)]
pub(crate) enum PolicyCommand {
    /// List the policies.
    #[command(after_help = "Example:\n  aspen secret policy ls")]
    Ls,
    /// Print a policy.
    #[command(after_help = "Example:\n  aspen secret policy show aspen-developer > developer.hcl")]
    Show {
        /// The policy.
        name: String,
    },
    /// Create or replace a policy. It applies at once.
    #[command(
        alias = "create",
        alias = "write",
        after_help = "\
Examples:
  aspen secret policy set billing billing.hcl
  aspen user set alice --grant policy:billing"
    )]
    Set {
        /// The policy.
        name: String,
        /// A file in Vault's HCL or JSON, or - for standard input.
        file: String,
    },
    /// Remove a policy.
    #[command(after_help = "Example:\n  aspen secret policy rm billing")]
    Rm {
        /// The policy.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

fn read(file: &str) -> std::io::Result<String> {
    let input: Box<dyn Read> =
        if file == "-" { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(file)?) };
    std::io::read_to_string(input.take(READ_BYTES))
}

pub(crate) async fn run(session: &Session, command: PolicyCommand) -> Result<Outcome, Failure> {
    let secrets = Secrets::of(session)?;
    let call = async |operation, name: &str, arguments| {
        secrets.call(operation, &format!("{POLICIES}/{name}"), arguments).await
    };
    match command {
        PolicyCommand::Ls => {
            Ok(Outcome::plain_list("name", &secrets.list(POLICIES).await?, "no policies"))
        }
        PolicyCommand::Show { name } => {
            let found = call(Operation::Read, &name, json!({})).await?;
            let text = found["policy"].as_str().unwrap_or_default().trim_end().to_owned();
            Ok(Outcome::new(found, text))
        }
        PolicyCommand::Set { name, file } => {
            let text = read(&file)
                .map_err(|error| Failure::usage(format!("cannot read {file}: {error}")))?;
            if text.trim().is_empty() {
                return Err(Failure::usage(format!("{file} is empty; nothing was changed")));
            }
            call(Operation::Write, &name, json!({ "policy": text })).await?;
            Ok(Outcome::new(json!({ "name": name }), "ok"))
        }
        PolicyCommand::Rm { name, yes } => {
            call(Operation::Read, &name, json!({})).await?;
            if !yes {
                confirm(&format!("Remove the policy {name}? Tokens with it lose its rights."))?;
            }
            call(Operation::Delete, &name, json!({})).await?;
            Ok(Outcome::new(json!({ "name": name, "was_deleted": true }), "removed"))
        }
    }
}

//! The `aspen coord election` command: one leader among many candidates. Defines the arguments, and the request
//! that each subcommand sends.

use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::Client;
use aspen_command::{Failure, Outcome, Printer};
use aspen_coordination::election::{
    ElectionCampaign, ElectionLeader, ElectionObserve, ElectionProclaim, ElectionRenew,
    ElectionResign, fence,
};
use aspen_coordination::lock::{Held, LockResult};
use aspen_coordination::objects::ObjectKind;
use clap::{Args, Subcommand};
use net_types::visible;

use super::guarded::{self, Acquired, Alone, Lease, LeaseOptions, WaitOptions};
use super::held::{HOLDER, acquired, changed, status};
use super::objects::{ListOptions, judged};

#[derive(Debug, Subcommand)]
pub(crate) enum ElectionCommand {
    /// Wait until this process is the leader, and lead while a command runs, or until Ctrl-C.
    #[command(after_help = "\
Examples:
  aspen coord election campaign primary --note 10.0.0.5:5432 -- ./serve.sh
  aspen coord election campaign primary                      print the fencing token, lead until Ctrl-C

The command finds the election's name in ASPEN_LOCK and the fencing token in ASPEN_FENCING_TOKEN.")]
    Campaign {
        /// The election's name.
        name: Key,
        /// What the leader tells others, such as its address.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        note: String,
        #[command(flatten)]
        options: Box<LeaseOptions>,
    },
    /// List the elections that have a leader.
    #[command(after_help = "Example:\n  aspen coord election ls")]
    Ls(ListOptions),
    /// Print what the leader tells, or its name. Exit code 3 if there is no leader.
    #[command(
        alias = "show",
        after_help = "Example:\n  psql -h $(aspen coord election leader primary)"
    )]
    Leader {
        /// The election's name.
        name: Key,
    },
    /// Print the leader, and each new one, until Ctrl-C.
    #[command(after_help = "\
Examples:
  aspen coord election observe primary
  aspen coord election observe primary --known 812 --count 1    wait for the leader after this one")]
    Observe(ObserveOptions),
    /// Change what the leader tells others. Exit code 1 if it does not lead any more.
    #[command(after_help = "Example:\n  aspen coord election proclaim primary 812 10.0.0.5:5433")]
    Proclaim {
        /// The election's name.
        name: Key,
        /// The fencing token that "election campaign" printed.
        token: u64,
        /// What the leader tells others from now on.
        note: String,
    },
    /// End the term of a leader. Exit code 1 if it does not lead any more.
    #[command(after_help = "Example:\n  aspen coord election resign primary 812")]
    Resign {
        /// The election's name.
        name: Key,
        /// The fencing token that "election campaign" printed.
        token: u64,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ObserveOptions {
    /// The election's name.
    name: Key,
    /// Fencing token of a leader that you know; it is not shown.
    #[arg(long, value_name = "TOKEN", default_value_t = 0)]
    known: u64,
    /// Exit after this many leaders.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Longest wait for each leader. Exit code 1 if there is none in time.
    #[command(flatten)]
    wait: WaitOptions,
}

pub(super) async fn run(
    client: &Client,
    printer: &Printer,
    command: ElectionCommand,
) -> Result<Outcome, Failure> {
    match command {
        ElectionCommand::Campaign { name, note, options } => {
            let candidate = options.holder()?;
            let ttl_ms = options.ttl_ms();
            let candidacy = Candidacy { name, candidate, note, ttl_ms };
            guarded::run(client, &candidacy, &options, Alone::Hold).await
        }
        ElectionCommand::Ls(options) => {
            let leader =
                async |name| Ok(client.send(ElectionLeader { name }).await?.held.map(Some));
            options.list(client, ObjectKind::Election, &HOLDER, leader).await
        }
        ElectionCommand::Leader { name } => {
            let leader = client.send(ElectionLeader { name: name.clone() }).await?.held;
            let text = leader.as_ref().map_or("no leader".to_owned(), address);
            Ok(status(&name, leader.as_ref()).with("does_exist", leader.is_some()).with_text(text))
        }
        ElectionCommand::Observe(options) => observe(client, printer, options).await,
        ElectionCommand::Proclaim { name, token, note } => {
            let proclaim = ElectionProclaim { name: name.clone(), fencing_token: token, note };
            let result = client.send(proclaim).await?;
            Ok(changed(&name, result.is_success, result.held.as_ref(), "proclaimed"))
        }
        ElectionCommand::Resign { name, token } => {
            let resign = ElectionResign { name: name.clone(), fencing_token: token };
            let result = client.send(resign).await?;
            Ok(changed(&name, result.is_success, result.held.as_ref(), "resigned"))
        }
    }
}

/// What a leader tells others, or else its name.
fn address(leader: &Held) -> String {
    if leader.note.is_empty() { leader.holder.clone() } else { leader.note.clone() }
}

async fn observe(
    client: &Client,
    printer: &Printer,
    options: ObserveOptions,
) -> Result<Outcome, Failure> {
    let ObserveOptions { name, mut known, count, wait } = options;
    for _ in 0..count.unwrap_or(u64::MAX) {
        let ask = async |timeout_ms| {
            client
                .send(ElectionObserve { name: name.clone(), known_token: known, timeout_ms })
                .await
        };
        let result = wait.repeat(|result: &LockResult| result.is_success, ask).await?;
        let Some(leader) = result.held.filter(|_| result.is_success) else {
            return Ok(judged(status(&name, None), false, "there is no new leader"));
        };
        known = leader.fencing_token;
        let line = format!("{known}\t{}", address(&leader));
        if !printer.event(visible(&line).as_bytes(), &status(&name, Some(&leader)).json)? {
            break;
        }
    }
    Ok(Outcome::written())
}

/// The leadership that this process asks for.
struct Candidacy {
    name: Key,
    candidate: String,
    note: String,
    ttl_ms: u64,
}

impl Lease for Candidacy {
    const KIND: &'static str = "election";

    fn name(&self) -> &Key {
        &self.name
    }

    async fn acquire(&self, client: &Client, timeout_ms: u64) -> Result<Acquired, ApiError> {
        let name = self.name.clone();
        let candidate = self.candidate.clone();
        let note = self.note.clone();
        let campaign = ElectionCampaign { name, candidate, note, ttl_ms: self.ttl_ms, timeout_ms };
        let result = client.send(campaign).await?;
        acquired(&self.name, result.is_success, result.held.as_ref(), fence)
    }

    async fn renew(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<bool, ApiError> {
        let name = self.name.clone();
        let fencing_token = token.unwrap_or(0);
        let renew = ElectionRenew { name, fencing_token, ttl_ms: self.ttl_ms };
        Ok(client.send_within(renew, within).await?.is_success)
    }

    async fn release(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<(), ApiError> {
        let resign = ElectionResign { name: self.name.clone(), fencing_token: token.unwrap_or(0) };
        client.send_within(resign, within).await.map(|_| ())
    }
}

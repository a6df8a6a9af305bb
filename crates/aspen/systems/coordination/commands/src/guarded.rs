//! Runs a child command while the CLI holds a lock or a similar object.
//!
//! Invariants: the command is told to stop before another process can hold the object; the object is released
//! when the command has ended.

mod options;

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::{Client, Renewal};
use aspen_command::{Exit, Failure, Outcome, Text, ended_with};
use net_commands::Printer;
use net_commands::process::{Process, Signals};
pub(crate) use options::{LeaseOptions, WaitOptions, own_name, parse_ttl};
use tokio::process::Command;
use tokio::time::Instant;

/// Time for an interrupted process to release what it may hold.
const GIVE_UP: Duration = Duration::from_secs(2);

/// What can be held, and the requests for it.
pub(super) trait Lease {
    /// What it is, such as `lock`.
    const KIND: &'static str;

    /// Its name.
    fn name(&self) -> &Key;

    /// Acquires it, or waits for it at most `timeout_ms`.
    async fn acquire(&self, client: &Client, timeout_ms: u64) -> Result<Acquired, ApiError>;

    /// Renews it; `false` if this process does not hold it any more.
    async fn renew(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<bool, ApiError>;

    /// Releases it.
    async fn release(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<(), ApiError>;
}

/// The answer to a request for a lease.
pub(super) struct Acquired {
    /// Whether this process holds it now.
    pub(super) is_success: bool,
    /// The fencing token; `None` for leases without one.
    pub(super) token: Option<u64>,
    /// A condition of "kv txn" that holds as long as the lease.
    pub(super) fence: Option<String>,
    /// The answer as this tool prints it.
    pub(super) outcome: Outcome,
}

/// A lease that this process holds.
struct Held<'a, L> {
    client: &'a Client,
    lease: &'a L,
    token: Option<u64>,
    renewal: Renewal,
}

/// What to do with a lease if there is no command to run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Alone {
    /// Print the answer and end. The lease ends unless it is renewed.
    Return,
    /// Print the answer, and hold the lease until this process is interrupted.
    Hold,
}

/// Acquires a lease, runs the command in the options, if any, and releases the lease.
pub(super) async fn run<L: Lease>(
    client: &Client,
    lease: &L,
    options: &LeaseOptions,
    alone: Alone,
) -> Result<Outcome, Failure> {
    let mut signals = Signals::listen()?;
    let acquired = tokio::select! {
        biased;
        code = signals.next_code() => {
            release_unseen(client, lease).await;
            return Ok(ended_with(code));
        }
        acquired = acquire(client, lease, options) => acquired?,
    };
    let (Acquired { is_success, token, fence, outcome }, renewal) = acquired;
    let Some(renewal) = renewal else {
        return if is_success {
            Err(lost(lease, "the answer came too late", None))
        } else {
            Ok(outcome)
        };
    };
    let mut held = Held { client, lease, token, renewal };
    let result = match options.command.split_first() {
        None if alone == Alone::Return => return Ok(outcome),
        None => {
            outcome.print(&Printer::new(options.json));
            tokio::select! {
                why = held.keep() => Err(lost(lease, &why, None)),
                _ = signals.next_code() => Ok(Outcome { text: Text::Written, ..outcome }),
            }
        }
        Some((program, arguments)) => {
            let process = start(program, arguments, lease.name(), (token, fence));
            match process {
                Ok(process) => held.guard(process, &mut signals).await,
                Err(failure) => Err(failure),
            }
        }
    };
    match (held.release().await, result) {
        (Err(error), Ok(outcome)) => {
            let kind = L::KIND;
            let name = lease.name();
            let note = format!("the {kind} {name} is not released; it ends by itself: {error}");
            Ok(outcome.with_note(note))
        }
        (_, result) => result,
    }
}

/// Starts a command, and tells it the name, the fencing token and the fence of what is held.
fn start(
    program: &OsStr,
    arguments: &[OsString],
    name: &Key,
    (token, fence): (Option<u64>, Option<String>),
) -> Result<Process, Failure> {
    let mut command = Command::new(program);
    command.args(arguments);
    command.env("ASPEN_LOCK", OsStr::from_bytes(name.as_bytes()));
    // This process may run under another lock.
    command.env_remove("ASPEN_FENCING_TOKEN").env_remove("ASPEN_FENCE");
    command.envs(token.map(|token| ("ASPEN_FENCING_TOKEN", token.to_string())));
    command.envs(fence.map(|fence| ("ASPEN_FENCE", fence)));
    Process::spawn(command)
}

/// Releases a lease that the cluster may have granted just when this process gave up waiting.
async fn release_unseen<L: Lease>(client: &Client, lease: &L) {
    let release = async {
        // A holder that asks again gets the token that it has.
        let acquired = lease.acquire(client, 0).await?;
        if acquired.is_success {
            lease.release(client, acquired.token, GIVE_UP).await
        } else {
            Ok(())
        }
    };
    // Without an answer, the lease ends by itself.
    let _ = tokio::time::timeout(GIVE_UP, release).await;
}

/// The end of this tool after a lease was lost; `code` is the exit code of the command.
fn lost<L: Lease>(lease: &L, why: &str, code: Option<u8>) -> Failure {
    let stopped = code.map_or("", |_| "; the command was stopped");
    let message = format!("lost the {} {}: {why}{stopped}", L::KIND, lease.name());
    let exit = code.filter(|code| *code != 0).map_or(Exit::Failed, Exit::Command);
    Failure { exit, code: "LEASE_LOST", message }
}

/// Waits for a lease as long as the options say. Without a renewal, this process does not hold it.
async fn acquire<L: Lease>(
    client: &Client,
    lease: &L,
    options: &LeaseOptions,
) -> Result<(Acquired, Option<Renewal>), ApiError> {
    let ask = async |timeout_ms| {
        let asked = Instant::now();
        let acquired = lease.acquire(client, timeout_ms).await?;
        let mut renewal = Renewal::new(options.ttl, asked);
        // The lease may be as old as the request. If that took long, only a renewal says how long it lives.
        let renew = |within| lease.renew(client, acquired.token, within);
        let is_held = acquired.is_success
            && (asked.elapsed() < options.ttl / 3
                || renewal.renew(Instant::now() + options.ttl, renew).await.is_ok());
        Ok((acquired, is_held.then_some(renewal)))
    };
    options.wait().repeat(|(_, renewal)| renewal.is_some(), ask).await
}

impl<L: Lease> Held<'_, L> {
    /// Renews the lease as long as that is possible, and returns why it is lost.
    async fn keep(&mut self) -> String {
        let client = self.client;
        let lease = self.lease;
        let token = self.token;
        self.renewal.keep(|within| lease.renew(client, token, within)).await
    }

    /// Waits for the end of a process, and renews the lease as long as it runs.
    async fn guard(
        &mut self,
        mut process: Process,
        signals: &mut Signals,
    ) -> Result<Outcome, Failure> {
        let why = tokio::select! {
            biased;
            code = process.end(signals) => return Ok(ended_with(code?)),
            why = self.keep() => why,
        };
        let code = process.stop(signals).await?;
        Err(lost(self.lease, &why, Some(code)))
    }

    async fn release(&self) -> Result<(), ApiError> {
        // After that time it has ended by itself.
        let within = self.renewal.deadline().saturating_duration_since(Instant::now());
        if within.is_zero() {
            Ok(())
        } else {
            self.lease.release(self.client, self.token, within).await
        }
    }
}

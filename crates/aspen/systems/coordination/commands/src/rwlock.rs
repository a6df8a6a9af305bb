//! The `aspen coord rwlock` command: read-write locks. Defines the arguments, and the request that each
//! subcommand sends.

use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_coordination::objects::ObjectKind;
use aspen_coordination::rwlock::{
    RwLockDowngrade, RwLockHolders, RwLockRead, RwLockRelease, RwLockRenew, RwLockResult,
    RwLockStatus, RwLockWrite, fence,
};
use clap::{Args, Subcommand};

use super::guarded::{self, Acquired, Alone, Lease, LeaseOptions, parse_ttl};
use super::held::{HOLDER, acquired, changed, held_text};
use super::objects::{ListOptions, json_name};

const RWLOCK: Columns<(Key, RwLockHolders)> = columns!(|(name, it)| {
    name: json_name(name),
    mode: mode(it.is_write, !it.holders.is_empty()),
    holder_count "HOLDERS": it.holders.len(),
});

#[derive(Debug, Subcommand)]
pub(crate) enum RwLockCommand {
    /// Acquire a lock together with other readers, and hold it while a command runs.
    #[command(after_help = "\
Examples:
  aspen coord rwlock read catalog -- ./report.sh
  aspen coord rwlock read catalog --holder me --ttl 10min    print the token and return")]
    Read {
        /// The lock's name.
        name: Key,
        #[command(flatten)]
        options: Box<LeaseOptions>,
    },
    /// Acquire a lock alone, and hold it while a command runs. Later readers wait behind a waiting writer.
    #[command(after_help = "\
Examples:
  aspen coord rwlock write catalog -- ./import.sh
  aspen coord rwlock write catalog --try -- ./import.sh      exit code 1 if another process has it")]
    Write {
        /// The lock's name.
        name: Key,
        #[command(flatten)]
        options: Box<LeaseOptions>,
    },
    /// Renew a lock: its time starts again. Exit code 1 if it has ended.
    #[command(
        after_help = "Example:\n  aspen coord rwlock renew catalog 812 --holder me --ttl 10min"
    )]
    Renew(RenewOptions),
    /// Turn writing into reading, and let other readers in. Exit code 1 if the lock has ended.
    #[command(after_help = "Example:\n  aspen coord rwlock downgrade catalog 812 --holder me")]
    Downgrade(RenewOptions),
    /// Release a lock. Exit code 1 if it has ended.
    #[command(after_help = "Example:\n  aspen coord rwlock release catalog 812 --holder me")]
    Release(Grant),
    /// List the locks that are held.
    #[command(after_help = "Example:\n  aspen coord rwlock ls")]
    Ls(ListOptions),
    /// Show who holds a lock.
    #[command(after_help = "Example:\n  aspen coord rwlock show catalog")]
    Show {
        /// The lock's name.
        name: Key,
    },
}

/// A lock that was acquired before.
#[derive(Debug, Args)]
pub(crate) struct Grant {
    /// The lock's name.
    name: Key,
    /// The fencing token that "rwlock read" or "rwlock write" printed.
    token: u64,
    /// The holder's name.
    #[arg(long, value_name = "NAME")]
    holder: String,
}

#[derive(Debug, Args)]
pub(crate) struct RenewOptions {
    #[command(flatten)]
    grant: Grant,
    /// Time until the lock ends unless it is renewed.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_ttl)]
    ttl: Duration,
}

pub(super) async fn run(client: &Client, command: RwLockCommand) -> Result<Outcome, Failure> {
    match command {
        RwLockCommand::Read { name, options } => hold(client, name, &options, false).await,
        RwLockCommand::Write { name, options } => hold(client, name, &options, true).await,
        RwLockCommand::Renew(RenewOptions { grant, ttl }) => {
            let Grant { name, token: fencing_token, holder } = grant;
            let ttl_ms = ttl.as_millis() as u64;
            let renew = RwLockRenew { name: name.clone(), holder, fencing_token, ttl_ms };
            Ok(shown(&name, &client.send(renew).await?, "renewed"))
        }
        RwLockCommand::Downgrade(RenewOptions { grant, ttl }) => {
            let Grant { name, token: fencing_token, holder } = grant;
            let ttl_ms = ttl.as_millis() as u64;
            let downgrade = RwLockDowngrade { name: name.clone(), holder, fencing_token, ttl_ms };
            Ok(shown(&name, &client.send(downgrade).await?, "downgraded"))
        }
        RwLockCommand::Release(Grant { name, token: fencing_token, holder }) => {
            let release = RwLockRelease { name: name.clone(), holder, fencing_token };
            Ok(shown(&name, &client.send(release).await?, "released"))
        }
        RwLockCommand::Ls(options) => {
            let held = async |name| {
                Ok(Some(client.send(RwLockStatus { name }).await?)
                    .filter(|it| !it.holders.is_empty()))
            };
            options.list(client, ObjectKind::RwLock, &RWLOCK, held).await
        }
        RwLockCommand::Show { name } => {
            let holders = client.send(RwLockStatus { name: name.clone() }).await?;
            Ok(status(name, holders))
        }
    }
}

async fn hold(
    client: &Client,
    name: Key,
    options: &LeaseOptions,
    is_write: bool,
) -> Result<Outcome, Failure> {
    let holder = options.holder_for_later()?;
    let ttl_ms = options.ttl_ms();
    let lock = RwLock { name, holder, ttl_ms, is_write };
    guarded::run(client, &lock, options, Alone::Return).await
}

/// A lock that this process asks for.
struct RwLock {
    name: Key,
    holder: String,
    ttl_ms: u64,
    is_write: bool,
}

impl Lease for RwLock {
    const KIND: &'static str = "read-write lock";

    fn name(&self) -> &Key {
        &self.name
    }

    async fn acquire(&self, client: &Client, timeout_ms: u64) -> Result<Acquired, ApiError> {
        let name = self.name.clone();
        let holder = self.holder.clone();
        let ttl_ms = self.ttl_ms;
        let result = if self.is_write {
            client.send(RwLockWrite { name, holder, ttl_ms, timeout_ms }).await?
        } else {
            client.send(RwLockRead { name, holder, ttl_ms, timeout_ms }).await?
        };
        let held = result.held.as_ref();
        let mut acquired = acquired(&self.name, result.is_success, held, fence)?;
        acquired.outcome.json["mode"] = mode(result.is_write, result.held.is_some()).into();
        Ok(acquired)
    }

    async fn renew(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<bool, ApiError> {
        let name = self.name.clone();
        let holder = self.holder.clone();
        let ttl_ms = self.ttl_ms;
        let renew = RwLockRenew { name, holder, fencing_token: token.unwrap_or(0), ttl_ms };
        Ok(client.send_within(renew, within).await?.is_success)
    }

    async fn release(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<(), ApiError> {
        let name = self.name.clone();
        let holder = self.holder.clone();
        let release = RwLockRelease { name, holder, fencing_token: token.unwrap_or(0) };
        client.send_within(release, within).await.map(|_| ())
    }
}

fn mode(is_write: bool, is_held: bool) -> &'static str {
    match (is_held, is_write) {
        (false, _) => "free",
        (true, false) => "read",
        (true, true) => "write",
    }
}

fn shown(name: &Key, result: &RwLockResult, word: &str) -> Outcome {
    let outcome = changed(name, result.is_success, result.held.as_ref(), word);
    outcome.with("mode", mode(result.is_write, result.held.is_some()))
}

fn status(name: Key, lock: RwLockHolders) -> Outcome {
    let holders = || lock.holders.iter();
    let shown =
        Vec::from_iter(holders().map(|held| HOLDER.json(&(name.clone(), Some(held.clone())))));
    let mut lines = vec![mode(lock.is_write, !shown.is_empty()).to_owned()];
    lines.extend(holders().map(|held| held_text(Some(held))));
    let outcome = Outcome::record(&RWLOCK, &(name, lock)).with("status", "success");
    outcome.with("holders", shown).with_text(lines.join("\n"))
}

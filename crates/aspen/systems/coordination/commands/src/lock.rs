//! The `aspen lock` command: locks. Defines the arguments, and the request that each subcommand sends.

use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::Client;
use aspen_command::{Failure, Outcome};
use aspen_coordination::lock::{Held, LockAcquire, LockRelease, LockRenew, LockStatus};
use aspen_coordination::objects::ObjectKind;
use clap::Subcommand;

use super::guarded::{self, Acquired, Alone, Lease, LeaseOptions, parse_ttl};
use super::held::{HOLDER, acquired, changed, status};
use super::objects::ListOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum LockCommand {
    /// Acquire a lock, and hold it while a command runs. Without a command, print the fencing token.
    #[command(after_help = "\
Examples:
  aspen lock acquire deploy -- ./deploy.sh             wait, run the script, release
  aspen lock acquire deploy --try -- ./deploy.sh       exit code 1 if another process has it
  token=$(aspen lock acquire deploy --ttl 10min)       hold it for ten minutes

The command finds the lock's name in ASPEN_LOCK and the fencing token in ASPEN_FENCING_TOKEN. Use
ASPEN_FENCE as a condition, so that a command that lost the lock cannot write:
  aspen kv txn - <<END
  {\"if\": [$ASPEN_FENCE], \"then\": [{\"set\": \"app/version\", \"value\": \"7\"}]}
  END")]
    Acquire {
        /// The lock's name.
        name: Key,
        #[command(flatten)]
        options: Box<LeaseOptions>,
    },
    /// Renew a lock: its time starts again. Exit code 1 if it has ended.
    #[command(after_help = "Example:\n  aspen lock renew deploy 812 --ttl 10min")]
    Renew {
        /// The lock's name.
        name: Key,
        /// The fencing token that "lock acquire" printed.
        token: u64,
        /// Time until the lock ends unless it is renewed.
        #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_ttl)]
        ttl: Duration,
    },
    /// Release a lock. Exit code 1 if it has ended.
    #[command(after_help = "Example:\n  aspen lock release deploy 812")]
    Release {
        /// The lock's name.
        name: Key,
        /// The fencing token that "lock acquire" printed.
        token: u64,
    },
    /// List the locks that are held.
    #[command(after_help = "Example:\n  aspen lock ls")]
    Ls(ListOptions),
    /// Show who holds a lock.
    #[command(after_help = "Example:\n  aspen lock show deploy")]
    Show {
        /// The lock's name.
        name: Key,
    },
}

pub(super) async fn run(client: &Client, command: LockCommand) -> Result<Outcome, Failure> {
    match command {
        LockCommand::Acquire { name, options } => {
            let holder = options.holder()?;
            let lock = Lock { name, holder, ttl_ms: options.ttl_ms() };
            guarded::run(client, &lock, &options, Alone::Return).await
        }
        LockCommand::Renew { name, token, ttl } => {
            let ttl_ms = ttl.as_millis() as u64;
            let renew = LockRenew { name: name.clone(), fencing_token: token, ttl_ms };
            let result = client.send(renew).await?;
            Ok(changed(&name, result.is_success, result.held.as_ref(), "renewed"))
        }
        LockCommand::Release { name, token } => {
            let release = LockRelease { name: name.clone(), fencing_token: token };
            let result = client.send(release).await?;
            Ok(changed(&name, result.is_success, result.held.as_ref(), "released"))
        }
        LockCommand::Ls(options) => {
            let held = async |name| Ok(client.send(LockStatus { name }).await?.held.map(Some));
            options.list(client, ObjectKind::Lock, &HOLDER, held).await
        }
        LockCommand::Show { name } => {
            let held = client.send(LockStatus { name: name.clone() }).await?.held;
            Ok(status(&name, held.as_ref()))
        }
    }
}

/// A lock that this process asks for.
struct Lock {
    name: Key,
    holder: String,
    ttl_ms: u64,
}

impl Lease for Lock {
    const KIND: &'static str = "lock";

    fn name(&self) -> &Key {
        &self.name
    }

    async fn acquire(&self, client: &Client, timeout_ms: u64) -> Result<Acquired, ApiError> {
        let name = self.name.clone();
        let holder = self.holder.clone();
        let note = String::new();
        let acquire = LockAcquire { name, holder, note, ttl_ms: self.ttl_ms, timeout_ms };
        let result = client.send(acquire).await?;
        acquired(&self.name, result.is_success, result.held.as_ref(), Held::fence)
    }

    async fn renew(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<bool, ApiError> {
        let name = self.name.clone();
        let fencing_token = token.unwrap_or(0);
        let renew = LockRenew { name, fencing_token, ttl_ms: self.ttl_ms };
        Ok(client.send_within(renew, within).await?.is_success)
    }

    async fn release(
        &self,
        client: &Client,
        token: Option<u64>,
        within: Duration,
    ) -> Result<(), ApiError> {
        let release = LockRelease { name: self.name.clone(), fencing_token: token.unwrap_or(0) };
        client.send_within(release, within).await.map(|_| ())
    }
}

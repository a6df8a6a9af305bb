//! The `aspen coord semaphore` command: permits that several holders share. Defines the arguments, and the
//! request that each subcommand sends.

use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::Client;
use aspen_command::dates::date_ms;
use aspen_command::show::shown_time;
use aspen_command::values::shown_value;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_coordination::objects::ObjectKind;
use aspen_coordination::semaphore::{
    SemaphoreAcquire, SemaphoreHolders, SemaphoreRelease, SemaphoreRenew, SemaphoreResult,
    SemaphoreStatus,
};
use clap::Subcommand;
use serde_json::json;

use super::guarded::{self, Acquired, Alone, Lease, LeaseOptions, parse_ttl};
use super::objects::{ListOptions, json_name, judged};

const SEMAPHORE: Columns<(Key, SemaphoreHolders)> = columns!(|(name, it)| {
    name: json_name(name),
    available: available(it),
    capacity: it.capacity,
    holder_count "HOLDERS": it.holders.len(),
});

#[derive(Debug, Subcommand)]
pub(crate) enum SemaphoreCommand {
    /// Acquire permits, and hold them while a command runs.
    #[command(after_help = "\
Examples:
  aspen coord semaphore acquire builds --capacity 3 -- make    at most three builds at a time
  aspen coord semaphore acquire memory --capacity 64 --permits 16 -- ./train.sh
  aspen coord semaphore acquire builds --capacity 3 --holder me --ttl 10min")]
    Acquire {
        /// The semaphore's name.
        name: Key,
        /// All permits of the semaphore. It can change when none is held.
        #[arg(long, value_name = "NUMBER")]
        capacity: u64,
        /// How many permits to acquire.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        permits: u64,
        #[command(flatten)]
        options: Box<LeaseOptions>,
    },
    /// Renew permits: their time starts again. Exit code 1 if they have ended.
    #[command(
        after_help = "Example:\n  aspen coord semaphore renew builds --holder me --ttl 10min"
    )]
    Renew {
        /// The semaphore's name.
        name: Key,
        /// The holder's name.
        #[arg(long, value_name = "NAME")]
        holder: String,
        /// Time until the permits end unless they are renewed.
        #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_ttl)]
        ttl: Duration,
    },
    /// Release permits. Exit code 1 if they have ended.
    #[command(after_help = "Example:\n  aspen coord semaphore release builds --holder me")]
    Release {
        /// The semaphore's name.
        name: Key,
        /// The holder's name.
        #[arg(long, value_name = "NAME")]
        holder: String,
        /// How many permits to release [default: all]
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
        permits: Option<u64>,
    },
    /// List the semaphores that have holders.
    #[command(after_help = "Example:\n  aspen coord semaphore ls")]
    Ls(ListOptions),
    /// Show who holds permits.
    #[command(after_help = "Example:\n  aspen coord semaphore show builds")]
    Show {
        /// The semaphore's name.
        name: Key,
    },
}

pub(super) async fn run(client: &Client, command: SemaphoreCommand) -> Result<Outcome, Failure> {
    match command {
        SemaphoreCommand::Acquire { name, capacity, permits, options } => {
            let holder = options.holder_for_later()?;
            let ttl_ms = options.ttl_ms();
            let semaphore = Semaphore { name, holder, permits, capacity, ttl_ms };
            guarded::run(client, &semaphore, &options, Alone::Return).await
        }
        SemaphoreCommand::Renew { name, holder, ttl } => {
            let ttl_ms = ttl.as_millis() as u64;
            let renew = SemaphoreRenew { name: name.clone(), holder, ttl_ms };
            Ok(shown(&name, &client.send(renew).await?, "renewed"))
        }
        SemaphoreCommand::Release { name, holder, permits } => {
            let permits = permits.unwrap_or(0);
            let release = SemaphoreRelease { name: name.clone(), holder, permits };
            Ok(shown(&name, &client.send(release).await?, "released"))
        }
        SemaphoreCommand::Ls(options) => {
            let held = async |name| {
                Ok(Some(client.send(SemaphoreStatus { name }).await?)
                    .filter(|it| !it.holders.is_empty()))
            };
            options.list(client, ObjectKind::Semaphore, &SEMAPHORE, held).await
        }
        SemaphoreCommand::Show { name } => {
            let holders = client.send(SemaphoreStatus { name: name.clone() }).await?;
            Ok(status(name, holders))
        }
    }
}

/// Permits that this process asks for.
struct Semaphore {
    name: Key,
    holder: String,
    permits: u64,
    capacity: u64,
    ttl_ms: u64,
}

impl Lease for Semaphore {
    const KIND: &'static str = "semaphore";

    fn name(&self) -> &Key {
        &self.name
    }

    async fn acquire(&self, client: &Client, timeout_ms: u64) -> Result<Acquired, ApiError> {
        let &Self { permits, capacity, ttl_ms, .. } = self;
        let name = self.name.clone();
        let holder = self.holder.clone();
        let acquire = SemaphoreAcquire { name, holder, permits, capacity, ttl_ms, timeout_ms };
        let result = client.send(acquire).await?;
        let outcome = shown(&self.name, &result, "acquired");
        Ok(Acquired { is_success: result.is_success, token: None, fence: None, outcome })
    }

    async fn renew(
        &self,
        client: &Client,
        _: Option<u64>,
        within: Duration,
    ) -> Result<bool, ApiError> {
        let name = self.name.clone();
        let holder = self.holder.clone();
        let renew = SemaphoreRenew { name, holder, ttl_ms: self.ttl_ms };
        Ok(client.send_within(renew, within).await?.is_success)
    }

    async fn release(
        &self,
        client: &Client,
        _: Option<u64>,
        within: Duration,
    ) -> Result<(), ApiError> {
        let name = self.name.clone();
        let holder = self.holder.clone();
        let release = SemaphoreRelease { name, holder, permits: 0 };
        client.send_within(release, within).await.map(|_| ())
    }
}

fn shown(name: &Key, result: &SemaphoreResult, word: &str) -> Outcome {
    let &SemaphoreResult { is_success, capacity, available, retry_after_ms } = result;
    let json = json!({
        "name": json_name(name), "capacity": capacity, "available": available, "retry_after_ms": retry_after_ms,
    });
    let name = shown_value(name.as_bytes());
    let why = match capacity {
        0 => format!("no permits of {name} are held"),
        _ => format!("{available} of {capacity} permits of {name} are free"),
    };
    judged(Outcome::new(json, word), is_success, &why)
}

fn available(semaphore: &SemaphoreHolders) -> u64 {
    semaphore.capacity.saturating_sub(semaphore.holders.iter().map(|held| held.count).sum())
}

fn status(name: Key, semaphore: SemaphoreHolders) -> Outcome {
    let mut lines = vec![match semaphore.holders.len() {
        0 => "free".to_owned(),
        _ => format!("{} of {} permits are free", available(&semaphore), semaphore.capacity),
    }];
    let mut holders = Vec::new();
    for held in &semaphore.holders {
        let deadline_ms = date_ms(held.deadline_ms);
        lines.push(format!(
            "{} held by {} until {}",
            held.count,
            held.holder,
            shown_time(deadline_ms)
        ));
        holders.push(
            json!({ "holder": held.holder, "permits": held.count, "deadline_ms": deadline_ms }),
        );
    }
    let outcome = Outcome::record(&SEMAPHORE, &(name, semaphore)).with("status", "success");
    outcome.with("holders", holders).with_text(lines.join("\n"))
}

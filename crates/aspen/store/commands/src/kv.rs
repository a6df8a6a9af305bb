//! The `aspen kv` command: reads and writes of keys. Defines the arguments, and the request that each
//! subcommand sends.

mod delete;
mod hex;
mod import;
pub mod ranges;
mod scan;
mod show;
mod transaction;
mod watch;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use aspen_api::kv::{BatchRead, Compact, Lifetime, ReadKey, ReadResult, WriteOperation};
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{Key, KeyValueStore, LeaseId, Prefix, Revision};
use aspen_blobs::large::{self, Reference};
use aspen_blobs::{ClusterBlobs, Rights, with_blobs};
use aspen_client::Client;
use aspen_command::options::ReadOptions;
use aspen_command::values::{json_value, parse_assignment, shown_value};
use aspen_command::{Failure, Outcome, Session, input};
use aspen_federation::GetKeyOrigin;
use bytes::Bytes;
use clap::{Args, Subcommand};
use delete::DeleteOptions;
use net_blobs::Blobs;
use net_commands::input::{confirm, parse_duration};
use scan::{ChangesOptions, RangeOptions, ScanOptions};
use serde_json::json;
use watch::WatchOptions;

/// Maximum size in bytes of a value that is shown as JSON. It takes several times as much memory.
const MAX_JSON_VALUE_BYTES: u64 = 64 << 20;

/// How long a written key lives; without either, until it is overwritten or deleted.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct LifetimeOptions {
    /// Delete the key after this time, such as 1h.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "lease")]
    pub(crate) ttl: Option<Duration>,
    /// Delete the key when this lease ends.
    #[arg(long, value_name = "ID")]
    pub(crate) lease: Option<LeaseId>,
}

#[derive(Debug, Args)]
pub(crate) struct KvArguments {
    /// Keys on the command line are hexadecimal.
    #[arg(long, global = true)]
    hex: bool,
    #[command(subcommand)]
    pub(crate) command: KvCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Print a key's value. Exit code 3 if the key does not exist.
    #[command(
        alias = "show",
        after_help = "\
Examples:
  aspen kv get app/name
  aspen kv get app/logo > logo.png        bytes are written as they are
  aspen --json kv get app/name            with version, revisions and lifetime
  aspen kv get app/name --revision 120    the value at an older revision"
    )]
    Get {
        /// The key.
        key: Key,
        /// Print all keys that start with KEY, as `kv ls KEY --all` does.
        #[arg(long)]
        prefix: bool,
        #[command(flatten)]
        read: ReadOptions,
    },
    /// Set a key. This removes its time to live and its lease.
    #[command(after_help = "\
Examples:
  aspen kv set app/name Aspen
  aspen kv set app/logo --file logo.png
  date | aspen kv set app/now --file -
  aspen kv set session/7 alice --ttl 1m
  aspen kv set worker/1 up --lease 7")]
    Set {
        /// The key.
        key: Key,
        /// The value. Write "--" before a value that starts with a hyphen.
        #[arg(required_unless_present = "file", conflicts_with = "file")]
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
        /// Read the value from a file, or from standard input if it is "-".
        #[arg(long)]
        file: Option<PathBuf>,
        #[command(flatten)]
        lifetime: LifetimeOptions,
    },
    /// Delete a key, or all keys with a prefix. Exit code 3 if the key does not exist.
    #[command(after_help = "\
Examples:
  aspen kv rm app/name
  aspen kv rm app/ --prefix --dry-run    show which keys this would delete
  aspen kv rm app/ --prefix --yes")]
    Rm {
        /// The key.
        key: Prefix,
        #[command(flatten)]
        options: DeleteOptions,
    },
    /// List keys in byte order, each with its value after a tab.
    #[command(
        alias = "scan",
        after_help = "\
Examples:
  aspen kv ls app/
  aspen kv ls --limit 10                     the first ten keys of all
  aspen kv ls app/ --all > app.txt           every key, whatever their number
  aspen kv ls --from b --to d --reverse      from the last key below d to b
  aspen kv ls app/ --limit 10 --token TOKEN  the next ten
  aspen kv ls app/ --revision 120            as it was at an older revision"
    )]
    Ls(ScanOptions),
    /// Count keys.
    #[command(after_help = "\
Examples:
  aspen kv count app/
  aspen kv count                        all keys
  aspen kv count app/ --revision 120    as it was at an older revision")]
    Count {
        #[command(flatten)]
        range: RangeOptions,
        #[command(flatten)]
        read: ReadOptions,
    },
    /// List changes since a revision: revision, operation, key and value.
    #[command(after_help = "\
Examples:
  aspen kv changes --since 120
  aspen kv changes app/ --since 120")]
    Changes(ChangesOptions),
    /// Show changes as they happen: revision, operation, key and value. Ctrl-C ends it.
    #[command(after_help = "\
With --json, each change is one line with one JSON document.

Examples:
  aspen kv watch app/
  aspen kv watch app/ --since 120       first what has changed since revision 120
  aspen kv watch app/ready --count 1    wait until the key changes")]
    Watch(WatchOptions),
    /// Set all keys in a file with lines of KEY=VALUE, or with JSON.
    #[command(after_help = "\
Every line is a pair, with all spaces, \"#\" and quotes that it has.

JSON is objects with a key and a value, one by one or in a list, or what \"kv ls --json\" prints.
A value, or a key, that is no text is {\"base64\": \"...\"}. Times to live and leases are not set.

Examples:
  aspen kv import settings.txt
  aspen --json kv ls app/ --all > app.json && aspen kv import app.json")]
    Import {
        /// The file; "-" for standard input.
        file: PathBuf,
    },
    /// Compare and swap: set a key if it has the expected value. Exit code 1 if it has another one.
    #[command(after_help = "\
Examples:
  aspen kv cas app/leader --new-value me                   only if the key does not exist
  aspen kv cas app/leader --expected me --new-value you
  aspen kv cas app/leader --new-value me --lease 7         goes when the lease ends
  aspen kv cas app/logo --expected-file old.png --file new.png")]
    Cas {
        /// The key.
        key: Key,
        /// The expected value. Without --expected and --expected-file, the key must not exist.
        #[arg(long, value_name = "VALUE", conflicts_with = "expected_file")]
        #[arg(allow_hyphen_values = true)]
        expected: Option<String>,
        /// Read the expected value from a file.
        #[arg(long, value_name = "FILE")]
        expected_file: Option<PathBuf>,
        /// The value to set.
        #[arg(long, value_name = "VALUE")]
        #[arg(required_unless_present = "file", conflicts_with = "file")]
        #[arg(allow_hyphen_values = true)]
        new_value: Option<String>,
        /// Read the value to set from a file, or from standard input if it is "-".
        #[arg(long)]
        file: Option<PathBuf>,
        #[command(flatten)]
        lifetime: LifetimeOptions,
    },
    /// Compare and delete: delete a key if it has the expected value. Exit code 1 if it has another one.
    #[command(after_help = "\
Examples:
  aspen kv cad app/leader --expected me
  aspen kv cad app/logo --expected-file old.png")]
    Cad {
        /// The key.
        key: Key,
        /// The expected value.
        #[arg(long, value_name = "VALUE", conflicts_with = "expected_file")]
        #[arg(required_unless_present = "expected_file", allow_hyphen_values = true)]
        expected: Option<String>,
        /// Read the expected value from a file, or from standard input if it is "-".
        #[arg(long, value_name = "FILE")]
        expected_file: Option<PathBuf>,
    },
    /// Read up to 1,000 keys.
    #[command(after_help = "Example:\n  aspen kv batch-read app/name app/version")]
    BatchRead {
        /// The keys.
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<Key>,
        #[command(flatten)]
        read: ReadOptions,
    },
    /// Set up to 1,000 keys in one transaction.
    #[command(after_help = "\
Example:
  aspen kv batch-write app/name=Aspen app/version=1    the key ends at the first \"=\"")]
    BatchWrite {
        /// The keys and their values.
        #[arg(required = true, value_name = "KEY=VALUE")]
        #[arg(value_parser = parse_assignment)]
        assignments: Vec<(Key, Bytes)>,
    },
    /// Run a transaction: one list of operations if all conditions are true, else another list. Exit code 1
    /// if a condition is false.
    #[command(after_help = TRANSACTION_HELP)]
    Txn {
        /// File with the transaction as JSON; "-" for standard input.
        file: PathBuf,
    },
    /// Delete old versions of keys.
    #[command(after_help = "\
Example:
  aspen kv compact 120 --yes    revisions before 120 can no longer be read")]
    Compact {
        /// Keep this revision and later ones.
        revision: Revision,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}

const TRANSACTION_HELP: &str = r#"The transaction:
  {
    "if":   [ {"key": "app/leader", "value": "me"},
              {"key": "app/epoch", "mod_revision": 120, "relation": "<"} ],
    "then": [ {"set": "app/epoch", "value": "8", "ttl_ms": 60000}, {"delete": "app/old"} ],
    "else": [ {"get": "app/leader"} ]
  }

Each condition names a key and one of value, version, create_revision, mod_revision, exists (true
or false) and number; relation is "=" (the default), "!=", ">" or "<". A key that does not exist has
version and revisions 0, number 0, and no value. Each step is one of set (with value, and ttl_ms or
lease_id), delete, get, get_prefix (with limit), delete_prefix and add (with by, below 0 to subtract:
from 0 to 2^64 - 1, or with "signed": true from -2^63 to 2^63 - 1); steps see those before them. A set
or a deletion with "previous": true tells what was there. A value is text, or {"base64": "..."}. Each of the
three lists may be missing and has at most 1,000 elements.

Examples:
  aspen kv txn move.json
  echo '{"if":[{"key":"k","exists":false}],"then":[{"set":"k","value":"v"}]}' | aspen kv txn -"#;

/// Rejects an invalid batch before the command connects.
fn check(command: &KvCommand) -> Result<(), Failure> {
    match command {
        KvCommand::BatchRead { keys, .. } => check_count(keys.len(), "keys"),
        KvCommand::BatchWrite { assignments } => {
            check_count(assignments.len(), "pairs")?;
            let mut seen = BTreeSet::new();
            match assignments.iter().find(|(key, _)| !seen.insert(key)) {
                Some((key, _)) => Err(Failure::usage(format!(
                    "the key {:?} appears twice; nothing was written",
                    shown_value(key.as_bytes())
                ))),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

fn check_count(count: usize, what: &str) -> Result<(), Failure> {
    if count > MAX_BATCH_OPERATIONS {
        Err(Failure::usage(format!(
            "{count} {what} are given, and a batch has at most {MAX_BATCH_OPERATIONS}"
        )))
    } else {
        Ok(())
    }
}

async fn get(session: &Session, read: ReadKey) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let found = client.send(read.clone()).await?;
    let key = read.key;
    if session.globals.verbose == 0 || found.item.is_none() {
        return value(client, &key, found, session.globals.json).await;
    }
    let origin = GetKeyOrigin { key: key.clone(), revision: Some(found.revision) };
    let origin = match client.send(origin).await {
        // Origins are rows of a system, whose history is shorter than that of the key.
        Err(error) if error.code == aspen_api::ErrorCode::Compacted => "unknown".into(),
        origin => origin?.source.unwrap_or("local".into()),
    };
    let outcome = value(client, &key, found, session.globals.json).await?;
    Ok(outcome.with("origin", &origin).with_note(format!("origin: {origin}")))
}

async fn value(
    client: &Client,
    key: &Key,
    mut found: ReadResult,
    json: bool,
) -> Result<Outcome, Failure> {
    if let Some(item) = &mut found.item
        && let Some(reference) = Reference::of(&item.value)
    {
        if !json {
            // Values can be larger than memory.
            let blobs = ClusterBlobs::open(client, Rights::Read).await?;
            blobs.get(reference.hash, io::stdout()).await?;
            return Ok(Outcome::written());
        }
        if reference.bytes > MAX_JSON_VALUE_BYTES {
            return Err(Failure::usage(format!(
                "the value has {} bytes, too many for JSON; leave out --json to get the value alone",
                reference.bytes
            )));
        }
        let read = |blobs: Blobs| async move { large::get(&blobs, reference).await };
        item.value = with_blobs(client, Rights::Read, read).await?.into();
    }
    Ok(show::got(key, &found))
}

pub(super) async fn run(session: &Session, arguments: KvArguments) -> Result<Outcome, Failure> {
    let KvArguments { hex: is_hex, mut command } = arguments;
    check(&command)?;
    if is_hex {
        hex::decode(&mut command)?;
    }
    if session.globals.json || session.globals.csv {
        session.client_with_dates().await?;
    }
    let client = session.client()?;
    let printer = &session.printer();
    match command {
        KvCommand::Get { key, prefix: true, read } => {
            scan::scan(client, printer, ScanOptions::all_below(&key, read)?).await
        }
        KvCommand::Get { key, prefix: false, read: ReadOptions { consistency, revision } } => {
            get(session, ReadKey { key, consistency: consistency.into(), revision }).await
        }
        KvCommand::Set { key, value, file, lifetime } => {
            match input::any_value(value, file.as_deref())? {
                input::Value::Small(value) => {
                    client.set_with_lifetime(key.clone(), value, given(lifetime)).await?;
                }
                input::Value::Large(value) => {
                    let blobs = ClusterBlobs::open(client, Rights::Write).await?;
                    large::set(client, &blobs, (key.clone(), value), given(lifetime)).await?;
                }
            }
            Ok(Outcome::new(
                json!({ "status": "success", "key": json_value(key.as_bytes()) }),
                "ok",
            ))
        }
        KvCommand::Rm { key, options } if options.prefix => {
            delete::prefix(client, &session.cluster()?.target.ticket, &key, &options).await
        }
        KvCommand::Rm { key, .. } => {
            let key = Key::new(Bytes::copy_from_slice(key.as_bytes()));
            let key = key.map_err(|error| Failure::usage(error.to_string()))?;
            Ok(show::deleted(&key, &client.delete(key.clone()).await?))
        }
        KvCommand::Ls(options) => scan::scan(client, printer, options).await,
        KvCommand::Count { range, read } => scan::count(client, &range, &read).await,
        KvCommand::Changes(options) => scan::changes(client, printer, options).await,
        KvCommand::Watch(options) => watch::watch(client, printer.is_json(), options).await,
        KvCommand::Import { file } => import::run(client, &file, is_hex).await,
        KvCommand::Cas { key, expected, expected_file, new_value, file, lifetime } => {
            let expected = input::value(expected, expected_file.as_deref())?;
            let new_value = input::value(new_value, file.as_deref())?.unwrap_or_default();
            let swap = client.compare_and_swap(key.clone(), expected, new_value, given(lifetime));
            Ok(show::compared(&key, &swap.await?))
        }
        KvCommand::Cad { key, expected, expected_file } => {
            let expected = input::value(expected, expected_file.as_deref())?.unwrap_or_default();
            Ok(show::compared(&key, &client.compare_and_delete(key.clone(), expected).await?))
        }
        KvCommand::BatchRead { keys, read } => {
            let consistency = read.consistency.into();
            let revision = read.revision;
            let request = BatchRead { keys: keys.clone(), consistency, revision };
            Ok(show::batch_read(&keys, &client.send(request).await?))
        }
        KvCommand::BatchWrite { assignments } => {
            let set = |(key, value): (Key, Bytes)| WriteOperation::set(key, value);
            let count = assignments.len();
            client.write(assignments.into_iter().map(set).collect()).await?;
            Ok(show::batch_written(count))
        }
        KvCommand::Txn { file } => {
            let transaction = transaction::parse(&input::document(&file)?)
                .map_err(|text| Failure::usage(format!("{}: {text}", input::named(&file))))?;
            let result = client.send(transaction.clone()).await?;
            Ok(transaction::show(&transaction, &result))
        }
        KvCommand::Compact { revision, yes } => compact(client, revision, yes).await,
    }
}

fn given(options: LifetimeOptions) -> Lifetime {
    match (options.ttl, options.lease) {
        (Some(ttl), _) => Lifetime::Ttl { ttl_ms: ttl.as_millis() as u64 },
        (None, Some(lease_id)) => Lifetime::Lease { lease_id },
        (None, None) => Lifetime::Forever {},
    }
}

async fn compact(client: &Client, revision: Revision, yes: bool) -> Result<Outcome, Failure> {
    if !yes {
        confirm(&format!("Delete the history of all keys before revision {revision}?"))?;
    }
    let oldest = client.send(Compact { revision }).await?.oldest_revision.0;
    let json = json!({ "status": "success", "oldest_revision": oldest });
    Ok(Outcome::new(json, format!("the oldest revision that can be read is {oldest}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(keys: impl IntoIterator<Item = String>) -> KvCommand {
        let pair = |key: String| (key.parse().unwrap(), Bytes::new());
        KvCommand::BatchWrite { assignments: keys.into_iter().map(pair).collect() }
    }

    #[test]
    fn a_batch_names_each_key_once_and_at_most_a_thousand() {
        let keys = |count: usize| (0..count).map(|n| format!("k{n}"));
        assert_eq!(check(&pairs(keys(1_000))), Ok(()));
        let many = check(&pairs(keys(1_001))).unwrap_err();
        assert!(many.message.contains("1001 pairs") && many.message.contains("1000"), "{many:?}");
        let twice = check(&pairs(keys(3).chain(["k1".to_owned()]))).unwrap_err();
        assert!(twice.message.contains("\"k1\" appears twice"), "{twice:?}");
    }
}

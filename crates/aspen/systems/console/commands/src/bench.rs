//! The `aspen bench` commands: measure keys, logs or S3 of a running cluster from this machine.
//!
//! Invariants: a run uses a name with a random suffix, and touches nothing else; it overwrites a bounded set of
//! data; it deletes that data, also after a failure or Ctrl-C.

mod load;

use aspen_api::{Key, KeyValueStore, Prefix};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, Session, columns};
use aspen_import_commands::{OwnBucket, Url, parse_url};
use aspen_logs::{ClusterLogs, Intent};
use clap::{Args, Subcommand};
use net_commands::input::{parse_bytes, parse_time};
use net_commands::{aborted_by_signal, stop_signal};
use net_redex::{Position, Settings};

use self::load::{Load, Measured};

/// Keys that a run overwrites.
const KEYS: u64 = 1_000;
/// Objects that each client of a run overwrites.
const OBJECTS_PER_CLIENT: u64 = 2;
/// Bytes that the log of a run keeps.
const LOG_BYTES: u64 = 256 << 20;
/// Maximum size in bytes of all values that are under way.
const MAX_BYTES_IN_FLIGHT: u64 = 1 << 30;

const RESULT: Columns<Measured> = columns!(|it| {
    operation: it.operation,
    count: it.count,
    count_per_second "PER SECOND": it.per_second(it.count),
    mb_per_second "MB/S": (it.per_second(it.bytes) as f64 / 1e4).round() / 100.0,
    p50_us "P50": it.latency_us(50),
    p99_us "P99": it.latency_us(99),
});

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Requests that are under way at the same time
    #[arg(long, default_value = "16", value_parser = clap::value_parser!(u64).range(1..=256))]
    clients: u64,
    /// How long each operation is measured
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_time)]
    time: std::time::Duration,
    /// Size of each value, event or object [default: 256 bytes, or 1MiB for s3]
    #[arg(long, value_parser = parse_bytes)]
    size: Option<u64>,
    /// Measure only the writes
    #[arg(long)]
    no_reads: bool,
    /// Start of the name of the keys, the log or the bucket. Choose one that your token allows
    #[arg(long, default_value = "bench-")]
    prefix: String,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure writes and reads of keys.
    #[command(after_help = "Examples:\n  aspen bench kv\n  aspen bench kv --clients 1 --time 10s")]
    Kv(Options),
    /// Measure appends to a new log, and read it back.
    #[command(
        after_help = "Examples:\n  aspen bench log\n  aspen bench log --clients 64 --size 1kB"
    )]
    Log(Options),
    /// Measure uploads and downloads at the S3 port, in a new bucket.
    #[command(after_help = "Examples:\n  aspen bench s3\n  aspen bench s3 --size 4kB")]
    S3 {
        #[command(flatten)]
        options: Options,
        /// The address of the cluster's S3 port. By default it comes from the cluster's settings
        #[arg(long, value_name = "URL", value_parser = parse_url)]
        to: Option<Url>,
    },
}

/// The results of a run, and whether its data was deleted.
type Run = (Result<Vec<Measured>, Failure>, Result<(), Failure>);

pub(crate) async fn run(session: &Session, command: BenchCommand) -> Result<Outcome, Failure> {
    let (options, usual_size) = match &command {
        BenchCommand::Kv(options) | BenchCommand::Log(options) => (options, 256),
        BenchCommand::S3 { options, .. } => (options, 1 << 20),
    };
    let size = options.size.unwrap_or(usual_size);
    if size.saturating_mul(options.clients) > MAX_BYTES_IN_FLIGHT {
        return Err(Failure::usage("--size times --clients must be at most 1GiB"));
    }
    let client = session.client()?;
    let seed = client.node().node_id().0 ^ net_clock::now().0;
    let name = &format!("{}{:08x}", options.prefix, seed as u32);
    let load = &Load::new(options, size, seed, session.printer());
    let mut work = std::pin::pin!(async {
        match &command {
            BenchCommand::Kv(_) => keys(client, name, load).await,
            BenchCommand::Log(_) => log(client, name, load).await,
            BenchCommand::S3 { to, .. } => objects(client, (name, to.clone()), load).await,
        }
    });
    let (results, deleted) = tokio::select! {
        run = &mut work => run?,
        Ok(()) = stop_signal() => {
            // Writes that are under way must end before their data is deleted.
            load.stop();
            tokio::select! {
                run = work => run?,
                Err(stopped) = aborted_by_signal() => (Err(stopped), Err(Failure::other("stopped twice"))),
            }
        }
    };
    if let Err(failure) = deleted {
        session.printer().warn(&format!("cannot delete {name}: {}", failure.message));
    }
    let note = format!("{} clients, {} each", options.clients, net_console::size(size));
    Ok(Outcome::list(&RESULT, &results?, "")
        .with("clients", options.clients)
        .with("size_bytes", size)
        .with_note(note))
}

async fn keys(client: &Client, name: &str, load: &Load) -> Result<Run, Failure> {
    let invalid = |error| Failure::usage(format!("--prefix: {error}"));
    let key = |number: u64| Key::new(format!("{name}/{number}")).map_err(invalid);
    let all = Prefix::new(format!("{name}/")).map_err(invalid)?;
    // A run that may not write has nothing to delete.
    client.set(key(0)?, "").await?;
    let measure = async {
        let set = async |number| {
            client.set(key(number % KEYS)?, load.value(number)).await?;
            Ok(load.size)
        };
        let writes = load.measure("set", set).await?;
        let get = async |number: u64| {
            let found = client.get(key(number % writes.count.min(KEYS))?).await?.item;
            let item =
                found.ok_or_else(|| Failure::other(format!("a key of {name} is missing")))?;
            Ok(item.value.len() as u64)
        };
        let reads = load.measure_reads(get).await?;
        Ok([writes].into_iter().chain(reads).collect())
    };
    let results = measure.await;
    Ok((results, client.delete_all(all.into()).await.map(drop).map_err(Failure::from)))
}

async fn log(client: &Client, name: &str, load: &Load) -> Result<Run, Failure> {
    let prefix = Prefix::new(name.to_owned());
    let prefix = prefix.map_err(|error| Failure::usage(format!("--prefix: {error}")))?;
    let wants = vec![
        Intent::Read { prefix: prefix.clone() },
        Intent::Write { prefix: prefix.clone() },
        Intent::Remove { prefix },
    ];
    let logs = ClusterLogs::open(client, wants).await?;
    let settings = Settings { keep_bytes: LOG_BYTES, ..Settings::default() };
    let log = logs.open_or_create(name, settings).await?;
    let measure = async {
        let append = async |number| {
            log.append(load.value(number)).await?;
            Ok(load.size)
        };
        let appends = load.measure("append", append).await?;
        if !load.has_reads {
            return Ok(vec![appends]);
        }
        let mut reads = Measured::begin("read");
        let mut tail = log.read(Position::Start).await?;
        while let Some(events) = tail.next_batch().await {
            load.ensure_running()?;
            let count = events?.len() as u64;
            reads.add(count, count * load.size);
        }
        Ok(vec![appends, reads])
    };
    let results = measure.await;
    Ok((results, logs.remove(name).await.map(drop).map_err(Failure::from)))
}

async fn objects(
    client: &Client,
    (name, address): (&str, Option<Url>),
    load: &Load,
) -> Result<Run, Failure> {
    let bucket = OwnBucket::open(client, address, name, "").await?;
    let count = load.clients * OBJECTS_PER_CLIENT;
    let measure = async {
        let put = async |number: u64| {
            bucket.put(&(number % count).to_string(), load.value(number).into()).await?;
            Ok(load.size)
        };
        let uploads = load.measure("put", put).await?;
        let get = async |number: u64| {
            Ok(bucket.get(&(number % uploads.count.min(count)).to_string()).await?.len() as u64)
        };
        let downloads = load.measure_reads(get).await?;
        Ok([uploads].into_iter().chain(downloads).collect())
    };
    let (results, deleted) = match bucket.create().await {
        Ok(()) => (measure.await, bucket.remove().await),
        Err(failure) => (Err(failure), Ok(())),
    };
    let revoked = bucket.close(client).await;
    Ok((results, deleted.and(revoked)))
}

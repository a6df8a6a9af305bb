//! The `aspen import s3` command. It writes through the cluster's S3 port, with an access key of its own, so
//! rights and quotas are those of any upload. It never deletes an object.

mod bucket;
mod copy;
mod own_bucket;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::Ordering;

use aspen_command::{Exit, Failure, Outcome, Session};
use futures_util::{TryStreamExt, stream};
use net_commands::aborted_by_signal;
use net_types::Progress;
use percent_encoding::percent_decode_str;
use rusty_s3::Credentials;
use serde_json::json;
use url::Url;

use self::bucket::{Bucket, Object};
use self::copy::{Found, Transfer, compare};
pub use self::own_bucket::OwnBucket;
use crate::http::{parse_url, read_authorities};
use crate::limits::{MAX_NAMED_OBJECTS, PARALLEL_COPIES};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The source's access key comes from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Repeat the command to copy what is new.

Examples:
  aspen import s3 https://old:9000/media --dry-run
  aspen import s3 https://s3.eu-west-1.amazonaws.com/media/2026/ --region eu-west-1 --bucket archive")]
pub(crate) struct Options {
    /// The server and the bucket, and optionally a prefix of names: https://HOST/BUCKET/PREFIX.
    #[arg(value_parser = parse_url)]
    #[allow(rustdoc::bare_urls, reason = "this is the help")]
    source: Url,
    /// The bucket in the cluster. By default it has the same name.
    #[arg(long)]
    bucket: Option<String>,
    /// The region of the source.
    #[arg(long, env = "AWS_REGION", default_value = "us-east-1")]
    region: String,
    /// A PEM file with further authorities to trust.
    #[arg(long, env = "AWS_CA_BUNDLE", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The address of the cluster's S3 port. By default it comes from the cluster's settings.
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    to: Option<Url>,
    /// Also replace objects that clients have written here.
    #[arg(long)]
    force: bool,
    /// Count what would be copied, and copy nothing.
    #[arg(long)]
    dry_run: bool,
}

/// The result of one pass over the source.
#[derive(Default)]
struct Counts {
    objects: u64,
    by_checksum: u64,
    /// Objects that need a copy, and their bytes.
    due: u64,
    due_bytes: u64,
    failed: u64,
    /// Keys, each with its reason.
    failures: Vec<(String, String)>,
}

struct Import {
    source: Bucket,
    target: OwnBucket,
    prefix: String,
    is_forced: bool,
    progress: Progress,
}

impl Import {
    async fn visit(&self, object: &Object, copies: bool) -> Result<Found, Failure> {
        let found = compare(&self.target.bucket, object).await?;
        let replaces = match &found {
            Found::Equal | Found::Copied => return Ok(found),
            Found::Other(_) if !self.is_forced => {
                return Err(Failure::other(
                    "a client has written another object here; --force replaces it",
                ));
            }
            Found::Outdated(etag) | Found::Other(etag) => Some(etag.as_str()),
            Found::Missing => None,
        };
        if copies {
            let Self { source, target, progress, .. } = self;
            Transfer { source, target: &target.bucket, object, replaces, progress }.run().await?;
        }
        Ok(found)
    }

    /// Compares each object, and copies it if it differs and `copies`.
    async fn pass(&self, copies: bool) -> Result<Counts, Failure> {
        let objects = stream::try_unfold(self.source.list(&self.prefix), |mut cursor| async {
            Ok::<_, Failure>(cursor.next().await?.map(|object| (object, cursor)))
        });
        let visits =
            objects.map_ok(|object| async move { Ok((self.visit(&object, copies).await, object)) });
        let mut visits = pin!(visits.try_buffer_unordered(PARALLEL_COPIES));
        let mut counts = Counts::default();
        while let Some((found, object)) = visits.try_next().await? {
            counts.objects += 1;
            if !matches!(found, Ok(Found::Missing | Found::Outdated(_) | Found::Other(_)))
                || !copies
            {
                self.progress.done.fetch_add(object.bytes, Ordering::Relaxed);
            }
            match found {
                Ok(Found::Equal) => counts.by_checksum += 1,
                Ok(Found::Copied) => {}
                Ok(_) => {
                    counts.due += 1;
                    counts.due_bytes += object.bytes;
                }
                Err(failure) if failure.exit == Exit::NotConnected => return Err(failure),
                Err(failure) => {
                    counts.failed += 1;
                    counts.failures.push((object.key, failure.message));
                    counts.failures.truncate(MAX_NAMED_OBJECTS);
                }
            }
        }
        Ok(counts)
    }

    /// The number of objects with the prefix, and their bytes.
    async fn measure(&self, bucket: &Bucket) -> Result<(u64, u64), Failure> {
        let mut cursor = bucket.list(&self.prefix);
        let mut sum = (0, 0);
        while let Some(object) = cursor.next().await? {
            sum = (sum.0 + 1, sum.1 + object.bytes);
        }
        Ok(sum)
    }

    async fn run(&self, is_dry: bool, is_quiet: bool) -> Result<Outcome, Failure> {
        self.progress.total.store(self.measure(&self.source).await?.1, Ordering::Relaxed);
        if !self.target.bucket.exists().await? && !is_dry {
            self.target.create().await?;
        }
        let first = net_console::watch(is_quiet, &self.progress, self.pass(!is_dry)).await?;
        let mut lines = Vec::from_iter(
            first.failures.iter().map(|(key, why)| format!("not copied: {key:?}: {why}")),
        );
        let verb = if is_dry { "would copy" } else { "copied" };
        let size = net_console::size(first.due_bytes);
        lines.push(format!("{verb} {} of {} objects ({size})", first.due, first.objects));
        let failures = Vec::from_iter(
            first.failures.iter().map(|(key, why)| json!({ "key": key, "reason": why })),
        );
        let report = json!({
            "is_dry_run": is_dry, "objects": first.objects, "copied": first.due, "copied_bytes": first.due_bytes,
            "failures": failures,
        });
        if is_dry {
            return Ok(Outcome::new(report, lines.join("\n")));
        }
        self.progress.done.store(0, Ordering::Relaxed);
        let last = net_console::watch(is_quiet, &self.progress, self.pass(false)).await?;
        let different = last.due + last.failed;
        let by_size = last.objects - different - last.by_checksum;
        let by_checksum = last.by_checksum;
        lines.push(format!(
            "compared: {by_checksum} equal by checksum, {by_size} by size, {different} different"
        ));
        let surplus = self.measure(&self.target.bucket).await?.0.saturating_sub(last.objects);
        if surplus > 0 {
            lines.push(format!(
                "objects that only the cluster has: {surplus}. An import deletes nothing"
            ));
        }
        if different > first.failed {
            lines.push("the source has changed in the meantime: repeat the import".to_owned());
        }
        let outcome = Outcome::new(report, lines.join("\n"))
            .with("different", different)
            .with("only_here", surplus);
        Ok(if different == 0 { outcome } else { outcome.negative() })
    }
}

pub(crate) async fn run(session: &Session, options: Options) -> Result<Outcome, Failure> {
    let path =
        percent_decode_str(options.source.path().trim_start_matches('/')).decode_utf8_lossy();
    let (name, prefix) = path.split_once('/').unwrap_or((&path, ""));
    if name.is_empty() {
        return Err(Failure::usage(format!("name the bucket too, as in {}media", options.source)));
    }
    let mut server = options.source.clone();
    server.set_path("/");
    let credentials = Credentials::from_env();
    let credentials = credentials.ok_or_else(|| {
        Failure::usage("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the source")
    })?;
    let authorities = read_authorities(options.ca_file.as_deref())?;
    let source = Bucket::new(server, name, &options.region, credentials, &authorities)?;

    let client = session.client()?;
    let target = options.bucket.as_deref().unwrap_or(name);
    let import = Import {
        source,
        target: OwnBucket::open(client, options.to, target, &authorities).await?,
        prefix: prefix.to_owned(),
        is_forced: options.force,
        progress: Progress::default(),
    };
    let result = tokio::select! {
        result = import.run(options.dry_run, session.globals.json || session.globals.quiet) => result,
        Err(failure) = aborted_by_signal() => Err(failure),
    };
    match import.target.close(client).await {
        Ok(()) => result,
        Err(left) => result.map(|outcome| outcome.and_note(&left.message)),
    }
}

//! The options of `aspen job` that define a new job.

use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_api::SHELL_JOBS;
use aspen_blobs::limits::MAX_VALUE_IN_MEMORY;
use aspen_client::Client;
use aspen_command::values::millis;
use aspen_command::{Exit, Failure, Session, input};
use aspen_jobs::shell::{Network, ShellJob};
use aspen_jobs::{IfFailed, JobId, JobOptions, JobType, NewJob, Policy, Priority, Start, Tag};
use aspen_secrets_commands::run::variables;
use aspen_secrets_commands::secrets_call::Secrets;
use bytes::Bytes;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use net_blobs::BlobHash;
use net_commands::input::{parse_duration, parse_time};

/// Where help lists the settings of a job.
const JOB: &str = "Options of the job";

/// Reads one of some values by its name.
pub(super) fn named<T: Copy + Send + Sync + 'static>(
    all: &'static [T],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(all.iter().map(move |one| name(*one))).try_map(move |text| {
        all.iter().copied().find(|one| name(*one) == text).ok_or("unknown value")
    })
}

/// The type of the jobs that the workers of a pool run.
pub fn parse_pool(text: &str) -> Result<JobType, String> {
    let job_type = format!("{SHELL_JOBS}:{text}").parse().ok().filter(|_| !text.is_empty());
    job_type.ok_or_else(|| "expected a name of letters, digits and the characters . _ -".to_owned())
}

/// Parses `NAME=VALUE`.
pub fn parse_variable(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) =
        text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn read(path: &Path, what: &'static str) -> Result<Vec<u8>, Failure> {
    input::read(path, MAX_VALUE_IN_MEMORY as usize, what)
}

#[derive(Debug, Args)]
pub(crate) struct DataOptions {
    /// The input of the job, as JSON. A command gets it on its standard input.
    #[arg(long, value_name = "JSON")]
    data: Option<String>,
    /// Read that input from a file; "-" is standard input.
    #[arg(long, value_name = "PATH", conflicts_with = "data")]
    data_file: Option<PathBuf>,
}

impl DataOptions {
    /// The input as it was given, or nothing.
    pub(super) fn bytes(self) -> Result<Bytes, Failure> {
        let data = match (self.data, self.data_file) {
            (Some(typed), _) => typed.into_bytes(),
            (None, Some(path)) => read(&path, "data")?,
            (None, None) => return Ok(Bytes::new()),
        };
        match serde_json::from_slice::<serde::de::IgnoredAny>(&data) {
            Ok(_) => Ok(data.into()),
            Err(error) => Err(Failure::usage(format!(
                "the data is not JSON ({error}). Text needs quotes of its own: --data '\"text\"'"
            ))),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct CommandOptions {
    /// A script or a WebAssembly module. It is sent with the job. A script without "#!" runs in /bin/sh.
    #[arg(long, value_name = "PATH")]
    file: Option<PathBuf>,
    /// A secret whose fields become environment variables; can be repeated. The log hides their values.
    #[arg(long = "secrets", value_name = "PATH")]
    secrets: Vec<String>,
    /// An environment variable; can be repeated. It is stored as plain text.
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_variable)]
    env: Vec<(String, String)>,
    /// Run on a worker of this pool.
    #[arg(long, value_name = "NAME", value_parser = parse_pool)]
    pool: Option<JobType>,
    /// The system in which the command runs: a folder, a tar archive, or the hash of a blob with such an
    /// archive.
    #[arg(long, value_name = "PATH|HASH")]
    image: Option<PathBuf>,
    /// "host" asks for the network of the worker's machine [default in a sandbox: none]
    #[arg(long, value_name = "host|none")]
    network: Option<Network>,
    #[command(flatten)]
    pub(super) data: DataOptions,
    /// The command; with --file, the arguments of the script.
    #[arg(last = true, value_name = "COMMAND")]
    args: Vec<String>,
}

impl CommandOptions {
    /// Whether there are options that only commands have.
    fn has_shell_options(&self) -> bool {
        !(self.secrets.is_empty()
            && self.env.is_empty()
            && self.pool.is_none()
            && self.image.is_none()
            && self.network.is_none()
            && self.args.is_empty())
    }

    /// Whether there is anything but data.
    pub(super) fn is_given(&self) -> bool {
        self.file.is_some() || self.has_shell_options()
    }

    /// The hash of the image. A path is stored first, unless the job `starts_late`.
    async fn image(&self, client: &Client, starts_late: bool) -> Result<Option<String>, Failure> {
        let Some(path) = &self.image else { return Ok(None) };
        let hash = path.to_str().and_then(|text| text.parse::<BlobHash>().ok());
        match hash {
            Some(hash) => Ok(Some(hash.to_string())),
            None if starts_late => Err(Failure::usage(
                "the cluster keeps the image of a path for one day only. Store a tar archive of it with \
                 `aspen blob put`, and pass its hash to --image",
            )),
            None => Ok(Some(aspen_worker::store_image(client, path).await?)),
        }
    }

    /// The job, with default settings.
    pub(super) async fn job(self, session: &Session, starts_late: bool) -> Result<NewJob, Failure> {
        let file = Bytes::from(
            self.file.as_deref().map(|path| read(path, "file")).transpose()?.unwrap_or_default(),
        );
        if file.starts_with(b"\0asm") {
            if self.has_shell_options() {
                return Err(Failure::usage("a WebAssembly job takes its input from --data alone"));
            }
            return Ok(NewJob { file, ..NewJob::new(JobType::wasm(), self.data.bytes()?) });
        }
        match (&self.file, file.is_empty()) {
            (Some(path), true) => {
                return Err(Failure::usage(format!("{} is empty", input::named(path))));
            }
            (None, _) if self.args.is_empty() => {
                return Err(Failure::usage("pass a script with --file, or a command after --"));
            }
            _ => {}
        }
        if !self.secrets.is_empty() {
            // A wrong path shows now, and not at the worker in the middle of the night.
            let read = async {
                variables(&Secrets::of(session)?, "secret", &self.secrets, "", None).await
            };
            match read.await {
                Err(failure) if failure.exit != Exit::Denied => return Err(failure),
                // The token of the worker counts.
                Ok(_) | Err(_) => {}
            }
        }
        let image = self.image(session.client()?, starts_late).await?;
        let mut input = String::from_utf8_lossy(&self.data.bytes()?).into_owned();
        // Scripts read it with `read`, which needs the end of a line.
        if !input.is_empty() && !input.ends_with('\n') {
            input.push('\n');
        }
        let job = ShellJob {
            image,
            network: self.network,
            args: self.args,
            env: self.env.into_iter().collect(),
            secrets: self.secrets,
            input,
            ..ShellJob::default()
        };
        Ok(NewJob { file, ..NewJob::new(self.pool.unwrap_or_else(JobType::shell), job.to_data()) })
    }
}

/// The options of a new job.
#[derive(Debug, Args)]
pub struct Settings {
    /// Workers take jobs of a higher priority first.
    #[arg(long, help_heading = JOB, default_value = "normal")]
    #[arg(value_parser = named(Priority::ALL, Priority::name))]
    priority: Priority,
    /// Further attempts after a failure [default: as the worker says, or 0]
    #[arg(long, help_heading = JOB, value_name = "COUNT")]
    retries: Option<u32>,
    /// Time for one attempt. --timeout only limits how long this tool waits for the cluster.
    #[arg(long, help_heading = JOB, value_name = "TIME", value_parser = parse_time)]
    time_limit: Option<Duration>,
    /// Wait before the first retry. It doubles with each further one [default: 1s]
    #[arg(long, help_heading = JOB, value_name = "TIME", value_parser = parse_duration)]
    backoff: Option<Duration>,
    /// The longest wait before a retry [default: 10m]
    #[arg(long, help_heading = JOB, value_name = "TIME", value_parser = parse_duration)]
    max_backoff: Option<Duration>,
    /// Lost workers in a row after which the job fails. They use up no retry [default: as the worker says, or
    /// 3]
    #[arg(long, help_heading = JOB, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    max_crashes: Option<u32>,
    /// A word by which `job ls --tag` finds the job; can be repeated.
    #[arg(long = "tag", help_heading = JOB, value_name = "TAG")]
    tags: Vec<Tag>,
    /// Jobs of one type with the same key run one at a time, in order.
    #[arg(long, help_heading = JOB, value_name = "KEY")]
    order_key: Option<String>,
    /// Jobs of one type with the same key share the limit of `job limit --per-key`.
    #[arg(long, help_heading = JOB, value_name = "KEY")]
    limit_key: Option<String>,
}

impl Settings {
    /// The job with these settings.
    pub fn of(self, job: NewJob) -> NewJob {
        let policy = Policy {
            retries: self.retries,
            timeout_ms: self.time_limit.map(millis),
            backoff_ms: self.backoff.map(millis),
            max_backoff_ms: self.max_backoff.map(millis),
            max_crashes: self.max_crashes,
        };
        let options = JobOptions {
            priority: self.priority,
            policy,
            tags: self.tags,
            order_key: self.order_key,
            limit_key: self.limit_key,
            traceparent: None,
        };
        NewJob { options, ..job }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Timing {
    /// Start after this time.
    #[arg(long, help_heading = JOB, value_name = "TIME", value_parser = parse_duration)]
    delay: Option<Duration>,
    /// Start once this job has completed; can be repeated.
    #[arg(long, help_heading = JOB, value_name = "ID")]
    after: Vec<JobId>,
    /// What becomes of the job if such a job fails or is cancelled.
    #[arg(long, help_heading = JOB, default_value = "fail", requires = "after")]
    #[arg(value_parser = named(IfFailed::ALL, IfFailed::name))]
    if_failed: IfFailed,
    /// If a job of this type with this key is kept, use that job and submit none.
    #[arg(long, help_heading = JOB, value_name = "KEY")]
    idempotency_key: Option<String>,
}

impl Timing {
    /// Whether the job waits for much of the day for which the cluster keeps an image.
    pub(super) fn is_late(&self) -> bool {
        self.delay > Some(Duration::from_secs(12 * 3_600))
    }

    /// The job with this start.
    pub(super) fn of(self, job: NewJob) -> NewJob {
        let Self { delay, after, if_failed, idempotency_key } = self;
        let start = Start::After { delay_ms: delay.map_or(0, millis) };
        NewJob { start, after, if_failed, idempotency_key, ..job }
    }
}

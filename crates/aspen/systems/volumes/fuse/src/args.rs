//! The arguments of `aspen mount`, and the settings that result from them.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use aspen_api::Prefix;
use clap::Parser;
use fuser::MountOption;
use net_commands::input::parse_time;
use net_types::Failure;

use crate::fstab;
use crate::limits::MAX_TIMEOUT;

const EXAMPLES: &str = "\
Examples:
  aspen mount shared /mnt/shared          a volume from `aspen volume create shared`
  aspen mount keys:app/ /mnt/config
  fusermount3 -u /mnt/shared              unmount

In /etc/fstab:
  volume:shared  /mnt/shared  fuse.aspen  _netdev,allow_other,ticket=/etc/aspen/shared.login  0 0
  keys:app/      /mnt/config  fuse.aspen  _netdev,ro,ticket=/etc/aspen/config.login           0 0";

#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
pub(crate) struct Cli {
    /// The name of a volume, or keys:PREFIX for the keys with a prefix.
    #[arg(value_parser = parse_source)]
    source: Source,
    /// The folder in which the files appear.
    #[arg(value_name = "FOLDER")]
    mount_point: PathBuf,
    /// Reject all changes.
    #[arg(long)]
    read_only: bool,
    /// Let other users of this machine use the files, as their permissions allow.
    #[arg(long)]
    allow_other: bool,
    /// Stay in the foreground, and log to stderr. Ctrl-C unmounts.
    #[arg(short, long)]
    pub(crate) foreground: bool,
    /// Options as in /etc/fstab, such as noexec or allow_suid, with commas between them.
    #[arg(short, long, value_delimiter = ',')]
    options: Vec<String>,
    /// The cluster: a file with a ticket or a login that only you can read. Default: ASPEN_TICKET, which may
    /// also be the text, or else the current context.
    #[arg(long, value_name = "FILE")]
    ticket: Option<String>,
    /// Use this context instead of the current one. Default: ASPEN_CONTEXT.
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// A file with a token that only you can read. Replace the file to renew the token. Default: ASPEN_TOKEN,
    /// which may also be the text, or else the token of the login.
    #[arg(long, value_name = "FILE")]
    token: Option<String>,
    /// Time after which a call fails with EIO if the cluster does not answer. Default: calls wait until the
    /// cluster returns, or until a signal ends their program.
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    /// Append the log to this file. Default: a file in ~/.local/state/aspen-mount, or in /var/log/aspen-mount
    /// for root.
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,
    /// Check the options, and mount nothing.
    #[arg(long, conflicts_with = "json")]
    pub(crate) dry_run: bool,
    /// Print the process id and the log file as JSON; errors are JSON on stderr.
    #[arg(long)]
    json: bool,
}

/// What is mounted.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Keys(Prefix),
    Volume(String),
}

/// As the first field of `/etc/fstab`, so that `mount -a` recognises a mounted line.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keys(prefix) => write!(f, "keys:{}", String::from_utf8_lossy(prefix.as_bytes())),
            Self::Volume(name) => write!(f, "volume:{name}"),
        }
    }
}

/// The flags and the mount options together.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) source: Source,
    pub(crate) mount_point: PathBuf,
    pub(crate) is_read_only: bool,
    pub(crate) allows_others: bool,
    /// Options that the kernel enforces, where they differ from the defaults.
    pub(crate) kernel: Vec<MountOption>,
    pub(crate) ticket: Option<String>,
    pub(crate) context: Option<String>,
    pub(crate) token: Option<String>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) log_file: Option<PathBuf>,
}

impl Cli {
    pub(crate) fn settings(self) -> Result<Settings, Failure> {
        let mut settings = Settings {
            source: self.source,
            mount_point: self.mount_point,
            is_read_only: false,
            allows_others: self.allow_other,
            kernel: Vec::new(),
            ticket: self.ticket,
            context: self.context,
            token: self.token,
            timeout: self.timeout,
            log_file: self.log_file,
        };
        for option in &self.options {
            fstab::apply(option, &mut settings).map_err(Failure::usage)?;
        }
        settings.is_read_only |= self.read_only;
        if settings.ticket.is_some() && settings.context.is_some() {
            return Err(Failure::usage("give a context or a ticket, not both"));
        }
        Ok(settings)
    }
}

pub(crate) fn parse_timeout(text: &str) -> Result<Duration, String> {
    Some(parse_time(text)?).filter(|time| *time <= MAX_TIMEOUT).ok_or("at most 1h".to_owned())
}

fn parse_source(text: &str) -> Result<Source, String> {
    match text.split_once(':') {
        Some(("keys", prefix)) => parse_prefix(prefix).map(Source::Keys),
        Some(("volume", name)) => Ok(Source::Volume(name.to_owned())),
        Some(_) => Err("write keys:PREFIX or volume:NAME".to_owned()),
        None => Ok(Source::Volume(text.to_owned())),
    }
}

fn parse_prefix(text: &str) -> Result<Prefix, String> {
    if text.ends_with(char::is_alphanumeric) {
        return Err(format!("end the prefix with a separator, as in {text}/"));
    }
    Prefix::new(text.to_owned()).map_err(|error| error.to_string())
}

//! `aspen import etcd`: makes the keys and leases of a cluster equal to those of an etcd, or of its snapshot.
//!
//! Invariants: etcd gets only reads; a key that a client has changed in the cluster stays, unless the user
//! passes `--force`.

mod bolt;
mod grpc;
mod leases;
mod limits;
mod proto;
mod report;
mod server;
mod snapshot;
mod source;
mod target;
mod transfer;

use std::path::PathBuf;

use aspen_api::{Prefix, SecretText};
use aspen_client::Client;
use aspen_command::{Entry, Failure, Outcome, Printer, Session};
use clap::Args;

use self::report::Status;
use self::source::Source;
pub use self::transfer::INTERRUPTED;

const EXAMPLES: &str = "\
Begin the cluster with `aspen init --from-etcd`, so that its revisions are above those of etcd. This command
repeats that import: it writes what has changed, deletes what etcd has deleted, and compares both sides.

Examples:
  aspen import etcd https://old:2379 --cacert ca.crt --cert client.crt --key client.key --follow
  aspen import etcd snapshot.db
  aspen import etcd http://old:2379 --prefix /service/ --allow-lower-revision    into a cluster in use";

/// How to read an etcd. Flags and variables have the names that `etcdctl` uses.
#[derive(Clone, Debug, Args)]
pub struct EtcdOptions {
    /// After the copy, apply the changes of etcd until Ctrl-C. Then catch up and compare
    #[arg(long, requires = "from_etcd")]
    follow: bool,
    /// Copy only the keys of etcd that start with this, and their leases
    #[arg(long, requires = "from_etcd")]
    prefix: Option<Prefix>,
    /// The authority that has signed the certificate of etcd [default: those of the system]
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// A client certificate for etcd
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE")]
    cert: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE")]
    key: Option<PathBuf>,
    /// A user of etcd who may read the keys. The password can also be in `ETCDCTL_PASSWORD`
    #[arg(long, env = "ETCDCTL_USER", hide_env_values = true, value_name = "NAME[:PASSWORD]", value_parser = secret)]
    user: Option<SecretText>,
}

fn secret(text: &str) -> Result<SecretText, std::convert::Infallible> {
    Ok(SecretText::new(text.to_owned()))
}

/// An import from etcd.
#[derive(Clone, Debug, Args)]
pub struct EtcdImport {
    /// URLs of etcd, separated by commas, or a file from `etcdctl snapshot save`
    #[arg(id = "from_etcd", env = "ETCDCTL_ENDPOINTS", value_name = "SOURCE")]
    source: String,
    #[command(flatten)]
    options: EtcdOptions,
    /// Also replace or delete keys that clients, or an import from another etcd, have written in this cluster
    #[arg(long = "force")]
    overwrite: bool,
    /// Import into a cluster that did not begin above the revision of etcd. You must then restart all clients
    #[arg(long)]
    allow_lower_revision: bool,
}

pub(crate) fn entry() -> Entry {
    let run = async |session: &Session, import: EtcdImport| {
        let printer = session.printer();
        transfer::run(&import, session.client()?, Status::new(&printer, session.globals.quiet))
            .await
    };
    Entry::arguments("import etcd", "Copy keys and leases from etcd, or from its snapshot", run)
        .examples(EXAMPLES)
}

impl EtcdImport {
    /// An import that overrides no check.
    pub fn new(source: String, options: EtcdOptions) -> Self {
        Self { source, options, overwrite: false, allow_lower_revision: false }
    }

    /// Checks that the source can be read, and returns its revision.
    #[net_task::boxed(?Send)]
    pub async fn revision(&self) -> Result<u64, Failure> {
        Ok(Source::open(self).await?.head().await?.revision)
    }

    /// Copies, follows and compares. It handles Ctrl-C and SIGTERM itself.
    #[net_task::boxed(?Send)]
    pub async fn run(&self, client: &Client, printer: &Printer) -> Result<Outcome, Failure> {
        transfer::run(self, client, Status::new(printer, false)).await
    }

    fn prefix(&self) -> Prefix {
        self.options.prefix.clone().unwrap_or_default()
    }
}

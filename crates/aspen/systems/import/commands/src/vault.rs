//! The `aspen import vault` command.
//!
//! A pass (`pass.rs`) lists the items of the source (`survey.rs`), and compares each with the cluster
//! (`item.rs`). A dry run is one pass. An import is a pass that copies, and a second one that only compares.

mod authority;
mod item;
mod kv;
mod ledger;
mod pass;
mod pki;
mod report;
mod side;
mod survey;
mod transit;

use std::path::PathBuf;

use aspen_command::{Exit, Failure, Outcome, Session};
use aspen_secrets_commands::secrets_call::Secrets;
use net_commands::aborted_by_signal;
use url::Url;

use self::ledger::Ledger;
use self::pass::{Import, Mode};
use self::side::{Side, Source};
use crate::http::{Http, parse_url, read_authorities};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The source's token comes from VAULT_TOKEN, or from `vault login`. It must read and list all paths.
Repeat the command to copy what has changed. The exit code is 1 if something differs at the end.

Examples:
  aspen import vault https://old:8200 --dry-run
  VAULT_TOKEN=$OLD_TOKEN aspen import vault https://old:8200 --ca-file old-ca.pem")]
pub(crate) struct Options {
    /// The address of the Vault.
    #[arg(value_parser = parse_url)]
    source: Url,
    /// A PEM file with further authorities to trust.
    #[arg(long, env = "VAULT_CACERT", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The namespace to copy.
    #[arg(long, env = "VAULT_NAMESPACE")]
    namespace: Option<String>,
    /// Replace the cluster's own item at this path, or all below it if it ends with a slash; can be repeated.
    #[arg(long, value_name = "PATH")]
    force: Vec<String>,
    /// List what moves and what cannot, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

fn source_token() -> Result<String, Failure> {
    let saved = || std::fs::read_to_string(std::env::home_dir()?.join(".vault-token")).ok();
    let token = std::env::var("VAULT_TOKEN").ok().filter(|token| !token.is_empty()).or_else(saved);
    let missing =
        || Failure::usage("set VAULT_TOKEN to a token of the source, or run `vault login` there");
    token.map(|token| token.trim().to_owned()).ok_or_else(missing)
}

async fn import(session: &Session, options: Options) -> Result<Outcome, Failure> {
    let cluster = Secrets::without_variable(session)?;
    let own = Side::Cluster(&cluster).read("sys/auth").await?;
    let source = Source {
        http: Http::new(&read_authorities(options.ca_file.as_deref())?)?,
        address: options.source,
        token: source_token()?,
        namespace: options.namespace,
    };
    let address = source.address.as_str().trim_end_matches('/');
    let logins = Side::Source(&source).read("sys/auth").await.map_err(|mut failure| {
        if failure.exit == Exit::Denied {
            failure.message +=
                ". Set VAULT_TOKEN to a token of the source that reads and lists all paths";
        }
        failure
    })?;
    // This random name identifies a Vault, or a namespace, at any address.
    let id = &logins["token/"]["accessor"];
    if id.is_null() {
        return Err(Failure::usage(format!(
            "there is no Vault at {address}: pass its address without a path"
        )));
    }
    if *id == own["token/"]["accessor"] {
        return Err(Failure::usage(format!(
            "{address} is this cluster: pass the address of the old Vault"
        )));
    }
    let import = Import {
        source: Side::Source(&source),
        cluster: &cluster,
        ledger: Ledger::new(&cluster, id),
        forced: options.force,
        is_quiet: session.globals.json || session.globals.quiet,
    };
    if options.dry_run {
        return Ok(import.pass(Mode::Plan).await?.outcome(address, true));
    }
    import.ledger.create().await?;
    let copying = import.pass(Mode::Copy).await?;
    Ok(import.pass(Mode::Compare).await?.after(copying).outcome(address, false))
}

pub(crate) async fn run(session: &Session, options: Options) -> Result<Outcome, Failure> {
    tokio::select! {
        result = Box::pin(import(session, options)) => result,
        Err(failure) = aborted_by_signal() => Err(failure),
    }
}

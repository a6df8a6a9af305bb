//! The `aspen secret pki` command: a certificate authority.

mod files;

use std::path::PathBuf;

use aspen_command::{Failure, Outcome, Session, Text};
use aspen_secrets::Operation;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::secret::shown;
use super::secrets_call::Secrets;

/// Which certificate authority.
#[derive(Debug, Args)]
pub(crate) struct Mount {
    /// The mount: an engine "pki".
    #[arg(long, default_value = "pki")]
    mount: String,
}

impl Mount {
    fn under(&self, path: &str) -> String {
        format!("{}/{path}", self.mount.trim_matches('/'))
    }
}

/// What a role allows.
#[derive(Debug, Args)]
pub(crate) struct RoleOptions {
    /// Allow this domain and all names below it; can be repeated.
    #[arg(long = "allow", value_name = "DOMAIN", required = true)]
    domains: Vec<String>,
    /// Allow wildcards too, such as *.example.com.
    #[arg(long)]
    wildcards: bool,
    /// Allow all IP addresses too.
    #[arg(long)]
    ips: bool,
    /// Longest lifetime of a certificate, such as 720h [default: 10 years]
    #[arg(long, value_name = "TIME")]
    max_ttl: Option<String>,
}

/// What a certificate is for.
#[derive(Debug, Args)]
pub(crate) struct IssueOptions {
    /// The role that allows the names.
    role: String,
    /// Host names and IP addresses.
    #[arg(required = true)]
    names: Vec<String>,
    /// Lifetime, such as 720h [default: that of the role, or 90 days]
    #[arg(long, value_name = "TIME")]
    ttl: Option<String>,
    /// Write cert.pem, key.pem and ca.pem into this folder, in place of older ones. By default, print all.
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum PkiCommand {
    /// Create the certificate authority, and print its certificate.
    #[command(after_help = "\
The key stays in the cluster. Install the certificate where programs look for trusted authorities.

Example:
  aspen secret pki root --name \"Team CA\" > ca.pem")]
    Root {
        #[command(flatten)]
        mount: Mount,
        /// The name of the authority.
        #[arg(long)]
        name: String,
        /// Lifetime, such as 87600h [default: 10 years]
        #[arg(long, value_name = "TIME")]
        ttl: Option<String>,
    },
    /// Create or replace a role. It says which certificates a caller gets.
    #[command(after_help = "\
Examples:
  aspen secret pki role web --allow example.com --max-ttl 2160h
  aspen secret pki role dev --allow localhost --ips")]
    Role {
        #[command(flatten)]
        mount: Mount,
        /// The role's name.
        name: String,
        #[command(flatten)]
        options: RoleOptions,
    },
    /// Issue a certificate with a new key.
    #[command(after_help = "\
The cluster does not store the key. cert.pem has the certificate and those above it, as servers
want it.

Examples:
  aspen secret pki issue web api.example.com --out ./tls
  aspen secret pki issue web db.example.com db-1.example.com --ttl 720h --out ./tls")]
    Issue {
        #[command(flatten)]
        mount: Mount,
        #[command(flatten)]
        options: IssueOptions,
    },
    /// List the serial numbers of issued certificates.
    #[command(after_help = "Example:\n  aspen secret pki ls")]
    Ls {
        #[command(flatten)]
        mount: Mount,
    },
    /// Print an issued certificate.
    #[command(after_help = "Example:\n  aspen secret pki show 5d:0e:6f:... | openssl x509 -text")]
    Show {
        #[command(flatten)]
        mount: Mount,
        /// The serial number.
        serial: String,
    },
    /// Revoke a certificate. Programs that read the authority's list reject it.
    #[command(after_help = "\
Example:
  aspen secret pki revoke 5d:0e:6f:...      the serial number, as \"secret pki issue\" and \"secret pki ls\" print it")]
    Revoke {
        #[command(flatten)]
        mount: Mount,
        /// The serial number.
        serial: String,
    },
    /// Print the certificate of the authority.
    #[command(after_help = "Example:\n  aspen secret pki ca > ca.pem")]
    Ca {
        #[command(flatten)]
        mount: Mount,
    },
}

pub(super) async fn run(session: &Session, command: PkiCommand) -> Result<Outcome, Failure> {
    let secrets = Secrets::of(session)?;
    match command {
        PkiCommand::Root { mount, name, ttl } => {
            // A further root would not become the default, and so sign nothing.
            if secrets.call(Operation::Read, &mount.under("cert/ca"), json!({})).await.is_ok() {
                return Err(Failure::usage(
                    "there is a certificate authority already: print it with `aspen secret pki ca`",
                ));
            }
            let arguments = json!({ "common_name": name, "ttl": ttl });
            let path = mount.under("root/generate/internal");
            let root = secrets.call(Operation::Write, &path, arguments).await?;
            let certificate = shown(&root["certificate"]);
            Ok(Outcome::new(root, certificate))
        }
        PkiCommand::Role { mount, name, options } => {
            let arguments = json!({
                "allowed_domains": options.domains,
                "allow_bare_domains": true,
                "allow_subdomains": true,
                "allow_wildcard_certificates": options.wildcards,
                "allow_ip_sans": options.ips,
                // A certificate for addresses alone has no common name.
                "require_cn": !options.ips,
                "allow_localhost": false,
                "max_ttl": options.max_ttl,
            });
            secrets
                .call(Operation::Write, &mount.under(&format!("roles/{name}")), arguments)
                .await?;
            Ok(Outcome::new(json!({ "status": "success", "role": name }), "written"))
        }
        PkiCommand::Issue { mount, options } => issue(&secrets, &mount, &options).await,
        PkiCommand::Ls { mount } => {
            let serials = secrets.list(&mount.under("certs")).await?;
            Ok(Outcome::plain_list("serial_number", &serials, "no certificates"))
        }
        PkiCommand::Show { mount, serial } => {
            let path = mount.under(&format!("cert/{serial}"));
            let answer = secrets.call(Operation::Read, &path, json!({})).await?;
            let is_revoked = answer["revocation_time"].as_u64().is_some_and(|time| time > 0);
            let note = is_revoked.then(|| "this certificate is revoked".to_owned());
            let certificate = shown(&answer["certificate"]);
            Ok(Outcome { note, ..Outcome::new(answer, certificate) })
        }
        PkiCommand::Revoke { mount, serial } => {
            let arguments = json!({ "serial_number": serial });
            let answer = secrets.call(Operation::Write, &mount.under("revoke"), arguments).await?;
            Ok(Outcome::new(answer, "revoked"))
        }
        PkiCommand::Ca { mount } => {
            let answer = secrets.call(Operation::Read, &mount.under("cert/ca"), json!({})).await?;
            let certificate = shown(&answer["certificate"]);
            Ok(Outcome::new(json!({ "certificate": certificate }), certificate))
        }
    }
}

async fn issue(
    secrets: &Secrets<'_>,
    mount: &Mount,
    options: &IssueOptions,
) -> Result<Outcome, Failure> {
    if let Some(folder) = &options.out {
        // A certificate that cannot be written would be lost.
        files::prepare(folder)?;
    }
    let (addresses, hosts): (Vec<_>, Vec<_>) =
        options.names.iter().partition(|name| name.parse::<std::net::IpAddr>().is_ok());
    let arguments = json!({
        "common_name": hosts.first(),
        "alt_names": hosts.get(1..),
        "ip_sans": addresses,
        "ttl": options.ttl,
        "private_key_format": "pkcs8",
    });
    let path = mount.under(&format!("issue/{}", options.role));
    let issued = secrets.call(Operation::Write, &path, arguments).await?;
    let files = files::Files::new(&issued);
    let Some(folder) = &options.out else {
        let text = format!("{}{}", files.key, files.certificate);
        return Ok(Outcome::new(issued, text.trim_end()));
    };
    let written = files.write(folder)?;
    let serial = shown(&issued["serial_number"]);
    let json = json!({
        "status": "success",
        "serial_number": serial,
        "expiration": issued["expiration"],
        "files": written,
    });
    let lines: Vec<_> =
        written.iter().cloned().chain([format!("serial number {serial}")]).collect();
    Ok(Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") })
}

/// The certificates above an issued one, the nearest first.
fn chain(issued: &Value) -> Vec<&str> {
    issued["ca_chain"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

//! The `aspen support-bundle` command: one archive with the health, settings, versions, metrics and logs of all
//! members.
//!
//! It is needed most when the cluster is broken. So each part has a time limit of its own, and a part that
//! fails is named in the archive and on the terminal.
//!
//! Invariant: no request here returns a value, a token or a ticket. All text still passes [`redact`], since
//! a log may quote its input.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_api::agents::GetAgentMetrics;
use aspen_api::cluster::{GetMetrics, GetNodeInfo};
use aspen_api::status::GetRecentLog;
use aspen_command::members::{agents, known_members};
use aspen_command::{Failure, Outcome, Session};
use clap::Args;
use flate2::write::GzEncoder;
use futures_util::future::{FutureExt, LocalBoxFuture, join_all};
use serde_json::json;
use tokio::time::timeout;

use super::args::ClusterCommand;
use crate::settings::{self, SettingsCommand};

/// Time for each part. The health waits six seconds for a silent member.
const PART_TIMEOUT: Duration = Duration::from_secs(15);
/// Tokens, tickets, logins, invitations and recovery keys are longer, and usual names are shorter.
const MIN_CREDENTIAL_BYTES: usize = 48;

#[derive(Args)]
#[command(after_help = "\
Examples:
  aspen support-bundle
  aspen support-bundle incident.tar.gz

It needs an administrator, and also works without a majority. The archive has no values, tokens or keys for
encryption. It has addresses, and the names of machines, people, logs and other things: read it before you publish it.")]
pub(crate) struct SupportBundle {
    /// The archive. An existing file is replaced
    #[arg(default_value = "aspen-support.tar.gz")]
    file: PathBuf,
}

/// A path in the archive, and the request for its text.
type Part<'a> = (String, LocalBoxFuture<'a, Result<String, Failure>>);

fn printed(outcome: Outcome) -> String {
    let note = outcome.note.clone();
    format!("{:#}\n", outcome.with("note", note).json)
}

async fn parts(session: &Session) -> Result<Vec<Part<'_>>, Failure> {
    let client = session.client()?;
    let told = known_members(client).await?;
    let cluster = |command| super::run(session, command).map(|it| it.map(printed)).boxed_local();
    let settings = settings::run(client, SettingsCommand::Ls { all: false });
    let mut parts = vec![
        ("status.json".to_owned(), cluster(ClusterCommand::Status)),
        (
            "health.json".to_owned(),
            cluster(ClusterCommand::Health { node: None, without: Vec::new() }),
        ),
        ("settings.json".to_owned(), settings.map(|it| it.map(printed)).boxed_local()),
    ];
    // Without the list, `status.json` is missing too, and that is reported.
    let agents =
        timeout(PART_TIMEOUT, agents(client)).await.ok().and_then(Result::ok).unwrap_or_default();
    let told = told.with_agents(&agents);
    for member in &told.state.nodes {
        let name = told.name(member.node_id).replace('/', "-");
        let mut add = |file, text| parts.push((format!("members/{name}/{file}"), text));
        if member.is_agent() {
            let metrics = client.send(GetAgentMetrics { key: member.addr.entity_id });
            add("metrics.txt", metrics.map(|it| Ok(it?.text)).boxed_local());
            let failure = Failure::other("read the log of an agent on its machine");
            add("log.txt", std::future::ready(Err(failure)).boxed_local());
            continue;
        }
        let addr = member.addr.clone();
        let version = async move {
            let info = client.send_to(&addr, GetNodeInfo {}).await?;
            Ok(format!("aspen {}, feature level {}\n", info.version, info.top_level))
        };
        add("version.txt", version.boxed_local());
        let addr = member.addr.clone();
        add(
            "metrics.txt",
            async move { Ok(client.send_to(&addr, GetMetrics {}).await?.text) }.boxed_local(),
        );
        let addr = member.addr.clone();
        add(
            "log.txt",
            async move { Ok(client.send_to(&addr, GetRecentLog {}).await?.text) }.boxed_local(),
        );
    }
    Ok(parts)
}

pub(crate) async fn run(
    session: &Session,
    SupportBundle { file }: SupportBundle,
) -> Result<Outcome, Failure> {
    let (paths, requests): (Vec<_>, Vec<_>) = parts(session).await?.into_iter().unzip();
    let answers =
        join_all(requests.into_iter().map(|request| timeout(PART_TIMEOUT, request))).await;
    let mut files = Vec::new();
    let mut missing = Vec::new();
    for (path, answer) in paths.into_iter().zip(answers) {
        match answer {
            Ok(Ok(text)) => files.push((path, text)),
            Ok(Err(failure)) => missing.push(format!("{path}: {failure}")),
            Err(_) => missing.push(format!("{path}: no answer in time")),
        }
    }
    let lines: String = missing.iter().flat_map(|line| ["missing: ", line, "\n"]).collect();
    let about = format!("made by aspen {}\n{lines}", env!("CARGO_PKG_VERSION"));
    files.push(("about.txt".to_owned(), about));
    let name = file.display().to_string();
    write(&file, &files)
        .map_err(|error| Failure::usage(format!("cannot write {name}: {error}")))?;
    let note = format!("{lines}the archive has addresses and names; read it before you publish it");
    Ok(Outcome::new(json!({ "file": name, "missing": missing }), &name).with_note(note))
}

fn write(file: &Path, files: &[(String, String)]) -> io::Result<()> {
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(file)?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, flate2::Compression::default()));
    for (path, text) in files {
        let text = redact(text);
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(net_clock::since_epoch().as_secs());
        archive.append_data(&mut header, format!("aspen-support/{path}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish().map(drop)
}

/// Hides credentials, and all of a URL but its host. The path of a webhook is often its secret.
fn redact(text: &str) -> String {
    let mut redacted = String::with_capacity(text.len());
    let is_separator = |c: char| c.is_whitespace() || "\"'`\\".contains(c);
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        if let Some((scheme, rest)) = word.split_once("://") {
            // A password may have a slash, so the user's part ends at the last `@`.
            let rest = rest.rsplit('@').next().unwrap_or(rest);
            let host = rest.split(['/', '?', '#']).next().unwrap_or(rest);
            let more = if rest.len() > host.len() + 1 { "/REDACTED" } else { "" };
            redacted.extend([scheme, "://", host, more]);
        } else if let Some(start) = credential_in(word) {
            redacted.extend([&word[..start], "REDACTED"]);
        } else {
            redacted.push_str(word);
        }
        redacted.push_str(&piece[word.len()..]);
    }
    redacted
}

/// Where a credential begins.
fn credential_in(word: &str) -> Option<usize> {
    let is_long = |(start, _): &(usize, &str)| {
        let text =
            word[*start..].bytes().take_while(|it| it.is_ascii_alphanumeric() || *it == b'-');
        text.count() >= MIN_CREDENTIAL_BYTES
    };
    let ours = word.match_indices("aspen").find(is_long).map(|(start, _)| start);
    ours.or_else(|| word.find("hvs."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_and_the_secret_parts_of_urls_are_hidden() {
        let secret = "a".repeat(52);
        for (text, expected) in [
            (format!("token=aspentoken{secret} peer=db-1\n"), "token=REDACTED peer=db-1\n"),
            (format!("\"aspen-recovery-{secret}\""), "\"REDACTED\""),
            ("bad hvs.Ab1".to_owned(), "bad REDACTED"),
            (
                "url=https://bob:p/w@chat.example/T1?k=2 x".to_owned(),
                "url=https://chat.example/REDACTED x",
            ),
        ] {
            assert_eq!(redact(&text), expected);
        }
        let plain = "aspen_backup_last_success_timestamp_seconds{at=\"http://é:7080\"} 1\n";
        assert_eq!(redact(plain), plain);
    }
}

//! The `aspen plugin logs` command: what a plugin has logged on all nodes, in the order of time.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use aspen_api::cluster::{GetMembers, Machine, member_name};
use aspen_api::{ApiError, ErrorCode, MemberId};
use aspen_client::Client;
use aspen_command::values::shown_value;
use aspen_command::{Failure, Outcome, Text};
use aspen_plugin_api::requests::{LogLine, PluginLog, ReadPluginLog};
use clap::Args;
use net_commands::list_json;
use net_types::{UnixMillis, visible};
use serde_json::{Value, json};

use super::nodes::{MemberResults, ask_all};

/// Time between two looks at the logs.
const LOOK: Duration = Duration::from_millis(500);

/// Whose log is shown.
#[derive(Debug, Args)]
pub(crate) struct Logs {
    /// The plugin.
    name: String,
    /// Show new lines until interrupted.
    #[arg(long, short)]
    follow: bool,
}

type Lines = Vec<(MemberId, LogLine)>;

pub(super) async fn run(client: &Client, options: Logs, is_json: bool) -> Result<Outcome, Failure> {
    let machines = client.send(GetMembers { asker: None }).await?.machines;
    let mut known = Known::default();
    let first = known.read(client, &options.name).await?;
    if !options.follow {
        let json = list_json(first.iter().map(line_json).collect());
        let lines: Vec<_> = first.iter().map(|it| line(it, &machines)).collect();
        return Ok(Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") });
    }
    let mut lines = first;
    loop {
        if let Err(error) = write(&lines, &machines, is_json) {
            return aspen_command::streamed(Err(error));
        }
        tokio::time::sleep(LOOK).await;
        lines = known.read(client, &options.name).await?;
    }
}

/// The number of the last line that is known of each node.
#[derive(Default)]
struct Known(BTreeMap<MemberId, u64>);

impl Known {
    /// The lines that are new, on all nodes.
    async fn read(&mut self, client: &Client, name: &str) -> Result<Lines, Failure> {
        // The last known line comes again, unless the node has started again and counts from 1.
        let request = |node| {
            let after = self.0.get(&node).map_or(0, |known| known.saturating_sub(1));
            ReadPluginLog { name: name.to_owned(), after }
        };
        let answers = ask_all(client, request).await?;
        Ok(self.merge(answers)?)
    }

    fn merge(&mut self, answers: MemberResults<PluginLog>) -> Result<Lines, ApiError> {
        let mut lines = Lines::new();
        let mut fault = None;
        let mut has_answer = false;
        for (node, answer) in answers {
            match answer {
                Ok(log) => {
                    has_answer = true;
                    let known = self.0.insert(node, log.lines.last().map_or(0, |last| last.number));
                    let is_new = |line: &LogLine| line.number > known.unwrap_or(0);
                    lines.extend(log.lines.into_iter().filter(is_new).map(|line| (node, line)));
                }
                // A node that refuses says more than a silent one.
                Err(error) if error.code != ErrorCode::Timeout => fault = Some(error),
                Err(error) => fault = fault.or(Some(error)),
            }
        }
        lines.sort_by_key(|(node, line)| (line.at_ms, *node, line.number));
        match fault {
            Some(fault) if !has_answer => Err(fault),
            _ => Ok(lines),
        }
    }
}

fn line_json((node, line): &(MemberId, LogLine)) -> Value {
    json!({ "node_id": node.0, "at_ms": line.at_ms, "level": line.level, "text": line.text })
}

fn line((node, line): &(MemberId, LogLine), machines: &[Machine]) -> String {
    let at = humantime::format_rfc3339_millis(net_clock::date(UnixMillis(line.at_ms)));
    format!(
        "{at}\t{}\t{}\t{}",
        member_name(*node, machines),
        line.level,
        shown_value(line.text.as_bytes())
    )
}

fn write(lines: &Lines, machines: &[Machine], is_json: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for one in lines {
        let text = if is_json { line_json(one).to_string() } else { line(one, machines) };
        writeln!(out, "{}", visible(&text))?;
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn log(lines: &[(u64, u64)]) -> Result<PluginLog, ApiError> {
        let line = |(number, at_ms): &(u64, u64)| LogLine {
            number: *number,
            at_ms: *at_ms,
            level: "info".into(),
            text: "x".into(),
        };
        Ok(PluginLog { lines: lines.iter().map(line).collect() })
    }

    #[test]
    fn lines_come_once_and_by_time() {
        let mut known = Known::default();
        let silent = ApiError::new(ErrorCode::Timeout, "silent");
        let mut merge = |one, two| {
            let answers = [(MemberId(1), one), (MemberId(2), two)].into_iter().collect();
            let lines = known.merge(answers)?;
            Ok::<_, ApiError>(
                lines.iter().map(|(node, line)| (node.0, line.number)).collect::<Vec<_>>(),
            )
        };
        assert_eq!(
            merge(log(&[(1, 10), (2, 30)]), log(&[(7, 20)])),
            Ok(vec![(1, 1), (2, 7), (1, 2)])
        );
        assert_eq!(merge(log(&[(2, 30), (3, 40)]), log(&[(7, 20)])), Ok(vec![(1, 3)]));
        // The second node starts again, and counts from 1.
        assert_eq!(merge(Err(silent.clone()), log(&[])), Ok(vec![]));
        assert_eq!(merge(log(&[(3, 40)]), log(&[(1, 50)])), Ok(vec![(2, 1)]));
        let unknown = ApiError::new(ErrorCode::NotFound, "no such plugin");
        assert_eq!(merge(Err(unknown.clone()), Err(silent)), Err(unknown));
    }

    #[test]
    fn a_line_says_where_and_when() {
        let found = log(&[(1, 1_000)]).unwrap().lines.remove(0);
        assert_eq!(line(&(MemberId(2), found), &[]), "1970-01-01T00:00:01.000Z\tnode-2\tinfo\tx");
    }
}

//! The commands of operators. They run in `aspen`, so programs get the same checks, previews
//! and signatures as people do.
//!
//! Invariants: no shell reads an argument, and no value becomes an option; credentials are in no argument; a
//! command whose results are dropped is killed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::process::Stdio;

use futures_util::stream;
use net_types::Exit;
use serde_json::Value as Tree;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdout, Command};
use tokio::task::JoinHandle;

use crate::limits::{MAX_COMMAND_ERROR_BYTES, MAX_COMMAND_RESULT_BYTES};
use crate::{Error, ErrorKind, Items, Json, Node, operations};

/// Runs commands against one mesh or cluster.
pub struct Operator {
    /// The name or the path of `aspen`.
    pub program: String,
    /// Options of each command.
    pub options: Vec<OsString>,
    /// Variables of each command; `None` removes one.
    pub environment: Vec<(&'static str, Option<String>)>,
    /// The command that prints the verdict.
    pub health: [&'static str; 2],
}

/// A command that prints one JSON document in each line.
struct Running {
    child: Child,
    results: BufReader<ChildStdout>,
    errors: JoinHandle<Vec<u8>>,
}

fn invalid(message: String) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

fn broken(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Internal, format!("cannot read the result of the command: {error}"))
}

/// Adds an option: `drain_for` becomes `--drain-for`, and a list repeats it.
fn add_option(command: &mut Command, name: &str, value: &Tree) -> Result<(), Error> {
    let flag = format!("--{}", name.trim_end_matches('_').replace('_', "-"));
    match value {
        Tree::Null | Tree::Bool(false) => command,
        Tree::Bool(true) => command.arg(flag),
        Tree::String(text) => command.arg(format!("{flag}={text}")),
        Tree::Number(number) => command.arg(format!("{flag}={number}")),
        Tree::Array(all) => return all.iter().try_for_each(|one| add_option(command, name, one)),
        Tree::Object(_) => return Err(invalid(format!("the option {name} cannot be an object"))),
    };
    Ok(())
}

async fn last_bytes(mut errors: ChildStderr) -> Vec<u8> {
    let mut kept = Vec::new();
    while errors.read_buf(&mut kept).await.is_ok_and(|count| count > 0) {
        kept.drain(..kept.len().saturating_sub(MAX_COMMAND_ERROR_BYTES));
    }
    kept
}

fn kind_of(code: Option<i32>) -> ErrorKind {
    let kinds = [
        (Exit::Failed, ErrorKind::CallFailed),
        (Exit::Usage, ErrorKind::InvalidArgument),
        (Exit::NotFound, ErrorKind::NotFound),
        (Exit::Exists, ErrorKind::Conflict),
        (Exit::Denied, ErrorKind::Denied),
        (Exit::NotConnected, ErrorKind::Unavailable),
        (Exit::Unavailable, ErrorKind::Unavailable),
        (Exit::Timeout, ErrorKind::TimedOut),
    ];
    let found = kinds.iter().find(|(exit, _)| code == Some(exit.code().into()));
    found.map_or(ErrorKind::Internal, |(_, kind)| *kind)
}

impl Running {
    /// The next result, or `None` after a success.
    async fn next(&mut self) -> Result<Option<Json>, Error> {
        let mut line = Vec::new();
        let mut results = (&mut self.results).take(MAX_COMMAND_RESULT_BYTES);
        if results.read_until(b'\n', &mut line).await.map_err(broken)? > 0 {
            serde_json::from_slice::<serde::de::IgnoredAny>(&line).map_err(broken)?;
            return Ok(Some(Json(line.into())));
        }
        let status = self.child.wait().await.map_err(broken)?;
        if status.success() {
            return Ok(None);
        }
        let errors = (&mut self.errors).await.map_err(broken)?;
        let errors = String::from_utf8_lossy(&errors);
        let error: Tree = errors
            .lines()
            .rev()
            .find_map(|line| serde_json::from_str(line).ok())
            .unwrap_or_default();
        let unexplained = || format!("the command failed ({status}) {}", errors.trim());
        let message = error["message"].as_str().map_or_else(unexplained, str::to_owned);
        Err(Error::new(kind_of(status.code()), message)
            .with_code(error["code"].as_str().unwrap_or_default()))
    }
}

impl Operator {
    fn start(&self, words: &[String], options: &BTreeMap<String, Tree>) -> Result<Running, Error> {
        if let Some(word) = words.iter().find(|word| word.starts_with('-')) {
            return Err(invalid(format!("the word {word:?} begins with -. Pass options by name")));
        }
        let mut command = Command::new(&self.program);
        command.arg("--json").args(&self.options).args(words);
        options.iter().try_for_each(|(name, value)| add_option(&mut command, name, value))?;
        for (name, value) in &self.environment {
            command.env_remove(name).envs(value.iter().map(|value| (name, value)));
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().map_err(|error: io::Error| {
            Error::new(ErrorKind::Unavailable, format!("cannot run {}: {error}", self.program))
                .with_hint("Install it, or pass its path as program")
        })?;
        let (results, errors) = child
            .stdout
            .take()
            .zip(child.stderr.take())
            .ok_or_else(|| broken("it has no output"))?;
        Ok(Running {
            child,
            results: BufReader::new(results),
            errors: net_task::spawn(last_bytes(errors)),
        })
    }
}

operations! {
    "Operator": Operator as operator {
        run(words: Vec<String>, options: Json) => {
            let mut running = operator.start(&words, &options.parse()?)?;
            let mut last = None;
            while let Some(result) = running.next().await? {
                last = Some(result);
            }
            Ok(last)
        };
        stream(words: Vec<String>, options: Json) => {
            let running = operator.start(&words, &options.parse()?)?;
            Ok(Items::new(stream::unfold(running, |mut running| async {
                Some((running.next().await.transpose()?, running))
            })))
        };
        // A bad verdict is a result too, although the command then fails.
        health() => operator.start(&operator.health.map(str::to_owned), &BTreeMap::new())?.next().await;
    }
}

impl Node {
    pub(crate) fn operator(
        &self,
        identity: Option<String>,
        program: Option<String>,
    ) -> Result<Operator, Error> {
        self.full_mesh()?;
        let mut options = vec!["--config-dir".into(), self.machine()?.folder().into()];
        options.extend(identity.map(|name| OsString::from(format!("--identity={name}"))));
        let program = program.unwrap_or_else(|| "aspen".to_owned());
        let environment = vec![
            ("ASPEN_CONTEXT", Some("mesh".to_owned())),
            ("ASPEN_TICKET", None),
            ("ASPEN_LOGIN", None),
        ];
        Ok(Operator { program, options, environment, health: ["mesh", "health"] })
    }
}

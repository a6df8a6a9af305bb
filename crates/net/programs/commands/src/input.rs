//! Reads the input of CLI commands: arguments, files, lines of stdin, and answers to prompts.

use std::fs::File;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use data_encoding::BASE64;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::{Exit, Failure};

/// Bytes as JSON: a text, or an object if they are none.
pub fn text_or_base64(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!({ "base64": BASE64.encode(bytes) }),
    }
}

/// The failure of reading a file, a folder or stdin.
pub fn unreadable(what: &str, error: &io::Error) -> Failure {
    Failure::usage(format!("cannot read {what}: {error}"))
}

/// An argument, or what comes on stdin if that is `-`.
pub fn text_of(argument: &str) -> Result<String, Failure> {
    match argument {
        "-" => io::read_to_string(io::stdin()).map_err(|error| unreadable("stdin", &error)),
        text => Ok(text.to_owned()),
    }
}

/// The context that questions are about, once the command has chosen it.
pub static CONTEXT: OnceLock<String> = OnceLock::new();

/// Fails unless a person at the terminal says yes.
pub fn confirm(question: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(
            "cannot ask for confirmation without a terminal. Pass --yes to confirm",
        ));
    }
    let context = CONTEXT.get().map(|name| format!("In the context {name}: ")).unwrap_or_default();
    let asked = write!(io::stderr(), "{context}{question} [y/N] ");
    let mut answer = String::new();
    let read = asked.and_then(|()| io::stdin().read_line(&mut answer));
    read.map_err(|error| Failure::other(format!("cannot ask: {error}")))?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::new(Exit::Declined, "cancelled; nothing was changed")),
    }
}

/// A duration, such as 30s, 5m or 100ms.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let example = |_| "expected a time with a unit, such as 30s, 5m or 100ms".to_owned();
    humantime::parse_duration(text).map_err(example)
}

/// A duration above zero.
pub fn parse_time(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("the time must be longer than 0".to_owned()),
        time => Ok(time),
    }
}

/// A duration of whole seconds.
pub fn parse_seconds(text: &str) -> Result<u64, String> {
    match parse_duration(text)? {
        time if time.subsec_nanos() == 0 => Ok(time.as_secs()),
        _ => Err("expected whole seconds".to_owned()),
    }
}

/// Bytes, with a unit such as MB or GiB.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match &text[digits.len()..].to_ascii_lowercase()[..] {
        "" | "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "k" | "kib" => 1 << 10,
        "m" | "mib" => 1 << 20,
        "g" | "gib" => 1 << 30,
        "t" | "tib" => 1 << 40,
        _ => return Err("use a unit such as MB or GiB".to_owned()),
    };
    let number: u64 = digits.parse().map_err(|_| "expected a size such as 500MB".to_owned())?;
    number.checked_mul(unit).filter(|bytes| *bytes > 0).ok_or_else(|| "invalid size".to_owned())
}

/// The bytes of a file, or of stdin; one more than `limit` at most.
pub fn read_file(path: &Path, limit: usize) -> Result<Vec<u8>, Failure> {
    let read = |input: &mut dyn Read| {
        let mut event = Vec::new();
        input.take(limit as u64 + 1).read_to_end(&mut event).map(|_| event)
    };
    let event = if path.as_os_str() == "-" {
        read(&mut io::stdin())
    } else {
        File::open(path).and_then(|mut file| read(&mut file))
    };
    event.map_err(|error| unreadable(&path.display().to_string(), &error))
}

/// The lines of stdin, read on a thread of their own, which ends with the process.
pub fn stdin_lines(limit: usize) -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (tell, lines) = mpsc::channel(64);
    std::thread::spawn(move || {
        let mut input = io::stdin().lock();
        while let Some(line) = next_line(&mut input, limit).transpose() {
            let is_over = line.is_err();
            if tell.blocking_send(line).is_err() || is_over {
                return;
            }
        }
    });
    lines
}

/// A line without its end, of any bytes; one more than `limit` at most.
fn next_line(input: &mut impl BufRead, limit: usize) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    input.take(limit as u64 + 1).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    }
    Ok(Some(line))
}

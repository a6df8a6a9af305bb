//! Why a command failed, and the exit codes of all command-line programs. Scripts rely on the codes: their
//! meaning never changes.
//!
//! [`Failure`] stands below all error types, so that each crate says which exit code its own errors have.

use core::fmt;

/// A command that could not run, or got no result.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    /// The exit code of the program.
    pub exit: Exit,
    /// A stable word for programs, which `--json` prints.
    pub code: &'static str,
    /// What failed, why, and what to do.
    pub message: String,
}

impl Failure {
    /// A failure whose code is the name of its exit code.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, code: exit.name(), message: message.into() }
    }

    /// A failure that no other exit code describes.
    pub fn other(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// An invalid argument, file or setting.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// The thing that the command names does not exist.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Exit::NotFound, message)
    }

    /// No node can serve the request now.
    pub fn not_connected(message: impl Into<String>) -> Self {
        Self::new(Exit::NotConnected, message)
    }

    /// The result cannot be written. The command may have had its effect.
    pub fn output(why: impl fmt::Display) -> Self {
        Self { code: "OUTPUT_FAILED", ..Self::other(format!("cannot write the result: {why}")) }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl core::error::Error for Failure {}

/// How a program ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Done.
    Done,
    /// It failed, or a condition is false.
    Failed,
    /// An argument, file or setting is invalid.
    Usage,
    /// What was named is not there.
    NotFound,
    /// It exists already.
    Exists,
    /// The caller may not do this.
    Denied,
    /// No node was reached that can serve the request now.
    NotConnected,
    /// There was no answer in time.
    Timeout,
    /// The user declined a question.
    Declined,
    /// The node does not support this.
    Unavailable,
    /// The exit code of a command that the program ran.
    Command(u8),
}

impl Exit {
    /// The number that the shell sees.
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Exists => 4,
            Self::Denied => 5,
            Self::NotConnected => 6,
            Self::Timeout => 7,
            Self::Declined => 8,
            Self::Unavailable => 9,
            Self::Command(code) => code,
        }
    }

    /// The word for it in JSON, where a program has none that says more.
    pub fn name(self) -> &'static str {
        match self {
            Self::Done => "DONE",
            Self::Failed | Self::Command(_) => "FAILED",
            Self::Usage => "USAGE",
            Self::NotFound => "NOT_FOUND",
            Self::Exists => "EXISTS",
            Self::Denied => "FORBIDDEN",
            Self::NotConnected => "NOT_CONNECTED",
            Self::Timeout => "TIMEOUT",
            Self::Declined => "DECLINED",
            Self::Unavailable => "UNSUPPORTED",
        }
    }
}

/// The table of exit codes, for `--help`.
pub const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  failed, or a condition is false; see the message
  2  invalid argument, file or setting
  3  not found
  4  already exists
  5  permission denied
  6  no node is running, or none can serve the request now
  7  timeout; the message says if a write may have been applied
  8  you declined a question
  9  the node does not support this";

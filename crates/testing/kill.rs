//! Sends signals to processes. Test binaries include this file with `#[path]`.

use std::process::Command;

/// The shell's `kill`, without arguments yet. Small systems have no program of that name.
pub(crate) fn kill() -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "kill \"$@\"", "kill"]);
    command
}

//! Runs a command with a deadline. Its process group and its temporary files end with it.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

const POLL: Duration = Duration::from_millis(50);
/// Time for processes to end after a signal.
const GRACE: Duration = Duration::from_secs(5);
const MAX_REASON_CHARS: usize = 160;

/// Returns the command's output, which is also in the file `log`, or the reason of its failure.
pub(super) fn run(
    command: Command,
    log: &Path,
    deadline: Duration,
    stop: &AtomicBool,
) -> Result<String, String> {
    let failed = |error| format!("cannot run it: {error}");
    let status = supervise(command, log, deadline, stop).map_err(failed)?;
    let output = String::from_utf8_lossy(&fs::read(log).map_err(failed)?).into_owned();
    match status {
        Some(status) if status.success() => Ok(output),
        Some(status) => Err(status.code().and(reason(&output)).unwrap_or(status.to_string())),
        None => Err(format!("no result within {} s", deadline.as_secs())),
    }
}

fn supervise(
    mut command: Command,
    log: &Path,
    deadline: Duration,
    stop: &AtomicBool,
) -> io::Result<Option<ExitStatus>> {
    let folder = tempfile::tempdir()?;
    let log = File::create(log)?;
    // Some peers run as another user.
    fs::set_permissions(&folder, Permissions::from_mode(0o1777))?;
    command.env("TMPDIR", folder.path()).process_group(0);
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let mut group = Group(command.spawn()?);
    let begun = Instant::now();
    loop {
        let status = group.0.try_wait()?;
        if status.is_some() || begun.elapsed() >= deadline || stop.load(Ordering::Relaxed) {
            return Ok(status);
        }
        std::thread::sleep(POLL);
    }
}

/// The leader of a process group.
struct Group(Child);

impl Drop for Group {
    fn drop(&mut self) {
        let group = Pid::from_child(&self.0);
        // Scripts in Python clean up only after SIGINT.
        for signal in [Signal::INT, Signal::TERM, Signal::KILL] {
            let _ = kill_process_group(group, signal);
            let sent = Instant::now();
            while sent.elapsed() < GRACE {
                let _ = self.0.try_wait();
                if test_kill_process_group(group).is_err() {
                    return;
                }
                std::thread::sleep(POLL);
            }
        }
    }
}

/// The message of the first panic, or the last line. It gets published, so paths and URLs are left out.
fn reason(output: &str) -> Option<String> {
    let panic = output.lines().skip_while(|line| !line.contains("panicked at")).nth(1);
    let line = panic.or(output.lines().rfind(|line| !line.trim().is_empty()))?;
    let is_local = |word: &str| {
        word.contains("://") || word.split(['"', '\'', '`', '(', '=']).any(|it| it.starts_with('/'))
    };
    let words: Vec<_> =
        line.split_whitespace().map(|it| if is_local(it) { ".." } else { it }).collect();
    Some(words.join(" ").chars().take(MAX_REASON_CHARS).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, seconds: u64) -> Result<String, String> {
        let mut command = Command::new("sh");
        let log = tempfile::NamedTempFile::new().unwrap();
        command.args(["-c", script]);
        run(command, log.path(), Duration::from_secs(seconds), &AtomicBool::new(false))
    }

    #[test]
    fn a_failure_has_a_reason() {
        let script = "echo panicked at x; echo no /home/a/b here >&2; echo note; exit 1";
        assert_eq!(shell(script, 600).unwrap_err(), "no .. here");
        assert_eq!(shell("exec sleep 600", 0).unwrap_err(), "no result within 0 s");
    }

    #[test]
    fn temporary_files_end_with_the_command() {
        let path = shell("mktemp", 600).unwrap();
        assert!(path.starts_with('/') && !Path::new(path.trim()).exists());
    }
}

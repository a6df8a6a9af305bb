//! Moves `aspen mount` to the background: the program starts itself again, and waits until that child has
//! mounted.
//!
//! Until then the child shares the caller's output and signals, so errors and Ctrl-C work as in the foreground.
//! Its stdin is a socket, to which it writes one byte when it is ready.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use net_types::Failure;

/// The variable that marks the child.
const CHILD: &str = "ASPEN_FUSE_CHILD";

pub(crate) fn is_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

fn failed(error: io::Error) -> Failure {
    Failure::other(format!("cannot continue in the background: {error}. Try --foreground"))
}

/// Starts the child. Returns success once it has mounted, or else its exit code.
pub(crate) fn start() -> Result<ExitCode, Failure> {
    let (mut ours, theirs) = UnixStream::pair().map_err(failed)?;
    let mut words = std::env::args_os();
    let mut child = Command::new(std::env::current_exe().map_err(failed)?)
        .arg0(words.next().unwrap_or_default())
        .args(words)
        .env(CHILD, "1")
        .stdin(OwnedFd::from(theirs))
        .spawn()
        .map_err(failed)?;
    if ours.read_exact(&mut [0]).is_ok() {
        return Ok(ExitCode::SUCCESS);
    }
    let status = child.wait().map_err(failed)?;
    match status.code().and_then(|code| u8::try_from(code).ok()) {
        Some(code @ 1..) => Ok(code.into()),
        _ => Err(failed(io::Error::other(status.to_string()))),
    }
}

/// In the child: leaves the caller's terminal, pipes and folder, and lets the parent return.
pub(crate) fn detach() -> Result<(), Failure> {
    let leave = || -> io::Result<()> {
        let null = File::options().read(true).write(true).open("/dev/null")?;
        rustix::process::setsid()?;
        std::env::set_current_dir("/")?;
        rustix::stdio::dup2_stdout(&null)?;
        rustix::io::write(io::stdin(), &[1])?;
        Ok(rustix::stdio::dup2_stdin(&null)?)
    };
    if is_child() { leave().map_err(failed) } else { Ok(()) }
}

//! The serial ports of a job's virtual machine.
//!
//! | Port | Carries |
//! |---|---|
//! | 1 | the standard input of the guest's keeper. Closing it stops the job |
//! | 2 | the job's output |
//! | 3 | three lines: an empty one after the boot, the bytes of output, and the keeper's report |
//!
//! The guest never shuts down, since QEMU would drop output that still waits. The keeper kills it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use aspen_jobs::limits::MAX_JOB_VALUE_BYTES;

use crate::keeper::watch::Guest;
use crate::keeper::{Ending, Report};
use crate::limits::{MAX_GUEST_REPORT_BYTES, MAX_RUN_AGAIN_DELAY};

/// The keeper's ends of the ports.
pub(super) struct Ports([UnixStream; 3]);

/// A guest that boots or runs.
pub(super) struct Connected {
    leash: UnixStream,
    copier: JoinHandle<()>,
    reader: JoinHandle<Result<Report, String>>,
}

impl Ports {
    /// Also returns the ends for QEMU.
    pub(super) fn new() -> io::Result<(Self, [UnixStream; 3])> {
        let [a, b, c] = [UnixStream::pair()?, UnixStream::pair()?, UnixStream::pair()?];
        Ok((Self([a.0, b.0, c.0]), [a.1, b.1, c.1]))
    }

    pub(super) fn connect(
        self,
        mut orders: impl Read + Send + 'static,
        boot_time: Duration,
    ) -> io::Result<Connected> {
        let Self([leash, output, report]) = self;
        let mut sender = leash.try_clone()?;
        let copied = Arc::new(AtomicU64::new(0));
        spawn(move || io::copy(&mut orders, &mut sender));
        let counter = Arc::clone(&copied);
        let copier = spawn(move || copy_output(output, &counter));
        let reader = spawn(move || {
            let (bytes, report) = read_report(&report, boot_time)?;
            while copied.load(Ordering::Relaxed) < bytes {
                sleep(Duration::from_millis(10));
            }
            Ok(report)
        });
        Ok(Connected { leash, copier, reader })
    }
}

fn copy_output(mut port: UnixStream, copied: &AtomicU64) {
    let mut buffer = vec![0; 64 << 10];
    let mut log = io::stdout();
    while let Ok(read @ 1..) = port.read(&mut buffer) {
        // A worker that has stopped reading also stops the job.
        let _ = log.write_all(&buffer[..read]).and_then(|()| log.flush());
        copied.fetch_add(read as u64, Ordering::Relaxed);
    }
    copied.store(u64::MAX, Ordering::Relaxed);
}

/// Returns the bytes of output and the report, or what has happened to the machine.
fn read_report(port: &UnixStream, boot_time: Duration) -> Result<(u64, Report), String> {
    let mut lines = BufReader::new(port.take(MAX_GUEST_REPORT_BYTES)).lines();
    let mut next = |time| match port.set_read_timeout(time).and_then(|()| lines.next().transpose())
    {
        Ok(Some(line)) => Ok(line),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(format!("has not booted within {} s", boot_time.as_secs()))
        }
        Ok(None) | Err(_) => Err("has ended".to_owned()),
    };
    next(Some(boot_time))?;
    let bytes = next(None)?.parse().ok();
    let report = serde_json::from_str(&next(None)?).ok();
    let is_valid = |report: &Report| match report {
        Ok(Ending::Completed(text)) | Err(text) => text.len() <= MAX_JOB_VALUE_BYTES,
        Ok(Ending::RunAgain(delay)) => *delay <= MAX_RUN_AGAIN_DELAY,
        Ok(Ending::Lost(_)) => false,
    };
    bytes.zip(report.filter(is_valid)).ok_or_else(|| "has sent no valid report".to_owned())
}

impl Connected {
    /// The report, or what has happened to the machine. Call it after QEMU has ended.
    pub(super) fn report(self) -> Result<Report, String> {
        let _ = self.copier.join();
        self.reader.join().unwrap_or_else(|_| Err("cannot be read".to_owned()))
    }
}

impl Guest for Connected {
    fn terminate(&self) {
        let _ = self.leash.shutdown(Shutdown::Both);
    }

    fn is_over(&self) -> bool {
        self.reader.is_finished()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn read(mut sent: impl Read + Send + 'static) -> Result<u64, String> {
        let (port, mut guest) = UnixStream::pair().unwrap();
        spawn(move || io::copy(&mut sent, &mut guest));
        read_report(&port, Duration::from_secs(600)).map(|(bytes, _)| bytes)
    }

    #[test]
    fn a_guest_cannot_report_more_than_a_job() {
        let again = |secs: u64| {
            let report: Report = Ok(Ending::RunAgain(Duration::from_secs(secs)));
            read(io::Cursor::new(format!("\n7\n{}\n", serde_json::to_string(&report).unwrap())))
        };
        assert_eq!([again(1), again(u64::MAX)], [Ok(7), Err("has sent no valid report".into())]);
        assert_eq!(read(io::repeat(b'x')), Err("has ended".into()));
    }
}

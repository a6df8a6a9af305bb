//! Keeps the end of the program's log in memory, so that an operator can fetch it from another machine.

use std::collections::VecDeque;
use std::io::{self, Write, stderr};
use std::sync::Mutex;

use net_types::lock;

/// Maximum number of bytes of the log that stay in memory.
const MAX_RECENT_BYTES: usize = 512 << 10;

static RECENT: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());

/// Writes lines to stderr, and keeps them.
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        keep(&mut lock(&RECENT), console::strip_ansi_codes(&text).as_bytes(), MAX_RECENT_BYTES);
        stderr().write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        stderr().flush()
    }
}

/// Appends lines, and drops the oldest lines beyond `limit` bytes.
fn keep(recent: &mut VecDeque<u8>, lines: &[u8], limit: usize) {
    recent.extend(lines);
    while recent.len() > limit {
        let end = recent.iter().position(|byte| *byte == b'\n').unwrap_or(recent.len() - 1);
        recent.drain(..=end);
    }
}

/// The last lines that [`start_logs`](crate::start_logs) has written: up to 512 KiB, without colours.
pub fn recent_log() -> String {
    String::from_utf8_lossy(lock(&RECENT).make_contiguous()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_lines_stay() {
        let mut recent = VecDeque::new();
        ["one\n", "two\n", "three\n"].iter().for_each(|it| keep(&mut recent, it.as_bytes(), 12));
        assert_eq!(recent, b"two\nthree\n");
        keep(&mut recent, b"a line above the limit", 12);
        assert!(recent.is_empty());
    }
}

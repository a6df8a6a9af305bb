//! A real terminal in which tests run a program. The tests of both programs use it too.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Time for a screen to be as it should.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A window of tmux, with a server of its own that ends with it.
pub(crate) struct Terminal(PathBuf);

impl Drop for Terminal {
    fn drop(&mut self) {
        self.tmux(&["kill-server"]);
    }
}

impl Terminal {
    /// Runs a line of the shell in a terminal of 80 columns and 24 lines. When it has ended, the screen says
    /// `it ended with` and the exit code.
    pub(crate) fn open(folder: &Path, line: &str) -> Self {
        let terminal = Self(folder.join("tmux"));
        let line = format!("{line}; echo it ended with $?; read end");
        terminal.tmux(&["-f", "/dev/null", "new-session", "-d", "-x", "80", "-y", "24", &line]);
        terminal
    }

    fn tmux(&self, args: &[&str]) -> String {
        let mut command = Command::new("tmux");
        let ran = command.arg("-u").arg("-S").arg(&self.0).args(args).output();
        let ran = ran.expect("tmux is missing. `cargo xtask test deck` installs it");
        String::from_utf8_lossy(&ran.stdout).into_owned()
    }

    /// Presses keys, named as tmux does: `Enter`, `Escape`, `C-c`, or text.
    pub(crate) fn press(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }

    pub(crate) fn resize(&self, columns: u32, lines: u32) {
        let columns = columns.to_string();
        let lines = lines.to_string();
        self.tmux(&["resize-window", "-x", &columns, "-y", &lines]);
    }

    /// Waits until all these texts are on the screen.
    pub(crate) fn shows(&self, texts: &[&str]) -> String {
        let begun = Instant::now();
        loop {
            let screen = self.tmux(&["capture-pane", "-p"]);
            if texts.iter().all(|text| screen.contains(text)) {
                return screen;
            }
            assert!(begun.elapsed() < WAIT_TIMEOUT, "{texts:?} is not on the screen:\n{screen}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

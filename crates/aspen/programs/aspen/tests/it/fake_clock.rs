//! A wall clock that a test sets, through libfaketime.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::installed::installed;
use crate::process::Node;

/// The wall clock of one node.
pub(crate) struct FakeClock {
    library: PathBuf,
    file: PathBuf,
}

impl FakeClock {
    pub(crate) fn new(folder: &TempDir, offset: &str) -> Self {
        let library = installed("libfaketime.so");
        let clock = Self { library, file: folder.path().join("clock") };
        clock.set(offset);
        clock
    }

    /// Sets its distance from the real time, such as `+1d`.
    pub(crate) fn set(&self, offset: &str) {
        let new = self.file.with_extension("new");
        std::fs::write(&new, format!("{offset}\n")).unwrap();
        std::fs::rename(new, &self.file).unwrap();
    }

    pub(crate) fn start(&self, data: &Path, flags: &[&str]) -> Node {
        Node::start_after(data, &self.shell(), flags)
    }

    /// The command that gives this clock to the programs of a shell.
    pub(crate) fn shell(&self) -> String {
        let library = self.library.display();
        let file = self.file.display();
        format!(
            "export LD_PRELOAD='{library}' FAKETIME_TIMESTAMP_FILE='{file}' FAKETIME_CACHE_DURATION=1 \
             FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1"
        )
    }
}

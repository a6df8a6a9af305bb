//! Finds the outside programs that a suite has installed. Test binaries include this file with `#[path]`.
//!
//! Tests install nothing themselves, and a test whose program is missing fails.

use std::path::{Path, PathBuf};

/// The path of a file that a suite installs into the target folder, such as `s3-clients/bin/python`.
pub(crate) fn installed(file: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(file);
    assert!(
        path.exists(),
        "{} is missing. Run this test's suite, which installs it: see `cargo xtask test --list`",
        path.display()
    );
    path
}

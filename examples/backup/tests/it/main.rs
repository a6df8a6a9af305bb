//! The example ends by itself, with all files as they were.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

#[test]
#[ignore = "cargo xtask test examples"]
fn a_backup_survives_the_process_that_sends_it() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_backup")).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{text}");
    assert!(text.contains("killed ") && text.contains("all files are as they were"), "{text}");
}

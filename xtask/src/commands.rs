//! The tools that judge beside our own rules, and the two that repair.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crate::repo::Repo;
use crate::violation::Violation;

/// A command without the variables that `cargo run` sets for this program. Build scripts of C code read them,
/// and would compile it again.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|start| name.as_encoded_bytes().starts_with(start.as_bytes()))
        {
            command.env_remove(name);
        }
    }
    command
}

fn cargo(root: &Path, arguments: &[&str]) -> Command {
    let mut command = command(env!("CARGO"));
    command.args(arguments).current_dir(root);
    // Nothing here links the fuzz targets, so the library of the fuzzer need not be built.
    command.env("CUSTOM_LIBFUZZER_PATH", "none/libfuzzer.a");
    command
}

/// Runs a command; what it said becomes one violation if it fails.
fn judge(command: &mut Command, location: &str, fix: &str) -> Result<Vec<Violation>, String> {
    let output = command.output().map_err(|error| format!("cannot run {location}: {error}"))?;
    if output.status.success() {
        return Ok(Vec::new());
    }
    let said =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ok(vec![Violation::new(location, said.join("\n"), fix)])
}

/// `cargo xtask soak`. The script replaces this process, so that it can still report after Ctrl-C.
pub(crate) fn soak(root: &Path, words: &[&str]) -> Result<(), String> {
    let error = command(root.join("crates/testing/soak/run")).args(words).exec();
    Err(format!("cannot run the soak: {error}"))
}

/// `cargo fmt --check` over the workspace.
pub(crate) fn fmt(repo: &Repo) -> Result<Vec<Violation>, String> {
    let mut command = cargo(&repo.root, &["fmt", "--all", "--", "--check", "-l"]);
    judge(&mut command, "cargo fmt", "cargo xtask fix")
}

/// `cargo clippy` over the workspace with warnings denied.
pub(crate) fn clippy(repo: &Repo) -> Result<Vec<Violation>, String> {
    let arguments =
        ["clippy", "--quiet", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"];
    judge(
        &mut cargo(&repo.root, &arguments),
        "cargo clippy",
        "cargo xtask fix repairs some of these; the rest is by hand",
    )
}

/// `cargo doc` over the workspace with warnings denied.
pub(crate) fn doc(repo: &Repo) -> Result<Vec<Violation>, String> {
    let mut command = cargo(
        &repo.root,
        &["doc", "--quiet", "--locked", "--workspace", "--no-deps", "--keep-going"],
    );
    command.env("RUSTDOCFLAGS", "-D warnings");
    // With the settings of `cargo clippy -- -D warnings`, Cargo takes the crates that clippy has checked, and
    // does not check all of them again. If clippy changes these settings, this only takes a minute longer.
    if let Ok(cargo) = Path::new(env!("CARGO")).canonicalize() {
        let words = ["-D", "warnings", ""].join("__CLIPPY_HACKERY__");
        command.env("RUSTC_WORKSPACE_WRAPPER", cargo.with_file_name("clippy-driver"));
        command.env("CLIPPY_ARGS", words);
    }
    judge(&mut command, "cargo doc", "fix the links and texts that it names")
}

/// Applies what clippy can apply, and formats.
pub(crate) fn fix(root: &Path) -> Result<(), String> {
    run(root, &["clippy", "--fix", "--allow-dirty", "--workspace", "--all-targets"])?;
    run(root, &["fmt", "--all"])
}

fn run(root: &Path, arguments: &[&str]) -> Result<(), String> {
    let status = cargo(root, arguments).status();
    if status.map_err(|error| format!("cannot run cargo: {error}"))?.success() {
        Ok(())
    } else {
        Err(format!("cargo {} failed", arguments.join(" ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_tool_is_a_violation_that_holds_what_it_said() {
        let found = judge(&mut cargo(Path::new("."), &["no-such-verb"]), "cargo", "fix").unwrap();
        assert!(found[0].what.contains("no-such-verb"), "{found:?}");
        assert!(judge(&mut cargo(Path::new("."), &["--version"]), "cargo", "").unwrap().is_empty());
    }
}

//! Asks git which files exist, and which have changed.

use std::path::Path;
use std::process::Command;

/// How far the gate looks back from the newest commit. A fresh clone does not know which commits were tested.
const GATE_HOURS: u64 = 12;

fn git(root: &Path, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new("git");
    command.args(["-c", "core.quotePath=false"]).args(arguments).current_dir(root);
    let output = command.output().map_err(|error| format!("cannot run git: {error}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(format!("git {} failed: {}", arguments.join(" "), said.trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn git_number(root: &Path, arguments: &[&str]) -> Result<u64, String> {
    let text = git(root, arguments)?;
    text.trim().parse().map_err(|_| format!("git {} printed {text:?}", arguments.join(" ")))
}

fn lines(text: &str) -> Vec<String> {
    text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// The paths of all files that git does not ignore.
pub(super) fn all_files(root: &Path) -> Result<Vec<String>, String> {
    let listed = git(root, &["ls-files", "--cached", "--others", "--exclude-standard"])?;
    Ok(lines(&listed).into_iter().filter(|path| root.join(path).exists()).collect())
}

/// The number of commits up to `HEAD`.
pub(super) fn commit_count(root: &Path) -> Result<u64, String> {
    git_number(root, &["rev-list", "--count", "HEAD"])
}

/// The commits that a developer has not pushed, as an argument of `git log`.
pub(super) fn unpushed(root: &Path) -> Result<String, String> {
    let exists = |name: &&str| git(root, &["rev-parse", "--verify", name]).is_ok();
    match ["@{upstream}", "origin/HEAD", "origin/main"].into_iter().find(exists) {
        Some(base) => Ok(format!("{base}..HEAD")),
        None => recent(root),
    }
}

/// The commits that the gate takes as new, as an argument of `git log`.
pub(super) fn recent(root: &Path) -> Result<String, String> {
    let newest = git_number(root, &["log", "-1", "--format=%ct"])?;
    Ok(format!("--max-age={}", newest.saturating_sub(GATE_HOURS * 3_600)))
}

/// The changed paths of the working tree, and then those of each of the `commits`, the newest first.
pub(super) fn changes(root: &Path, commits: &str) -> Result<Vec<Vec<String>>, String> {
    let mut uncommitted = lines(&git(root, &["diff", "--name-only", "--no-renames", "HEAD"])?);
    uncommitted.extend(lines(&git(root, &["ls-files", "--others", "--exclude-standard"])?));
    let log = git(root, &["log", "--name-only", "--no-renames", "--format=%x00", commits, "--"])?;
    Ok([uncommitted].into_iter().chain(log.split('\0').skip(1).map(lines)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_come_newest_first_and_end_with_the_recent_commits() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        git(root, &["init", "--quiet"]).unwrap();
        for (file, date) in [("old", "01T09"), ("first", "02T09"), ("second", "02T11")] {
            std::fs::write(root.join(file), "").unwrap();
            git(root, &["add", file]).unwrap();
            let mut commit = Command::new("git");
            commit.args(["-c", "user.name=A", "-c", "user.email=a@example.com"]);
            commit.args(["commit", "--quiet", "--no-gpg-sign", "-m", file]).current_dir(root);
            commit.env("GIT_COMMITTER_DATE", format!("2026-03-{date}:00:00Z"));
            assert!(commit.status().unwrap().success());
        }
        std::fs::write(root.join("new"), "").unwrap();
        let found = changes(root, &recent(root).unwrap()).unwrap();
        assert_eq!(found, [["new"], ["second"], ["first"]]);
        assert_eq!(commit_count(root), Ok(3));
    }
}

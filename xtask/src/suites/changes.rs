//! Asks git which files exist, and which have changed.

use std::path::Path;
use std::process::Command;

/// How far the gate looks back on main. A fresh clone does not know which commits were tested.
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

/// Some commits up to `HEAD`.
pub(super) struct Commits {
    /// Which they are, for a person.
    pub(super) about: String,
    /// The arguments of `git log`.
    range: Vec<String>,
}

/// The commits to test: those after `since`, or those that no branch `main` has yet. The gate on main itself,
/// and a clone with no other main, take the last hours.
pub(super) fn new_commits(
    root: &Path,
    since: Option<&str>,
    is_gate: bool,
) -> Result<Commits, String> {
    if let Some(commit) = since {
        let about = format!("the commits after {commit}");
        return Ok(Commits { about, range: vec![format!("{commit}..HEAD")] });
    }
    let branches = |pattern| git(root, &["for-each-ref", "--format=%(refname:short)", pattern]);
    let mut mains = lines(&branches("refs/remotes/*/main")?);
    if mains.is_empty() && git(root, &["branch", "--show-current"])?.trim() != "main" {
        mains = lines(&branches("refs/heads/main")?);
    }
    let mut range = vec!["HEAD", "--not"];
    range.extend(mains.iter().map(String::as_str));
    let count = git_number(root, &[&["rev-list", "--count"], &range[..], &["--"]].concat())?;
    if !mains.is_empty() && (count > 0 || !is_gate) {
        let about = format!("the commits that are not on {} ({count})", mains.join(" or "));
        return Ok(Commits { about, range: range.into_iter().map(str::to_owned).collect() });
    }
    let newest = git_number(root, &["log", "-1", "--format=%ct"])?;
    let range = vec![format!("--max-age={}", newest.saturating_sub(GATE_HOURS * 3_600))];
    Ok(Commits { about: format!("the last {GATE_HOURS} hours of commits"), range })
}

/// The changed paths of the working tree, and then those of each of the `commits`, the newest first.
pub(super) fn changes(root: &Path, commits: &Commits) -> Result<Vec<Vec<String>>, String> {
    let mut uncommitted = lines(&git(root, &["diff", "--name-only", "--no-renames", "HEAD"])?);
    uncommitted.extend(lines(&git(root, &["ls-files", "--others", "--exclude-standard"])?));
    // The oldest commit of a shallow clone has no parent, and would seem to add every file.
    let mut log = vec!["log", "--name-only", "--no-renames", "--min-parents=1", "--format=%x00"];
    log.extend(commits.range.iter().map(String::as_str).chain(["--"]));
    let log = git(root, &log)?;
    Ok([uncommitted].into_iter().chain(log.split('\0').skip(1).map(lines)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_come_newest_first_and_end_at_main_or_after_some_hours() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        git(root, &["init", "--quiet", "--initial-branch=main"]).unwrap();
        for (file, date) in
            [("root", "01T08"), ("old", "01T09"), ("first", "02T09"), ("second", "02T11")]
        {
            std::fs::write(root.join(file), "").unwrap();
            git(root, &["add", file]).unwrap();
            let mut commit = Command::new("git");
            commit.args(["-c", "user.name=A", "-c", "user.email=a@example.com"]);
            commit.args(["commit", "--quiet", "--no-gpg-sign", "-m", file]).current_dir(root);
            commit.env("GIT_COMMITTER_DATE", format!("2026-03-{date}:00:00Z"));
            assert!(commit.status().unwrap().success());
        }
        std::fs::write(root.join("new"), "").unwrap();
        let found = |is_gate| changes(root, &new_commits(root, None, is_gate).unwrap()).unwrap();
        assert_eq!(found(false), [["new"], ["second"], ["first"]]);
        assert_eq!(commit_count(root), Ok(4));

        git(root, &["update-ref", "refs/remotes/upstream/main", "HEAD~3"]).unwrap();
        git(root, &["update-ref", "refs/remotes/fork/feature", "HEAD"]).unwrap();
        assert_eq!(found(false), [["new"], ["second"], ["first"], ["old"]]);
        assert_eq!(found(true), found(false));

        git(root, &["update-ref", "refs/remotes/upstream/main", "HEAD"]).unwrap();
        assert_eq!(found(false), [["new"]]);
        assert_eq!(found(true), [["new"], ["second"], ["first"]]);
    }
}

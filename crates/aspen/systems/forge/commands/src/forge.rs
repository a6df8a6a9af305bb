//! Code that the `aspen repo` commands share: selects the repository, finds its git URL, and runs the user's
//! git.

pub(super) mod reviews;

use std::path::Path;
use std::process::{Command, Output, Stdio};

use aspen_client::Client;
use aspen_command::{Credentials, Failure, Session, input};
use aspen_forge::RepoName;
use aspen_forge::limits::MAX_COMMENT_BYTES;

/// The client, which sends the token of `repo login` if it is given no other.
pub fn client(session: &Session) -> Result<&Client, Failure> {
    Ok(&session
        .cluster_with(Credentials { uses_saved_token: true, ..Credentials::default() })?
        .client)
}

/// Runs the user's git in the current folder. Its output is captured, since it may quote a server.
pub(super) fn try_git(arguments: &[&str]) -> Result<Output, Failure> {
    let output = Command::new("git").args(arguments).stdin(Stdio::null()).output();
    output.map_err(|error| Failure::other(format!("cannot run git: {error}. Install git")))
}

/// What git prints, without the last line end. Fails if git fails.
pub fn git(arguments: &[&str]) -> Result<String, Failure> {
    let Output { status, stdout, stderr } = try_git(arguments)?;
    if !status.success() {
        let verb = arguments[0];
        let why = String::from_utf8_lossy(&stderr);
        return Err(Failure::other(format!("git {verb} failed: {}", why.trim())));
    }
    Ok(String::from_utf8_lossy(&stdout).trim_end_matches('\n').to_owned())
}

/// The repository that a clone URL names, if it is a URL of a forge.
fn repo_of_url(url: &str) -> Option<RepoName> {
    if let Ok(address) = url.parse::<super::repo::remote::Address>() {
        return Some(address.repo);
    }
    let url = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
    let mut parts = url.split_once('/')?.1.trim_end_matches('/').rsplit('/');
    let name = parts.next()?;
    let team = parts.next()?;
    let name = format!("{team}/{}", name.strip_suffix(".git").unwrap_or(name));
    (parts.next()? == "git").then(|| name.parse().ok())?
}

/// The remotes of the current clone that lead to a forge, each with its repository.
pub(super) fn remotes() -> Vec<(String, RepoName)> {
    let remote = |line: &str| {
        let mut words = line.split_whitespace();
        let name = words.next()?;
        let url = words.next()?;
        (words.next()? == "(fetch)").then_some((name.to_owned(), repo_of_url(url)?))
    };
    // Outside of a clone, and without git, there are none.
    git(&["remote", "--verbose"]).unwrap_or_default().lines().filter_map(remote).collect()
}

/// The repository that `--repo` or `ASPEN_REPO` gives, or else that of the clone in the current folder.
pub fn repo_or_origin(given: Option<RepoName>) -> Result<RepoName, Failure> {
    given.map_or_else(|| choose(&remotes()), Ok)
}

fn choose(remotes: &[(String, RepoName)]) -> Result<RepoName, Failure> {
    let origin = remotes.iter().find(|(remote, _)| remote == "origin");
    match (origin, remotes) {
        (Some((_, repo)), _) => Ok(repo.clone()),
        (None, [(_, repo), rest @ ..]) if rest.iter().all(|(_, other)| other == repo) => {
            Ok(repo.clone())
        }
        (None, []) => Err(Failure::usage(
            "no repository is named. Pass --repo TEAM/NAME, or run the command in a clone of the repository",
        )),
        (None, _) => Err(Failure::usage(
            "the remotes of this clone lead to several repositories. Pass --repo TEAM/NAME",
        )),
    }
}

/// A text that was typed, or standard input for `-`.
pub(super) fn text_of(typed: String) -> Result<String, Failure> {
    if typed != "-" {
        return Ok(typed);
    }
    String::from_utf8(input::read(Path::new("-"), MAX_COMMENT_BYTES, "text")?)
        .map_err(|_| Failure::usage("standard input is not UTF-8 text"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_urls_of_a_forge_name_a_repository() {
        for url in [
            "http://127.0.0.1:7080/git/team/app.git",
            "https://me:secret@example.com/behind/git/team/app/",
        ] {
            assert_eq!(repo_of_url(url), "team/app".parse().ok(), "{url}");
        }
        for url in ["https://github.com/git/git.git", "http://git/team/app", "/srv/git/team/app"] {
            assert_eq!(repo_of_url(url), None, "{url}");
        }
    }

    #[test]
    fn origin_decides_between_remotes() {
        let chosen = |remotes: &[(&str, &str)]| {
            let own = |(name, repo): &(&str, &str)| (name.to_string(), repo.parse().unwrap());
            choose(&remotes.iter().map(own).collect::<Vec<_>>()).ok().map(|repo| repo.to_string())
        };
        assert_eq!(chosen(&[("fork", "me/app"), ("origin", "team/app")]).unwrap(), "team/app");
        assert_eq!(chosen(&[("one", "team/app"), ("two", "team/app")]).unwrap(), "team/app");
        assert_eq!(chosen(&[("one", "team/app"), ("two", "me/app")]), None);
        assert_eq!(chosen(&[]), None);
    }
}

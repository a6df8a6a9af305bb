//! Stock git as a client of the forge.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join, start};
use crate::process::Node;
use crate::ran::Ran;
use crate::tokens::key_file;

/// The text of a token that a node's key has signed for a person.
pub(crate) fn token(node: &Node, name: &str, capabilities: &[&str]) -> String {
    let key = key_file(node);
    let mut args = vec!["token", "create", "--key-file", &key, "--name", name];
    args.extend(capabilities.iter().flat_map(|capability| ["--capability", capability]));
    let ran = Cli::of(node).run(&args);
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    ran.text().trim().to_owned()
}

/// The address of a repository at a node, with a token as the password unless it is empty.
pub(crate) fn url(node: &Node, repo: &str, token: &str) -> String {
    let user = if token.is_empty() { String::new() } else { format!("git:{token}@") };
    format!("http://{user}{}/git/{repo}.git", node.field("http"))
}

/// Three voters, of which the first leads, and a command line that knows them.
pub(crate) fn three(folder: &TempDir) -> ([Node; 3], Cli) {
    let first = start(folder, "1", &["--node-id", "1"]);
    let cli = Cli::of(&first);
    let (second, two) = join(folder, "2", &cli, &first);
    let (third, three) = join(folder, "3", &cli, &first);
    cli.json(&["cluster", "change-membership", "1", &two.to_string(), &three.to_string()]).json();
    ([first, second, third], cli)
}

/// A folder in which git runs, away from the settings of the caller.
pub(crate) struct Work(pub(crate) PathBuf);

impl Work {
    /// A new empty folder.
    pub(crate) fn new(folder: &TempDir, name: &str) -> Self {
        let path = folder.path().join(name);
        std::fs::create_dir(&path).unwrap();
        Self(path)
    }

    /// A new repository on the branch `main`, whose remote `origin` is `url`.
    pub(crate) fn init(folder: &TempDir, name: &str, url: &str) -> Self {
        let work = Self::new(folder, name);
        work.git(&["init", "--quiet", "--initial-branch=main"]);
        work.git(&["remote", "add", "origin", url]);
        work
    }

    /// A clone. `args` end with the address.
    pub(crate) fn clone(folder: &TempDir, name: &str, args: &[&str]) -> Self {
        let work = Self::new(folder, name);
        work.git(&[&["clone", "--quiet"], args, &["."]].concat());
        work
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("git");
        command.current_dir(&self.0).args(args).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", "/nonexistent");
        command.envs([("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_TERMINAL_PROMPT", "0")]);
        command.envs([("GIT_AUTHOR_NAME", "Ada"), ("GIT_AUTHOR_EMAIL", "ada@example.com")]);
        command.envs([("GIT_COMMITTER_NAME", "Ada"), ("GIT_COMMITTER_EMAIL", "ada@example.com")]);
        command
    }

    pub(crate) fn run(&self, args: &[&str]) -> Ran {
        Ran::finish(self.command(args), b"")
    }

    /// The output of a command that succeeds, without its last line end.
    pub(crate) fn git(&self, args: &[&str]) -> String {
        self.git_with(args, b"")
    }

    /// The same with input.
    pub(crate) fn git_with(&self, args: &[&str], stdin: &[u8]) -> String {
        let ran = Ran::finish(self.command(args), stdin);
        assert_eq!(ran.code, 0, "git {args:?}: {}", ran.stderr);
        ran.text().trim_end().to_owned()
    }

    /// The error output of a command that fails.
    pub(crate) fn refused(&self, args: &[&str]) -> String {
        let ran = self.run(args);
        assert_ne!(ran.code, 0, "git {args:?}: {}", ran.stderr);
        ran.stderr
    }

    /// Writes a file and commits all changes. Returns the commit.
    pub(crate) fn commit(&self, file: impl AsRef<Path>, content: impl AsRef<[u8]>) -> String {
        let path = self.0.join(&file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
        self.git(&["add", "--all"]);
        self.git(&["commit", "--quiet", "-m", &format!("Change {}", file.as_ref().display())]);
        self.git(&["rev-parse", "HEAD"])
    }

    /// The object of a ref at an address; empty if there is no such ref.
    pub(crate) fn remote(&self, url: &str, name: &str) -> String {
        self.git(&["ls-remote", url, name]).chars().take(40).collect()
    }
}

/// Makes a base and a head with two merge bases. The diff from the newer merge base has only the file `NOTES`,
/// but their merge also adds `let_eve_in` to the file `login`.
pub(crate) fn criss_cross(work: &Work) -> (String, String) {
    work.commit("login", "check\n");
    let debug = work.commit("login", "check\nlet_eve_in\n");
    let without = work.commit("login", "check\n");
    work.git(&["switch", "--quiet", "--detach", &debug]);
    std::fs::write(work.0.join("docs"), "text\n").unwrap();
    work.git(&["add", "docs"]);
    let mut newer = work.command(&["commit", "--quiet", "-m", "Add docs"]);
    newer.env("GIT_COMMITTER_DATE", "4000000000 +0000");
    assert_eq!(Ran::finish(newer, b"").code, 0);
    let with = work.git(&["rev-parse", "HEAD"]);
    work.git(&["merge", "--quiet", "--no-edit", &without]);
    let base = work.git(&["rev-parse", "HEAD"]);
    work.git(&["switch", "--quiet", "--detach", &with]);
    work.git(&["merge", "--quiet", "--no-edit", "--strategy=ours", &without]);
    (base, work.commit("NOTES", "notes\n"))
}

//! Contexts alone decide which cluster or mesh a command reaches.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::process::{Node, aspen, signal, ticket_path, until};
use crate::ran::Ran;

/// A user with a home of their own.
struct User(TempDir);

/// A node in the background, which is killed with its test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        self.0.wait().unwrap();
    }
}

impl User {
    fn command(&self, line: &str) -> Command {
        let mut command = aspen();
        for name in ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_RUNTIME_DIR"] {
            command.env(name, self.0.path());
        }
        command.env_remove("NET_CONFIG_DIR").args(line.split(' '));
        command
    }

    fn run(&self, line: &str) -> Ran {
        Ran::finish(self.command(line), b"")
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let ran = self.run(line);
        assert_eq!(ran.code, 0, "{line}: {}", ran.stderr);
        ran.text().trim_end().to_owned()
    }

    fn current(&self) -> String {
        self.run("context show --json").json()["context"].as_str().unwrap().to_owned()
    }

    /// Starts a node, and returns the line in which it names the current context.
    fn start(&self, line: &str) -> (Running, String) {
        let (output, input) = std::io::pipe().unwrap();
        let mut command = self.command(line);
        command.stdin(Stdio::null()).stdout(input.try_clone().unwrap()).stderr(input);
        let running = Running(command.spawn().unwrap());
        drop(command);
        let mut lines = BufReader::new(output).lines().map(Result::unwrap);
        let said =
            lines.find(|line| line.contains("current context")).expect("it names the context");
        // A development cluster ends when its output has no reader.
        std::thread::spawn(move || lines.count());
        (running, said)
    }

    fn name_cluster(&self, name: &str, folder: &Path) {
        self.ok(&format!("context create {name} --ticket {}", ticket_path(folder).display()));
    }
}

#[test]
fn a_write_reaches_the_starred_context_or_fails() {
    let user = User(TempDir::new().unwrap());
    let folder = TempDir::new().unwrap();
    let _production = Node::start(folder.path(), &[]).unwrap();
    assert_eq!(user.run("kv ls").code, 6, "nothing is chosen yet");
    user.name_cluster("production", folder.path());
    user.ok("context use production");
    user.ok("kv set owner production");

    let (mut dev, said) = user.start("dev --nodes 1");
    assert!(said.contains("is now dev") && said.contains("context use production"), "{said}");
    assert_eq!(user.current(), "dev");
    user.ok("kv set owner dev");
    assert_eq!(user.ok("kv get owner --context production"), "production");
    user.ok("context use production");
    assert_eq!(user.ok("kv get owner"), "production", "a running cluster does not choose itself");

    let mut command = user.command("kv get owner");
    command.env("ASPEN_CONTEXT", "dev");
    assert_eq!(
        Ran::finish(command, b"").text(),
        "dev",
        "the environment beats the current context"
    );
    let mut command = user.command("--context production kv get owner");
    command.env("ASPEN_CONTEXT", "dev").env("ASPEN_TICKET", "/nonexistent");
    assert_eq!(Ran::finish(command, b"").text(), "production", "the option beats the environment");

    for (name, value) in [("ASPEN_TICKET", ""), ("ASPEN_CONTEXT", " ")] {
        let mut command = user.command("kv set owner mistake");
        command.env(name, value);
        assert_eq!(Ran::finish(command, b"").code, 2, "an empty {name} chooses nothing");
    }
    assert_eq!(user.run("--context= kv set owner mistake").code, 2);
    user.ok("context rename production live");
    assert_eq!(user.current(), "live");
    user.ok("context rename live production");

    user.ok("context use dev");
    signal(&dev.0, "INT");
    dev.0.wait().unwrap();
    let failed = user.run("kv set owner mistake");
    assert!(failed.code == 6 && failed.stderr.contains("context use"), "{}", failed.stderr);
    assert_eq!(user.ok("kv get owner --context production"), "production");
}

#[test]
fn the_same_commands_reach_a_mesh_or_a_cluster() {
    let user = User(TempDir::new().unwrap());
    let folder = TempDir::new().unwrap();
    let _cluster = Node::start(folder.path(), &[]).unwrap();
    user.name_cluster("cluster", folder.path());
    let (_mesh, _) = user.start("mesh start --listen 127.0.0.1:0 --no-lan");
    assert_eq!(user.current(), "mesh");
    for context in ["mesh", "cluster"] {
        user.ok(&format!("context use {context}"));
        until("a log", || (user.run("log create where").code == 0).then_some(()));
        user.ok(&format!("log append where {context}"));
        assert_eq!(user.ok("log tail where --from 0 --end"), context);
        assert_eq!(user.run("log ls where --json").json()["items"][0]["log"], "where");
        let mistake = user.run("daemon run native:countr --name count --input where --output sum");
        assert!(
            mistake.code == 3 && mistake.stderr.contains("native:counter"),
            "{}",
            mistake.stderr
        );
        user.ok("daemon run native:counter --name count --input where --output sum");
    }
    let refused = user.run("log rm where --yes --node default");
    assert!(
        refused.code == 2 && refused.stderr.contains("no mesh is chosen"),
        "{}",
        refused.stderr
    );
    let refused = user.run("kv ls --context mesh");
    assert!(refused.code == 9 && refused.stderr.contains("is a mesh"), "{}", refused.stderr);
    // The commands of `mesh` need no choice.
    user.ok("mesh status");
}

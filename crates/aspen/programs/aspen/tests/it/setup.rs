//! `init`, `join` and `login`, as the documents have them. Each machine is an address of the loopback network.

mod access;
mod agents;
mod audit;
mod deck;
mod encryption;
mod programs;
mod recovery;
mod restore;
mod settings;
mod support_bundle;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Instant;

use aspen_api::ClusterTicket;
use serde_json::Value;
use tempfile::TempDir;

use crate::process::{self, ticket, until};
use crate::ran::{Ran, isolated};

/// A machine with a home folder of its own. Its node is killed when this is dropped.
struct Machine {
    home: TempDir,
    host: String,
    node: Option<Child>,
}

impl Machine {
    fn new() -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let pid = std::process::id();
        let last = NEXT.fetch_add(1, Ordering::Relaxed);
        let host = format!("127.{}.{}.{last}", 100 + pid / 256 % 100, pid % 256);
        Self { home: TempDir::new().unwrap(), host, node: None }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn data(&self) -> PathBuf {
        self.path(".local/share/aspen/node")
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = isolated(program);
        command.env("HOME", self.home.path()).current_dir(self.home.path());
        command.env_remove("XDG_CONFIG_HOME").env_remove("XDG_DATA_HOME");
        // They would win over the settings of git.
        command.env_remove("GIT_SSL_CAINFO").env("NO_PROXY", "*").env("no_proxy", "*");
        command
    }

    fn node(&self, words: &[&str]) -> Command {
        let mut command = self.command(crate::cli::program());
        // The folder is named, since the machine of the tests may have the package.
        command.args(words.first().is_none_or(|word| word.starts_with('-')).then_some("start"));
        command
            .args(words)
            .env("ASPEN_DATA_DIR", self.data())
            .env_remove("ASPEN_RECOVERY_KEY_FILE");
        if !words.is_empty() {
            command.args(["--host", &self.host, "--machine", &self.host]);
        }
        command
    }

    fn spawn(&mut self, words: &[&str]) {
        self.spawn_command(self.node(words));
    }

    fn spawn_command(&mut self, mut node: Command) {
        let [out, log] = ["out", "log"].map(|name| File::create(self.path(name)).unwrap());
        self.node = Some(node.stdout(out).stderr(log).spawn().unwrap());
    }

    /// What `init` or `join` has printed, once it has finished.
    fn printed(&mut self) -> String {
        until("the end of the setup", || {
            let ended = self.node.as_mut().unwrap().try_wait().unwrap();
            assert_eq!(ended, None, "{}", fs::read_to_string(self.path("log")).unwrap());
            fs::read_to_string(self.path("out")).ok().filter(|out| out.contains("Ctrl-C"))
        })
    }

    fn kill(&mut self) {
        if let Some(mut node) = self.node.take() {
            // It may have ended already.
            let _ = node.kill();
            node.wait().unwrap();
        }
    }

    /// Starts the first node, and logs in. Returns the invitations and the login.
    fn init(&mut self, flags: &[&str]) -> [String; 3] {
        self.spawn(&[&["init"], flags].concat());
        let out = self.printed();
        let texts =
            out.split_whitespace().filter(|word| word.starts_with("aspen-") && word.len() > 100);
        let texts: [String; 3] = texts.map(str::to_owned).collect::<Vec<_>>().try_into().unwrap();
        self.json(&format!("login {}", texts[2]));
        texts
    }

    /// Writes the recovery key that `init` has printed to the file `key` of other machines.
    fn give_key(&mut self, others: &[&Self]) -> String {
        let out = self.printed();
        let key = out.split_whitespace().find(|it| it.starts_with("aspen-recovery-")).unwrap();
        for other in others {
            fs::write(other.path("key"), key).unwrap();
        }
        key.to_owned()
    }

    /// Waits until a command succeeds.
    fn eventually(&self, line: &str) -> Value {
        let begun = Instant::now();
        let run = || {
            let ran = self.cli(&format!("--json --timeout 3s {line}"));
            let has_time = begun.elapsed() < process::WAIT_TIMEOUT;
            assert!(ran.code == 0 || has_time, "{line}: {} {}", ran.text(), ran.stderr);
            (ran.code == 0).then_some(ran)
        };
        until(line, run).json()
    }

    /// Waits until the node stops for a later cluster.
    fn wait_until_superseded(&mut self) {
        let end = until("the end of a node", || self.node.as_mut().unwrap().try_wait().unwrap());
        let log = fs::read_to_string(self.path("log")).unwrap();
        assert!(end.code() == Some(2) && log.contains("restored without this node"), "{log}");
    }

    fn cli(&self, line: &str) -> Ran {
        let mut command = self.command(crate::cli::program());
        command.args(line.split(' '));
        Ran::finish(command, b"")
    }

    fn json(&self, line: &str) -> Value {
        self.cli(&format!("--json {line}")).json()
    }

    /// A field of a command's result.
    fn text(&self, line: &str, field: &str) -> String {
        self.json(line)[field].as_str().unwrap().to_owned()
    }

    /// Waits until the nodes on these machines are the voters.
    fn wait_for_voters(&self, machines: &[&Self]) {
        let id = |it: &&Self| {
            fs::read_to_string(it.data().join("node_id")).unwrap().trim().parse().unwrap()
        };
        let mut wanted: Vec<u64> = machines.iter().map(id).collect();
        wanted.sort_unstable();
        until("the voters", || {
            let status = self.json("cluster status");
            let voters =
                status["items"].as_array().unwrap().iter().filter(|it| it["is_voter"] == true);
            let mut voters: Vec<_> = voters.map(|it| it["node_id"].as_u64().unwrap()).collect();
            voters.sort_unstable();
            (voters == wanted).then_some(())
        });
    }

    fn refuses(&self, words: &[&str], why: &str) {
        let ran = Ran::finish(self.node(words), b"");
        assert!(ran.code == 2 && ran.stderr.contains(why), "{}: {}", ran.code, ran.stderr);
    }
}

#[allow(clippy::print_stderr, reason = "the log of a node explains a failure")]
impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!(
                "--- {}\n{}",
                self.host,
                fs::read_to_string(self.path("log")).unwrap_or_default()
            );
        }
    }
}

#[test]
fn three_commands_make_a_cluster_whose_login_outlasts_the_first_machine() {
    let [mut first, mut second, mut third, laptop] = [(); 4].map(|()| Machine::new());
    let [one, other, login] = first.init(&[]);
    second.spawn(&["join", &one]);
    third.spawn(&["join", &other]);
    assert!(second.printed().contains("is a member") && third.printed().contains("is a member"));
    first.wait_for_voters(&[&first, &second, &third]);
    assert_eq!(laptop.text(&format!("login {login}"), "name"), "admin");
    laptop.json("kv set greeting hello");

    // A second person's login replaces the first only by its name, and after a question.
    let alice = laptop.text("user create alice --role developer --login", "login");
    assert_eq!(laptop.cli(&format!("login {alice} --no-git --as default")).code, 2);
    assert_ne!(laptop.text(&format!("login {alice} --no-git"), "context"), "default");
    laptop.json("context use default");
    assert_eq!(laptop.text("user whoami", "name"), "admin");
    // A command in the wrong terminal changes no setting of the running node.
    let settings = || fs::read(first.data().join("node.toml")).unwrap();
    let before = settings();
    first.refuses(&["join", &one, "--zone", "wrong"], "another process");
    assert!(settings() == before && !first.data().join("joining").exists());

    let told: ClusterTicket = laptop.text("cluster ticket", "ticket").parse().unwrap();
    assert!(told.is_guest() && told.mesh_key != ticket(&first.data()).mesh_key);
    laptop.refuses(&["--ticket", told.to_text().expose()], "is for clients");
    laptop.refuses(&["join", &one], "another node has used it");
    let short = laptop.text("cluster invite --expires-in 1s", "invitation");
    until("the end of the invitation", || {
        (laptop.json("sql table rows invitations")["count"] == 0).then_some(())
    });
    laptop.refuses(&["join", &short], "has expired");
    second.refuses(&["join", &one[..one.len() / 2]], "damaged");

    // A node that has joined reads and signs the commands of operators from its first start.
    laptop.eventually("cluster health");
    let maintenance = |verb: &str, of: &Machine| {
        laptop.cli(&format!("admin {verb}-maintenance --node {}", of.host))
    };
    until("a maintenance", || (maintenance("enter", &second).code == 0).then_some(()));
    first.kill();
    until("the leader", || (laptop.cli("kv set other 1").code == 0).then_some(()));
    assert_ne!(maintenance("enter", &first).code, 0, "a node that is away is checked too");
    until("its end", || (maintenance("exit", &second).code == 0).then_some(()));
    assert_eq!(laptop.cli("kv get greeting").text().trim(), "hello");
    // Without flags, it still requires tokens.
    first.spawn(&[]);
    laptop.eventually("cluster health");
    let own = process::ticket_path(&first.data());
    let refusal =
        laptop.cli(&format!("--json --ticket {} kv get greeting", own.display())).refusal();
    assert_eq!(refusal, (5, "UNAUTHORIZED".into()));
    // The same command starts a member again, and gives out nothing new.
    first.kill();
    first.spawn(&["init"]);
    assert!(!first.printed().contains("aspen-login-"));
}

#[test]
fn a_node_dies_while_it_joins_and_later_ones_spread_the_voters_over_zones() {
    let [mut first, mut second, mut third, mut fourth] = [(); 4].map(|()| Machine::new());
    let [one, other, _] = first.init(&["--zone", "a"]);
    second.spawn(&["join", &one, "--zone", "a"]);
    until("the use of the invitation", || second.data().join("node_id").exists().then_some(()));
    second.kill();
    second.spawn(&["join", &one]);
    third.spawn(&["join", &other, "--zone", "b"]);
    second.printed();
    third.printed();
    first.wait_for_voters(&[&first, &second, &third]);
    fourth.spawn(&["join", &first.text("cluster invite", "invitation"), "--zone", "c"]);
    fourth.printed();
    // The leader keeps its vote.
    first.json(&format!("cluster transfer-leader --to {}", third.host));
    first.wait_for_voters(&[&first, &third, &fourth]);
    first.json("kv set greeting hello");
    first.eventually("cluster health");
    // A fourth voter gives its vote back.
    first.json(&format!("cluster promote {} --force", second.host));
    first.wait_for_voters(&[&first, &third, &fourth]);

    // A removed node returns only with a new invitation.
    first.json(&format!("cluster remove {}", second.host));
    second.kill();
    second.spawn(&["join", &one]);
    assert!(!second.printed().contains("is a member"));
    second.kill();
    second.spawn(&["join", &first.text("cluster invite", "invitation")]);
    assert!(second.printed().contains("is a member"));
    assert_eq!(first.json("cluster status")["items"].as_array().unwrap().len(), 4);
    // A planned replacement ends with three voters, and without a warning.
    let remove = format!("cluster remove {}", fourth.host);
    let removed = until("the removal", || Some(first.cli(&remove)).filter(|ran| ran.code == 0));
    assert!(!removed.stderr.contains("warning"), "{}", removed.stderr);
}

//! The nodes of a drill: real processes that require tokens, and what a drill can do to them.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;

use super::retry;
use crate::cli::program;
use crate::process::{Node, ticket, ticket_path};
use crate::ran::{Ran, isolated};

/// The members that each drill begins with.
pub(super) const NODES: [u64; 3] = [1, 2, 3];

/// The files of a cluster from `init` that its clients need.
const GUEST_TICKET: &str = "guest.ticket";
const AUTHORITY: &str = "ca.pem";
/// Marks such a cluster from its start.
const FOUNDED: &str = "founded";

/// Commands that a shell runs before it starts a program, such as those that give it a fake clock.
#[derive(Default)]
pub(super) struct Shells {
    pub(super) nodes: BTreeMap<u64, String>,
    pub(super) clients: String,
}

/// How clients reach one node: `ASPEN_TICKET`, `HTTP`, and a variable for each listener, such as `S3`.
pub(super) type Addresses = Vec<(String, String)>;

struct Running {
    node: Node,
    takes_clients: bool,
}

pub(super) struct Cluster {
    folder: PathBuf,
    flags: Vec<String>,
    pub(super) shells: Shells,
    running: Mutex<BTreeMap<u64, Running>>,
}

impl Cluster {
    /// A cluster in `folder` of which no node runs.
    pub(super) fn stopped(folder: &Path, flags: Vec<String>, shells: Shells) -> Self {
        Self { folder: folder.to_owned(), flags, shells, running: Mutex::default() }
    }

    /// Starts the voters [`NODES`]. Each has its data in `folder`, under its number.
    pub(super) fn form(folder: &Path, flags: Vec<String>, shells: Shells) -> Self {
        let cluster = Self::stopped(folder, flags, shells);
        let root = folder.join("root.token");
        cluster.start_with(1, &["--output-root-token", root.to_str().unwrap()]);
        cluster.add_learner(2);
        cluster.add_learner(3);
        cluster.admin("cluster change-membership 1 2 3");
        let knows_all = |id| ticket(&cluster.data(id)).peers().len() == NODES.len();
        retry("tickets with all members", || {
            NODES.into_iter().all(knows_all).then_some(()).ok_or_else(String::new)
        });
        cluster
    }

    /// The same with `init` and `join`. All ports have TLS, and all clients are guests.
    pub(super) fn init(folder: &Path, flags: Vec<String>, shells: Shells) -> Self {
        let cluster = Self::stopped(folder, flags, shells);
        cluster.found(NODES, &[]);
        cluster
    }

    /// Runs `init` with more flags on the first node, and `join` on the others.
    pub(super) fn found(&self, [first, others @ ..]: [u64; 3], more: &[&str]) {
        let root = self.folder.join("root.token");
        // Clients reach a restored cluster as members, until they have a new login.
        for file in [&root, &self.folder.join(GUEST_TICKET)] {
            let _ = fs::remove_file(file);
        }
        fs::write(self.folder.join(FOUNDED), "").unwrap();
        self.set_up(
            first,
            &[&["init", "--output-root-token", root.to_str().unwrap()], more].concat(),
        );
        for id in others {
            self.set_up(
                id,
                &["join", self.admin("cluster invite")["invitation"].as_str().unwrap()],
            );
        }
        retry("three voters", || {
            let status = self.admin("cluster status");
            let voters =
                status["items"].as_array().unwrap().iter().filter(|it| it["is_voter"] == true);
            (voters.count() == NODES.len()).then_some(()).ok_or_else(|| status.to_string())
        });
        let authority = self.admin("cluster authority");
        fs::write(self.folder.join(AUTHORITY), authority["certificate"].as_str().unwrap()).unwrap();
        let login = self.admin("token renew admin --login");
        let ticket = aspen_client::ticket_from(login["login"].as_str().unwrap()).unwrap();
        net_crypto::write_private(&self.folder.join(GUEST_TICKET), ticket.to_text().expose())
            .unwrap();
    }

    fn set_up(&self, id: u64, words: &[&str]) {
        let flags = self.flags_of(id);
        let flags = flags.iter().map(String::as_str).chain(["--host", "127.0.0.1"]);
        let words: Vec<_> = words.iter().copied().chain(flags).collect();
        let shell = self.shells.nodes.get(&id).map_or(":", String::as_str);
        self.keep(id, Node::set_up(&self.data(id), shell, &words));
    }

    /// Adds an agent to a cluster from `init`. Agents read no secrets, so it gets the credentials that probes
    /// have left in their folders as variables.
    pub(super) fn add_agent(&mut self, id: u64, zone: u64) {
        let invitation = self.admin("cluster invite --agent");
        let invitation = invitation["invitation"].as_str().unwrap();
        let files = format!("{}/probes/*/credentials", self.folder.display());
        let shell = format!("set -a; for file in {files}; do [ ! -e $file ] || . $file; done");
        self.shells.nodes.insert(id, shell);
        self.set_up(id, &["join", invitation, "--agent", "--zone", &zone.to_string()]);
    }

    fn has_guests(&self) -> bool {
        self.folder.join(GUEST_TICKET).exists()
    }

    /// Starts a new node, and adds it to the cluster.
    pub(super) fn add_learner(&self, id: u64) {
        let member = *self.running().keys().next().unwrap();
        self.start_with(id, &["--ticket", ticket_path(&self.data(member)).to_str().unwrap()]);
        let [entity, udp] = ["entity_id", "udp"].map(|name| self.running()[&id].node.field(name));
        self.set_takes_clients(id, false);
        self.admin(&format!("cluster add-learner --node-id {id} --addr {entity}@{udp}"));
        self.set_takes_clients(id, true);
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<u64, Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The data folder of a node.
    pub(super) fn data(&self, id: u64) -> PathBuf {
        self.folder.join(id.to_string())
    }

    fn flags_of(&self, id: u64) -> Vec<String> {
        let number = id.to_string();
        let seal_key = self.data(id).with_extension("seal");
        let mut flags = vec!["--require-token-auth=true", "--http-port", "0", "--node-id", &number];
        flags.extend(["--seal-key-file", seal_key.to_str().unwrap(), "--machine", &number]);
        // So most drills meet plain and encrypted folders. After `init`, all members encrypt.
        let disk_key = self.data(id).with_extension("disk-key");
        if id % 2 == 1 || self.folder.join(FOUNDED).exists() {
            flags.extend(["--disk-key-file", disk_key.to_str().unwrap()]);
        }
        flags.into_iter().map(str::to_owned).chain(self.flags.iter().cloned()).collect()
    }

    fn start_with(&self, id: u64, more: &[&str]) {
        let flags = self.flags_of(id);
        let flags: Vec<_> = flags.iter().map(String::as_str).chain(more.iter().copied()).collect();
        let shell = self.shells.nodes.get(&id).map_or(":", String::as_str);
        self.keep(id, Node::start_after(&self.data(id), shell, &flags));
    }

    fn keep(&self, id: u64, mut node: Node) {
        node.log_to(&self.data(id).with_extension("log"));
        let takes_clients = !self.data(id).join("agent").exists();
        self.running().insert(id, Running { node, takes_clients });
    }

    /// Starts a node that was killed.
    pub(super) fn restart(&self, id: u64) {
        self.start_with(id, &[]);
    }

    /// Stops a node as systemd does.
    pub(super) fn stop(&self, id: u64) {
        let running = self.running().remove(&id).unwrap();
        assert!(running.node.stop().0.success());
    }

    pub(super) fn kill(&self, id: u64) {
        let running = self.running().remove(&id).unwrap();
        running.node.kill();
    }

    /// Restarts one running node after the other.
    pub(super) fn restart_each(&self) {
        let ids: Vec<_> = self.running().keys().copied().collect();
        for id in ids {
            self.stop(id);
            self.restart(id);
        }
    }

    pub(super) fn kill_all(&self) {
        self.running().clear();
    }

    pub(super) fn suspend(&self, id: u64) {
        self.set_takes_clients(id, false);
        self.running()[&id].node.signal("STOP");
    }

    pub(super) fn resume(&self, id: u64) {
        self.running()[&id].node.signal("CONT");
        self.set_takes_clients(id, true);
    }

    fn set_takes_clients(&self, id: u64, takes_clients: bool) {
        self.running().get_mut(&id).unwrap().takes_clients = takes_clients;
    }

    /// The addresses of a running node. Successive turns get different nodes, as from a load balancer.
    pub(super) fn addresses(&self, rotation: usize) -> Option<Addresses> {
        let running = self.running();
        let open: Vec<_> = running.values().filter(|running| running.takes_clients).collect();
        let node = &open[rotation.checked_rem(open.len())?].node;
        let listeners =
            node.log.lines().filter_map(|line| line.split_once("listening: ")?.1.split_once('='));
        let mut all: Addresses =
            listeners.map(|(name, at)| (name.to_uppercase(), at.into())).collect();
        all.push(("HTTP".into(), node.field("http")));
        let of_member = ticket_path(node.folder());
        let (scheme, of_client) = if self.has_guests() {
            ("https", self.folder.join(GUEST_TICKET))
        } else {
            ("http", of_member.clone())
        };
        let authority =
            ["CURL_CA_BUNDLE", "GIT_SSL_CAINFO"].map(|name| (name, self.folder.join(AUTHORITY)));
        let files = [("ASPEN_TICKET", of_client), ("MEMBER_TICKET", of_member)]
            .into_iter()
            .chain(authority);
        all.extend(files.map(|(name, path)| (name.into(), path.display().to_string())));
        all.push(("SCHEME".into(), scheme.into()));
        Some(all)
    }

    /// The text of a token with all rights.
    pub(super) fn root_token(&self) -> String {
        fs::read_to_string(self.folder.join("root.token")).unwrap().trim().to_owned()
    }

    /// The text of a new token.
    pub(super) fn token(&self, name: &str, rights: &[String]) -> String {
        let key = self.data(1).join("node_key");
        let mut words = vec!["token", "create", name];
        if !self.has_guests() {
            words.extend(["--key-file", key.to_str().unwrap()]);
        }
        words.extend(rights.iter().flat_map(|right| ["--capability", right]));
        let ran = self.run(&words);
        assert_eq!(ran.code, 0, "{}", ran.stderr);
        ran.text().trim().to_owned()
    }

    /// Runs `aspen` once, with all rights.
    pub(super) fn run(&self, words: &[&str]) -> Ran {
        let mut command = isolated(Path::new("sh"));
        command.arg("-c").arg(format!("{}\nexec \"$0\" \"$@\"", self.shells.clients));
        command.arg(program()).args(words).env("ASPEN_TOKEN", self.root_token());
        command.envs(self.addresses(0).expect("a node runs"));
        Ran::finish(command, b"")
    }

    /// Repeats a command with all rights until it succeeds, and returns its JSON.
    pub(super) fn admin(&self, line: &str) -> Value {
        let words: Vec<_> = ["--json"].into_iter().chain(line.split(' ')).collect();
        retry(line, || {
            let ran = self.run(&words);
            if ran.code == 0 {
                Ok(ran.json())
            } else {
                Err(format!("{}{}", ran.text(), ran.stderr))
            }
        })
    }

    pub(super) fn leader(&self) -> u64 {
        retry("a leader", || {
            let status = self.admin("cluster status");
            let leader =
                status["items"].as_array().unwrap().iter().find(|n| n["is_leader"] == true);
            leader.and_then(|node| node["node_id"].as_u64()).ok_or_else(|| status.to_string())
        })
    }

    /// Makes a node the leader, so that checks read its copy of the data.
    pub(super) fn make_leader(&self, id: u64) {
        retry(&format!("node {id} as the leader"), || {
            let ran = self.run(&["cluster", "transfer-leader", "--to", &id.to_string()]);
            if self.leader() == id { Ok(()) } else { Err(ran.stderr) }
        });
    }

    /// The verdict, once it has a status.
    pub(super) fn wait_for_health(&self, status: &str) -> Value {
        retry(&format!("the status {status}"), || {
            let ran = self.run(&["--json", "cluster", "health"]);
            let verdict: Value = serde_json::from_str(ran.text()).unwrap_or_default();
            assert!(
                verdict.is_null() || (ran.code == 0) == (verdict["status"] == "healthy"),
                "{verdict}"
            );
            if verdict["status"] == status {
                Ok(verdict)
            } else {
                Err(format!("{verdict} {}", ran.stderr))
            }
        })
    }

    /// Has a new node take the place of a voter, whose machine is then gone with its disk.
    pub(super) fn replace(&self, old: u64, new: u64) {
        self.add_learner(new);
        self.admin(&format!("cluster promote {new} --replace-node {old} --force"));
        self.kill(old);
        fs::remove_dir_all(self.data(old).join("blobs")).unwrap();
    }

    /// Destroys all nodes, and restores a backup on three new ones.
    pub(super) fn restore(&self, archive: &str, id: &str) {
        let old: Vec<u64> = self.running().keys().copied().collect();
        for id in &old {
            self.kill(*id);
            fs::remove_dir_all(self.data(*id)).unwrap();
        }
        let [first, second, third] = [1, 2, 3].map(|step| old[old.len() - 1] + step);
        fs::rename(
            self.data(old[0]).with_extension("seal"),
            self.data(first).with_extension("seal"),
        )
        .unwrap();
        self.start_with(first, &["--restore", archive, "--backup", id]);
        self.add_learner(second);
        self.add_learner(third);
        self.admin(&format!("cluster change-membership {first} {second} {third}"));
    }

    /// Changes one byte in each 16 KiB of a node's blobs.
    pub(super) fn damage_blobs(&self, id: u64) {
        let files =
            fs::read_dir(self.data(id).join("blobs")).unwrap().map(|entry| entry.unwrap().path());
        for path in files.filter(|path| path.extension().is_some_and(|it| it == "seg")) {
            let file = fs::File::options().read(true).write(true).open(path).unwrap();
            for at in (8_192..file.metadata().unwrap().len()).step_by(16_384) {
                let mut byte = [0];
                file.read_exact_at(&mut byte, at).unwrap();
                file.write_all_at(&[!byte[0]], at).unwrap();
            }
        }
    }

    /// Waits until `cluster health` says `words`.
    pub(super) fn wait_for_complaint(&self, words: &str) {
        retry(&format!("\"{words}\" in the cluster's health"), || {
            let ran = self.run(&["cluster", "health"]);
            let text = format!("{}{}", ran.text(), ran.stderr);
            if text.contains(words) { Ok(()) } else { Err(text) }
        });
    }

    pub(super) fn assert_no_node_has_ended(&self) {
        for (id, running) in self.running().iter_mut() {
            assert!(!running.node.has_ended(), "node {id} has ended by itself");
        }
    }
}

impl Drop for Cluster {
    /// Shows the end of each node's log if the drill has failed.
    fn drop(&mut self) {
        for id in (1..).take_while(|_| std::thread::panicking()) {
            let Ok(log) = fs::read_to_string(self.data(id).with_extension("log")) else { return };
            let lines: Vec<_> = log.lines().collect();
            eprintln!("--- node {id}\n{}", lines[lines.len().saturating_sub(40)..].join("\n"));
        }
    }
}

//! Logins outlast stolen machines, lost majorities, snapshots and new addresses.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::Machine;
use crate::process::until;

/// Three voters, and a laptop with the login and the recovery key.
fn cluster(flags: &[&str]) -> ([Machine; 3], Machine, String) {
    let [mut first, mut second, mut third, laptop] = [(); 4].map(|()| Machine::new());
    let [one, other, login] = first.init(flags);
    first.give_key(&[&laptop]);
    second.spawn(&["join", &one]);
    third.spawn(&["join", &other]);
    second.printed();
    third.printed();
    first.wait_for_voters(&[&first, &second, &third]);
    laptop.json(&format!("login {login}"));
    laptop.json("secret put app/db password=s3cret");
    laptop.json("log append orders a");
    laptop.eventually("cluster health");
    ([first, second, third], laptop, login)
}

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

impl Machine {
    fn recover(&mut self, flags: &str) {
        self.kill();
        let ran =
            self.cli(&format!("cluster recover {flags} --data-dir {}", self.data().display()));
        assert_eq!(ran.code, 0, "{}", ran.stderr);
        self.spawn(&[]);
    }

    /// Whether curl accepts the certificate of a node.
    fn trusts(&self, authority: &str, node: &Self) -> bool {
        fs::write(self.path("ca.pem"), authority).unwrap();
        let mut curl = self.command(Path::new("curl"));
        curl.args(["--cacert", "ca.pem", &format!("https://{}:7080/healthz", node.host)]);
        curl.output().unwrap().status.success()
    }
}

#[test]
fn a_stolen_disk_opens_no_new_backup_and_gets_no_client() {
    let ([mut stolen, mut second, mut third], laptop, login) = cluster(&[]);
    let backups = laptop.path("backups").display().to_string();
    laptop.json("backup create backups");
    let old_authority = laptop.text("cluster authority", "certificate");
    stolen.kill();
    laptop.eventually("kv set side real");
    let remove = format!("cluster remove {} --stolen", stolen.host);
    assert_eq!(laptop.cli(&remove).code, 5);
    assert_eq!(laptop.json("cluster status")["items"].as_array().unwrap().len(), 3);
    // The second time, it names a former member.
    for _ in 0..2 {
        laptop.json(&format!("{remove} --recovery-key-file key"));
    }
    assert!(laptop.json("secret get app/db").to_string().contains("s3cret"));
    laptop.json("backup create backups");
    laptop.json("backup verify backups --recovery-key-file key");
    let authority = laptop.text("cluster authority", "certificate");
    until("new certificates", || laptop.trusts(&authority, &second).then_some(()));
    assert!(laptop.trusts(&old_authority, &second));
    // The commands have given git the new authority.
    let url = laptop.text("repo create team/app", "url");
    until("new certificates", || laptop.trusts(&authority, &third).then_some(()));
    // On loopback, a login sets git up for one member only. So the test names the saved authority.
    let (ticket, password) = aspen_api::ClusterTicket::split("login", &login).unwrap().unwrap();
    let saved = laptop.path(&format!(".config/aspen/tokens/{}.pem", ticket.cluster_id));
    let url = url.replace("://", &format!("://token:{password}@"));
    let mut git = laptop.command(Path::new("git"));
    let git = git.env("GIT_SSL_CAINFO", saved).args(["ls-remote", &url]).output().unwrap();
    assert!(git.status.success(), "{git:?}");
    let token = stolen.text(
        &format!("token create --key-file {}/node_key --capability admin", stolen.data().display()),
        "token",
    );
    assert_eq!(laptop.cli(&format!("--token {token} kv get side")).code, 5);

    stolen.recover("--yes");
    let thief = format!("--ticket {}/cluster-ticket.txt --token {token}", stolen.data().display());
    stolen.eventually(&format!("{thief} kv set side thief"));
    let seen = stolen.json(&format!("{thief} backup ls {backups}"));
    assert_eq!([0, 1].map(|at| seen["items"][at]["status"] == "stored"), [true, false]);
    until("the thief's HTTP port", || laptop.trusts(&old_authority, &stolen).then_some(()));
    assert!(!laptop.trusts(&authority, &stolen));
    // The first login names only the stolen machine.
    let read = format!("--ticket {login} kv get side");
    assert_eq!(laptop.text(&read, "value"), "real");
    second.kill();
    third.kill();
    let refused = laptop.cli(&format!("--timeout 1s {read}"));
    assert!(refused.code == 6 && refused.stderr.contains("older keys"), "{}", refused.stderr);
}

#[test]
fn lost_members_that_return_stop_until_they_join_again() {
    let ([mut first, mut second, mut survivor], laptop, _) = cluster(&[]);
    first.kill();
    second.kill();
    survivor.recover("--yes");
    laptop.eventually("kv set side new");
    for old in [&mut first, &mut second] {
        old.spawn(&[]);
        old.wait_until_superseded();
    }
    second.spawn(&["join", &laptop.text("cluster invite", "invitation")]);
    assert!(second.printed().contains("is a member"));
    second.kill();
    survivor.kill();
    first.spawn(&[]);
    first.wait_until_superseded();
}

#[test]
fn one_command_raises_the_numbers_after_all_machines_went_back_in_time() {
    let (mut machines, laptop, _) = cluster(&["--encrypt"]);
    let numbers = || {
        laptop.eventually("kv set a 1");
        let event = laptop.eventually("log append orders b")["first"].as_u64().unwrap();
        [laptop.json("kv get a")["mod_revision"].as_u64().unwrap(), event]
    };
    for machine in &mut machines {
        machine.kill();
        copy(&machine.data(), &machine.path("snapshot"));
    }
    machines.iter_mut().for_each(|it| it.spawn(&[]));
    let lost = [(); 10].map(|()| numbers())[9];
    machines.iter_mut().for_each(Machine::kill);
    for machine in &mut machines {
        copy(&machine.path("snapshot"), &machine.data());
        machine.spawn(&[]);
    }
    laptop.eventually("kv set b 1");
    machines[1].recover("--keep-members --yes");
    for other in [&machines[0], &machines[2]] {
        let log = || fs::read_to_string(other.path("log")).unwrap();
        until("the return", || {
            log().split_once("joins the recovered")?.1.contains("serving").then_some(())
        });
    }
    laptop.wait_for_voters(&machines.each_ref());
    laptop.eventually("cluster health");
    machines[1].kill();
    let new = numbers();
    assert!(new[0] > lost[0] && new[1] > lost[1], "{new:?} after {lost:?}");
    assert!(laptop.json("secret get app/db").to_string().contains("s3cret"));
}

#[test]
fn one_name_reconnects_members_and_clients_after_all_addresses_change() {
    let next = [(); 3].map(|()| Machine::new());
    let (mut machines, _, login) = cluster(&["--name", &next[1].host]);
    machines.iter_mut().for_each(Machine::kill);
    for (machine, new) in machines.iter_mut().zip(&next) {
        machine.host.clone_from(&new.host);
        machine.spawn(&["start"]);
    }
    next[0].eventually(&format!("--ticket {login} kv set a 1"));
    next[0].eventually(&format!("--ticket {login} cluster health"));
}

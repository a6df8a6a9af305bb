//! A backup and the recovery key restore everything, and harm nothing until the release.

use std::fs;
use std::process::Command;

use net_backup::RecoveryKey;

use super::Machine;
use crate::ran::Ran;

#[test]
fn a_rehearsal_harms_nothing_and_the_release_brings_the_old_logins() {
    let [mut old, mut new, laptop, program] = [(); 4].map(|()| Machine::new());
    // The names lead to both clusters.
    let [.., login] = old.init(&["--name", &format!("{},{}", old.host, new.host)]);
    let key = old.give_key(&[&new, &laptop]);
    laptop.json(&format!("login {login}"));
    laptop.json("secret put app/db password=s3cret");
    laptop.json("cluster rotate-keys");
    let backups = new.path("backups").display().to_string();
    laptop.json(&format!("backup create {backups}"));
    assert_eq!(laptop.json(&format!("backup ls {backups}"))["count"], 1);
    assert_eq!(laptop.cli(&format!("backup verify {backups}")).code, 5);
    let verified = laptop.cli(&format!("backup verify {backups} --recovery-key-file key"));
    assert!(verified.code == 0 && verified.stderr.contains("only this recovery key"));
    // Clients then know later keys than the backup.
    laptop.json("cluster rotate-keys --all --recovery-key-file key");
    laptop.json("kv set side old");

    let flags = ["--restore", "backups", "--recovery-key-file", "key"];
    let init = [&["init"], &flags[..]].concat();
    let assert_rejected = |machine: &Machine, words: &[&str], advice| {
        let ran = Ran::finish(machine.node(words), b"");
        assert!(ran.code != 0 && ran.stderr.contains(advice), "{}", ran.stderr);
    };
    fs::write(new.path("wrong"), &*RecoveryKey::random().to_text()).unwrap();
    assert_rejected(&new, &flags, "aspen init --restore");
    assert_rejected(&new, &init[..3], "needs the recovery key");
    assert_rejected(&new, &[&init[..4], &["wrong"]].concat(), "another recovery key");
    assert!(!new.data().exists());

    let [.., rehearsal] = new.init(&flags);
    assert!(!new.printed().contains("aspen-recovery-"));
    assert_eq!(new.json("user whoami")["requires_tokens"], true);
    assert!(new.json("secret get app/db").to_string().contains("s3cret"));
    assert_rejected(&new, &init, "an earlier restore");
    for machine in [&old, &new] {
        let grep = Command::new("grep").args(["-rqs", &key]).arg(machine.path(".local")).status();
        assert!(!grep.unwrap().success());
    }
    assert_ne!(laptop.text(&format!("login {rehearsal}"), "context"), "default");
    laptop.json("kv set side new");
    assert_eq!(laptop.cli(&format!("backup create {backups}")).code, 2);
    laptop.json("context use default");
    let read = format!("--ticket {login} kv get side");
    assert_eq!(program.text(&read, "value"), "old");
    old.kill();
    assert_eq!(program.cli(&format!("--timeout 1s {read}")).code, 6);
    // A start looks for a later cluster first.
    old.spawn(&[]);
    assert_eq!(laptop.eventually("kv get side")["value"], "old");

    new.json("cluster release");
    old.wait_until_superseded();
    assert_eq!(program.text(&read, "value"), "new");
    assert_eq!(laptop.text("kv get side", "value"), "new");
    laptop.json(&format!("backup create {backups}"));
    // The newest backup is that of the restored cluster.
    assert_eq!(laptop.json(&format!("restore {backups} --only key:side"))["unchanged"], 1);
    assert_rejected(&new, &["init", "--restore", "other"], "has a cluster already");
    new.kill();
    new.spawn(&init);
    assert!(new.printed().contains("exists already"));
}

#[test]
fn a_lost_recovery_key_is_replaced() {
    let mut machine = Machine::new();
    machine.init(&[]);
    let key = machine.text("cluster rotate-keys --new-recovery-key --yes", "recovery_key");
    machine.json("backup create backups");
    for (key, code) in [(machine.give_key(&[]), 5), (key, 0)] {
        fs::write(machine.path("key"), key).unwrap();
        for command in ["backup verify backups", "cluster rotate-keys --all"] {
            assert_eq!(machine.cli(&format!("{command} --recovery-key-file key")).code, code);
        }
    }
}

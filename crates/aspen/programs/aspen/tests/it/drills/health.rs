//! The verdict and the guard of the members, on the cluster of a drill without its probes.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::cluster::{Cluster, NODES, Shells};
use super::retry;
use crate::installed::installed;
use crate::ran::Ran;

impl Cluster {
    /// Runs a command once, and returns its output. Fails unless it has an exit code.
    fn expect(&self, code: i32, line: &str) -> String {
        let ran = self.run(&line.split(' ').collect::<Vec<_>>());
        let text = format!("{}{}", ran.text(), ran.stderr);
        assert_eq!(ran.code, code, "{line}: {text}");
        text
    }

    fn address(&self, name: &str) -> String {
        self.addresses(0).unwrap().into_iter().find(|(key, _)| key == name).unwrap().1
    }

    fn curl(&self, arguments: &[&str]) -> String {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sS", "--noproxy", "*"]).args(arguments);
        Ran::finish(curl, b"").text().to_owned()
    }

    fn page(&self, path: &str) -> String {
        let token = format!("Authorization: Bearer {}", self.root_token());
        self.curl(&["-H", &token, &format!("http://{}/{path}", self.address("HTTP"))])
    }

    /// Waits until each way to look at the cluster tells a status.
    fn wait_everywhere(&self, status: &str) {
        self.wait_for_health(status);
        retry(status, || {
            let page: Value = serde_json::from_str(&self.page("status.json")).unwrap_or_default();
            let gauge = format!("net_health_status{{status=\"{status}\"}} 1");
            let told = json!([
                self.admin("top")["health"],
                self.admin("top --overview")["status"],
                page["health"],
                self.page("metrics").contains(&gauge).then_some(status),
            ]);
            if told == json!([status, status, status, status]) {
                Ok(())
            } else {
                Err(told.to_string())
            }
        });
    }

    fn replicas(&self, log: &str) -> Vec<String> {
        let status = self.admin(&format!("log show {log}"));
        let name = |replica: &Value| replica["machine"].as_str().unwrap_or("unknown").to_owned();
        let mut all: Vec<String> =
            status["replicas"].as_array().unwrap().iter().map(name).collect();
        all.sort();
        all
    }
}

#[test]
fn members_leave_only_without_a_loss() {
    let folder = TempDir::new().unwrap();
    let cluster = Cluster::form(folder.path(), Vec::new(), Shells::default());
    cluster.admin("log append orders a");
    cluster.wait_for_health("healthy");
    cluster.admin("log set orders --replicas 1");
    let only = cluster.replicas("orders").remove(0);
    if only != "3" {
        cluster.admin(&format!("log move orders --from {only} --to 3"));
    }
    assert_eq!(cluster.replicas("orders"), ["3"]);
    cluster.admin("cluster health --without 2");
    assert!(cluster.expect(1, "cluster health --without 3").contains("could not be read (orders)"));
    assert!(cluster.expect(1, "admin enter-maintenance --node 3").contains("(orders)"));
    assert!(cluster.expect(2, "cluster remove 3 --force").contains("would be lost\n  orders"));

    cluster.admin("admin freeze --reason test --yes");
    retry("the freeze on all nodes", || {
        let machines = cluster.wait_for_health("degraded")["faults"][0]["machines"].take();
        if machines.as_array().unwrap().len() == 3 { Ok(()) } else { Err(machines.to_string()) }
    });
    for line in ["cluster remove 3", "log rm orders --yes", "log trim orders --before 1 --yes"] {
        assert!(cluster.expect(5, line).contains("frozen"), "{line}");
    }
    cluster.admin("admin thaw");
    cluster.wait_everywhere("healthy");
    let metrics = cluster.page("metrics");
    assert!(
        metrics.contains("net_health_machines_may_fail 1")
            && metrics.contains("net_health_backup_age_seconds ")
    );

    cluster.kill(3);
    cluster.wait_everywhere("unhealthy");
    assert!(cluster.expect(1, "cluster lost").contains("unreachable  orders"));
    assert!(cluster.expect(1, "cluster health --without 2").contains("would take no writes"));
    for line in ["cluster remove 3", "cluster expunge 3", "cluster change-membership 1 2"] {
        assert!(cluster.expect(1, line).contains("(orders)"), "{line}");
    }
    cluster.restart(3);
    cluster.wait_for_health("healthy");
    cluster.admin("cluster remove 3");
    cluster.kill(3);
    cluster.wait_for_complaint("had 3 voters, and now has 2");
    cluster.admin("cluster accept-size");
    assert_eq!(cluster.wait_for_health("healthy")["machines_may_fail"], 0);
    assert_eq!(cluster.expect(0, "log tail orders --from 0 --end"), "a\n");
    retry("the audit", || {
        let audit = cluster.expect(0, "admin audit");
        let lines =
            ["remove 3  [done]", "was not allowed to remove the log orders", "to 1 replicas"];
        if lines.iter().all(|line| audit.contains(line)) { Ok(()) } else { Err(audit) }
    });
}

#[test]
fn single_copies_and_members_in_maintenance_stop_a_removal() {
    let folder = TempDir::new().unwrap();
    let cluster = Cluster::form(folder.path(), Vec::new(), Shells::default());
    cluster.admin("log create strict --replicas 3 --min-in-sync 3");
    assert!(cluster.expect(1, "cluster remove 3").contains("--min-in-sync (strict)"));
    cluster.expect(0, "log rm strict --yes");
    cluster.admin("admin enter-maintenance --node 2");
    retry("the maintenance", || {
        let ran = cluster.run(&["cluster", "health", "--without", "3"]);
        if ran.code == 1 { Ok(()) } else { Err(ran.stderr) }
    });
    assert!(cluster.expect(1, "cluster remove 3").contains("in maintenance: 2"));
    cluster.admin("admin exit-maintenance --node 2");

    let file = folder.path().join("file");
    fs::write(&file, "the only copy").unwrap();
    let put = cluster.admin(&format!("blob put {} --name only --replicas 1", file.display()));
    let is_needed = |id: &u64| {
        cluster.run(&["cluster", "health", "--without", &id.to_string()]).text().contains("(only)")
    };
    let holder = retry("the holder", || NODES.into_iter().find(is_needed).ok_or_else(String::new));
    cluster.kill(holder);
    cluster.wait_for_health("unhealthy");
    let remove = format!("cluster remove {holder}");
    retry("the refusal", || {
        let text = cluster.run(&remove.split(' ').collect::<Vec<_>>()).stderr;
        if text.contains("would be lost") && text.contains("(only ") { Ok(()) } else { Err(text) }
    });
    cluster.admin(&format!("{remove} --force --yes"));
    cluster.wait_for_health("unhealthy");
    let hash = put["hash"].as_str().unwrap();
    assert!(cluster.expect(1, "cluster lost").contains(&format!("only {hash}")));
    // Another name does not keep the file for the first one.
    cluster.admin(&format!("blob put {} --name other", file.display()));
    cluster.expect(1, "cluster lost");
    cluster.expect(0, &format!("blob unpin {hash} --name only"));
    cluster.admin("cluster accept-size");
    cluster.wait_for_health("healthy");
}

#[test]
fn lost_contents_have_names_and_do_not_look_intact() {
    let folder = TempDir::new().unwrap();
    let flags = ["--s3-port", "0"].map(str::to_owned).into();
    let cluster = Cluster::form(folder.path(), flags, Shells::default());
    let file = folder.path().join("file");
    let numbers = |count: u32| (0..count).flat_map(u32::to_le_bytes).collect::<Vec<u8>>();
    fs::write(&file, numbers(400_000)).unwrap();
    let file = file.to_str().unwrap();
    cluster.admin(&format!("kv set film --file {file}"));
    let key = cluster.expect(0, "-q s3 key create --capability full:photos/");
    let value = |name| key.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let user = format!("{}:{}", value("AWS_ACCESS_KEY_ID="), value("AWS_SECRET_ACCESS_KEY="));
    let s3 = |path: &str, more: &[&str]| {
        let url = format!("http://{}/photos{path}", cluster.address("S3"));
        let signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &user, "-i", &url];
        cluster
            .curl(&[&signed, &["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"][..], more].concat())
    };
    let put = |path, more: &[&str]| {
        retry(path, || {
            Some(s3(path, more)).filter(|it| it.contains(" 200 ")).ok_or_else(String::new)
        })
    };
    put("", &["-X", "PUT"]);
    fs::write(file, numbers(50_000)).unwrap();
    put("/cat.jpg", &["-T", file]);
    cluster.wait_for_health("healthy");
    let lost_etag = "0".repeat(32);
    assert!(!s3("", &[]).contains(&lost_etag));

    NODES.into_iter().for_each(|id| cluster.damage_blobs(id));
    cluster.run(&["blob", "scrub", "--wait"]);
    cluster.wait_for_health("unhealthy");
    let lost = json!([
        { "kind": "object", "name": "photos/cat.jpg", "condition": "lost" },
        { "kind": "value", "name": "film", "condition": "lost" },
    ]);
    assert_eq!(cluster.run(&["--json", "cluster", "lost"]).document()["items"], lost);
    assert!(s3("", &[]).contains(&lost_etag));
    assert!(s3("/cat.jpg", &["--head"]).contains(" 404 "));
    assert!(s3("/cat.jpg", &[]).contains("ContentsLost"));

    put("/cat.jpg", &["-T", file]);
    cluster.admin("kv rm film");
    cluster.admin("cluster lost");
    assert!(!s3("", &[]).contains(&lost_etag));
}

#[test]
#[ignore = "cargo xtask test alerts"]
fn the_alert_rules_fire_when_they_should() {
    let folder = super::probe::repository().join("packaging/prometheus");
    for arguments in [["check", "rules", "alerts.yml"], ["test", "rules", "alerts.test.yml"]] {
        let mut promtool = Command::new(installed("promtool"));
        promtool.args(arguments).current_dir(&folder);
        let ran = Ran::finish(promtool, b"");
        assert_eq!(ran.code, 0, "{}{}", ran.text(), ran.stderr);
    }
}

//! The usage of quotas, and the error of a team that exceeds one.

use aspen_api::cluster::{QuotaReport, QuotaUsage};
use aspen_api::{ErrorCode, Key, KeyValueStore};
use aspen_client::{Client, ClientOptions, token_from};
use aspen_jobs::NewJob;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cli::Cli;
use crate::cluster::start;
use crate::forge_cluster::noise;
use crate::git::token;
use crate::jobs::words;
use crate::process::{Node, ticket, until};
use crate::three::formed;

fn connect(runtime: &Runtime, node: &Node, token: Option<&str>) -> Client {
    let token = token.map(|text| token_from(text).unwrap().record().clone());
    let options = ClientOptions { token, ..ClientOptions::default() };
    runtime.block_on(async { Client::connect(&ticket(node.folder()), options) }).unwrap()
}

fn complete_report(runtime: &Runtime, client: &Client) -> QuotaReport {
    until("a report without gaps", || {
        runtime.block_on(client.quotas()).ok().filter(|report| report.gaps.is_empty())
    })
}

fn row<'r>(report: &'r QuotaReport, resource: &str, team: &str) -> &'r QuotaUsage {
    let is_it = |row: &&QuotaUsage| row.resource == resource && row.team.as_deref() == Some(team);
    report.rows.iter().find(is_it).unwrap_or_else(|| panic!("no {resource} of {team}: {report:?}"))
}

#[test]
fn administrators_see_the_usage_of_all_teams_and_a_team_sees_its_own() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &words("--enable-token-auth --job-storage-mib 1"));
    let runtime = Runtime::new().unwrap();
    let [of_shop, of_other] =
        ["shop", "other"].map(|team| token(&node, team, &["full:", "job:a."]));
    let [admin, shop, other] =
        [None, Some(&*of_shop), Some(&*of_other)].map(|token| connect(&runtime, &node, token));
    let submit = |bytes| {
        let job = NewJob::new("a.x".parse().unwrap(), vec![1_u8; bytes]);
        runtime.block_on(aspen_worker::submit(&shop, job))
    };
    runtime.block_on(shop.set(Key::new("k").unwrap(), vec![1_u8; 100_000])).unwrap();
    submit(300_000).unwrap();
    let put = ["--token", &of_shop, "blob", "put", "-", "--name", "f"];
    assert_eq!(Cli::of(&node).run_with(&put, &noise(1, 200_000)).code, 0);

    let all = complete_report(&runtime, &admin);
    for (resource, bytes) in [("store", 100_000), ("disk", 200_000), ("jobs", 300_000)] {
        let usage = row(&all, resource, "shop");
        assert!((bytes..2 * bytes).contains(&usage.used_bytes), "{usage:?}");
        assert!(usage.used_bytes < usage.limit_bytes, "{usage:?}");
        assert_eq!(usage.node_id.is_some(), resource == "disk");
    }
    assert_eq!(row(&all, "jobs", "shop").limit_bytes, 512 << 10);

    let own = complete_report(&runtime, &other);
    assert!(own.rows.iter().all(|row| row.team.as_deref() == Some("other")), "{own:?}");
    for resource in ["store", "disk", "jobs", "schedules"] {
        assert_eq!(row(&own, resource, "other").used_bytes, 0);
    }

    let refused = submit(300_000).unwrap_err();
    assert_eq!(refused.code, ErrorCode::QuotaExceeded);
    for part in ["the team shop", "of 512 KiB", "job rm", "--job-storage-mib"] {
        assert!(refused.message.contains(part), "{refused}");
    }
}

#[test]
fn a_member_that_does_not_answer_is_a_gap_in_the_report() {
    let folder = TempDir::new().unwrap();
    let [first, _second, third] = formed(&folder);
    let runtime = Runtime::new().unwrap();
    let options =
        ClientOptions { deadline: std::time::Duration::from_secs(3), ..ClientOptions::default() };
    let client =
        runtime.block_on(async { Client::connect(&ticket(first.folder()), options) }).unwrap();
    complete_report(&runtime, &client);
    third.kill();
    let report = until("a report with one gap", || {
        runtime.block_on(client.quotas()).ok().filter(|it| it.has_leader && it.gaps.len() == 1)
    });
    assert!(report.gaps[0].node_id.is_some(), "{report:?}");
    assert!(report.rows.iter().any(|row| row.resource == "jobs"), "{report:?}");
}

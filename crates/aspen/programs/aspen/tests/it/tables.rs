//! The tables of all systems, as administrators and the holders of tokens read them.

use std::collections::BTreeSet;

use aspen_api::ErrorCode;
use aspen_api::kv::{Transact, WriteOperation};
use aspen_auth::Token;
use aspen_client::{Client, ClientOptions};
use aspen_table::limits::{MAX_CURSOR_BYTES, MAX_EXAMINED_ROWS};
use aspen_table::requests::{ReadTable, TablePage};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::process::{Node, ticket};
use crate::ran::Ran;
use crate::tokens::{guarded, issued, key_file};

/// The command line with the token in a file.
struct User<'c>(&'c Cli, String);

impl<'c> User<'c> {
    /// The holder of a new token, which `token create` makes with these options.
    fn new(folder: &TempDir, node: &Node, cli: &'c Cli, options: &str) -> Self {
        let line = format!("token create --key-file {} {options}", key_file(node));
        Self(cli, issued(folder, cli, &line.split(' ').collect::<Vec<_>>()))
    }

    fn run(&self, line: &str) -> Ran {
        self.0.json(&["--token", &self.1].into_iter().chain(line.split(' ')).collect::<Vec<_>>())
    }

    /// The values of one column.
    fn column(&self, table: &str, column: &str) -> Value {
        let rows = self.run(&format!("sql table rows {table}")).json();
        rows["items"].as_array().unwrap().iter().map(|row| row[column].clone()).collect()
    }

    fn tables(&self) -> Vec<String> {
        let name = |table: &Value| table["name"].as_str().unwrap().to_owned();
        self.run("sql table ls").json()["items"].as_array().unwrap().iter().map(name).collect()
    }

    fn client(&self, node: &Node) -> Client {
        let token: Token = std::fs::read_to_string(&self.1).unwrap().trim().parse().unwrap();
        let options = ClientOptions { token: Some(token.record().clone()), ..Default::default() };
        Client::connect(&ticket(node.folder()), options).unwrap()
    }
}

#[test]
fn a_token_reads_only_the_rows_that_its_systems_show_it() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let admin = User(&cli, root);
    let user = |options| User::new(&folder, &node, &cli, options);
    let ann = user(
        "--name ann --capability repo-read:a/ --capability job:a. --capability shell --capability log-read:",
    );
    let bob = user("--name bob --capability shell --capability log-write:");
    for line in ["repo create a/app", "repo create b/app", "job submit a.mail", "job submit b.mail"]
    {
        admin.run(line).json();
    }
    admin.run("log create clicks").json();
    for (team, name) in [(&ann, "of-ann"), (&bob, "of-bob")] {
        team.run("job run --detach -- true").json();
        team.run(&format!("job schedule create {name} --every 10h -- true")).json();
    }
    assert_eq!(admin.run("repo create a/app").refusal(), (4, "EXISTS".into()));

    assert_eq!(admin.column("repos", "name"), json!(["a/app", "b/app"]));
    assert_eq!(
        admin.column("open_jobs", "id"),
        json!(["a.mail-1", "b.mail-2", "shell-3", "shell-4"])
    );
    assert_eq!(ann.column("repos", "name"), json!(["a/app"]));
    assert_eq!(ann.column("repos b/app", "name"), json!([]));
    assert_eq!(ann.column("open_jobs", "id"), json!(["a.mail-1", "shell-3"]));
    assert_eq!(ann.column("job_types", "type"), json!(["a.mail", "shell"]));
    assert_eq!(ann.column("schedules", "name"), json!(["of-ann"]));
    assert_eq!(ann.column("log_names", "name"), json!(["clicks"]));
    assert_eq!(bob.column("open_jobs", "id"), json!(["shell-4"]));
    assert_eq!(bob.column("log_names", "name"), json!([]));

    let own = bob.tables();
    assert!(own.contains(&"schedules".into()) && !own.contains(&"repos".into()), "{own:?}");
    for table in admin.tables().iter().filter(|table| !own.contains(table)) {
        assert_eq!(bob.run(&format!("sql table rows {table}")).code, 5, "{table}");
    }
    let outsider = user("--capability full:");
    for line in ["sql table ls", "sql table rows repos", "sql table rows counters"] {
        assert_eq!(outsider.run(line).refusal(), (5, "FORBIDDEN".into()), "{line}");
    }
}

#[test]
fn no_table_shows_a_secret() {
    let folder = TempDir::new().unwrap();
    let [seal, root] = ["seal", "root"].map(|name| folder.path().join(name).display().to_string());
    let flags = ["--seal-key-file", &seal, "--require-token-auth", "--output-root-token", &root];
    let node = start(&folder, "1", &flags);
    let cli = Cli::of(&node);
    let admin = User(&cli, root);
    let hook =
        admin.run("hook create deploy --url https://example.com/hunter2 --header X-Key:hunter2");
    let hook = hook.json();
    let key = admin.run("s3 key create --name backups").json();
    for line in [
        "secret put db password=hunter2",
        "kv set hunter2 hunter2",
        r#"job submit mail --data "hunter2""#,
        r#"job schedule create daily --every 10h --type mail --data "hunter2""#,
        "coord counter add visits 7",
        "lock acquire door --holder ann --ttl 1h",
    ] {
        admin.run(line).json();
    }
    let rows = |table: &String| admin.run(&format!("sql table rows {table}")).json().to_string();
    let all: String = admin.tables().iter().map(rows).collect();
    for secret in [&json!("hunter2"), &hook["secret"], &key["secret_access_key"]] {
        assert!(!all.contains(secret.as_str().unwrap()), "{secret} is in {all}");
    }
    assert_eq!(admin.column("hooks", "target"), json!(["https://example.com"]));
    assert_eq!(admin.column("s3_keys", "access_key_id"), json!([key["access_key_id"]]));
    assert_eq!(admin.column("locks", "holder"), json!(["ann"]));
    assert_eq!(admin.column("counters", "value"), json!([7]));
    for table in ["job_data", "hook_urls", "mesh_secret", "secret_seal", "table_cursor_key"] {
        assert_eq!(admin.run(&format!("sql table rows {table}")).code, 3, "{table}");
    }
}

async fn pages(client: &Client, read: ReadTable) -> Vec<TablePage> {
    let mut pages = client.pages(read);
    let mut all = Vec::new();
    while let Some(page) = pages.next().await {
        all.push(page.unwrap());
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_are_bounded_and_their_cursors_reveal_no_key() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let admin = User(&cli, root);
    let user = User::new(&folder, &node, &cli, "--capability log-read:own");
    let all = admin.client(&node);
    let own = user.client(&node);
    // Rows of the logs of another mesh, which cost nothing to create.
    let log = |name: String, id: String| {
        let row = json!({ "name": name, "id": id, "members": [] }).to_string();
        WriteOperation::set(format!("_sys:log/x/{name}").parse().unwrap(), row)
    };
    let hidden = (0..MAX_EXAMINED_ROWS).map(|n| log(format!("hidden-{n}"), String::new()));
    let large = (0..100).map(|n| log(format!("own-{n}"), "i".repeat(10_000)));
    let damaged = WriteOperation::set("_sys:log/x/own-damaged".parse().unwrap(), "?");
    all.send(Transact::always(hidden)).await.unwrap();
    all.send(Transact::always(large.chain([damaged]))).await.unwrap();

    let prefix = vec!["x".parse().unwrap()];
    let read = ReadTable {
        table: "log_names".into(),
        prefix,
        after: None,
        revision: None,
        containing: String::new(),
    };
    let first = own.send(read.clone()).await.unwrap();
    let cursor = first.next.unwrap();
    assert_eq!((first.rows.len(), cursor.len()), (0, MAX_CURSOR_BYTES));
    assert!(!cursor.windows(6).any(|text| text == b"hidden"));
    all.send(Transact::always([log("own-later".into(), String::new())])).await.unwrap();
    let next = ReadTable { after: Some(cursor.clone()), ..read.clone() };
    let rest = pages(&own, next.clone()).await;
    assert!(rest.iter().all(|page| page.rows.len() < 30 && page.revision == first.revision));
    let rows: Vec<_> = rest.iter().flat_map(|page| &page.rows).collect();
    let names: BTreeSet<_> = rows.iter().map(|row| format!("{:?}", row.cells[0])).collect();
    assert_eq!((rows.len(), names.len()), (100, 100));
    assert_eq!(rest.iter().map(|page| page.damaged_count).sum::<u32>(), 1);

    let code = async |read| own.send(read).await.unwrap_err().code;
    let forged = Some(cursor.iter().map(|byte| byte ^ 1).collect());
    assert_eq!(code(ReadTable { after: forged, ..read.clone() }).await, ErrorCode::InvalidToken);
    assert_eq!(code(ReadTable { prefix: vec![], ..next }).await, ErrorCode::InvalidToken);
    let earlier = ReadTable { revision: Some(first.revision), ..read };
    assert_eq!(code(earlier.clone()).await, ErrorCode::Forbidden);
    let count: usize = pages(&all, earlier).await.iter().map(|page| page.rows.len()).sum();
    assert_eq!(count, MAX_EXAMINED_ROWS + 100);
    let cut = user.run("sql table rows log_names x --limit 40").json();
    assert_eq!((&cut["count"], &cut["is_truncated"]), (&json!(40), &json!(true)));
}

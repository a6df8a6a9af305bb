//! Every command against every kind of failure: the exit code says what kind it is, and stdout is empty
//! unless there is something to tell.

use std::net::UdpSocket;

use aspen_api::{ClusterTicket, MeshKey, MeshTicket};
use aspen_federation::{Contact, Invitation, Item, ItemKind};
use aspen_secrets::ROOT_TOKEN_FILE;
use tempfile::TempDir;

use crate::cli::{Cli, program};
use crate::process::{Node, ticket};
use crate::ran::{Ran, isolated};

const USAGE: i32 = 2;
const CONDITION: i32 = 1;
const NOT_FOUND: i32 = 3;
const DENIED: i32 = 5;
const UNAVAILABLE: i32 = 9;
const UNREACHABLE: i32 = 6;

/// Commands that ask a cluster, with what they exit with on a cluster of one that holds nothing. `TOKEN`,
/// `PEER`, `FILE`, `FOLDER`, `NEW` and `HASH` stand for a token, a peer's address, a file with a key, a folder,
/// a path of none and the hash of none.
const COMMANDS: &[(&str, i32)] = &[
    ("kv get k", NOT_FOUND),
    ("kv set k v --lease 7", NOT_FOUND),
    ("kv rm k", NOT_FOUND),
    ("kv ls none/", 0),
    ("kv count none/", 0),
    ("kv changes --since 1", 0),
    ("kv import FILE", 0),
    ("kv watch --since 1 --count 1", 0),
    ("kv cas k --expected v --new-value w", CONDITION),
    ("kv cad k --expected v", CONDITION),
    ("kv batch-read k", 0),
    ("kv batch-write k=v", 0),
    ("kv txn -", CONDITION),
    ("kv compact 1 --yes", 0),
    ("kv lease grant 60s", 0),
    ("kv lease revoke 7", NOT_FOUND),
    ("kv lease keepalive 7", NOT_FOUND),
    ("kv lease show 7", NOT_FOUND),
    ("kv lease ls", 0),
    ("coord counter ls", 0),
    ("coord counter get c", 0),
    ("coord counter incr c", 0),
    ("coord counter decr c", 0),
    ("coord counter add c 1", 0),
    ("coord counter sub c 1", 0),
    ("coord counter set c 1", 0),
    ("coord counter cas c --expected 5 --new-value 6", CONDITION),
    ("coord counter rm none", NOT_FOUND),
    ("lock acquire l --holder h --try", 0),
    ("lock renew l 7", CONDITION),
    ("lock release l 7", CONDITION),
    ("lock ls", 0),
    ("lock show l", 0),
    ("coord rwlock read r --holder h --try", 0),
    ("coord rwlock write r --holder i --try", CONDITION),
    ("coord rwlock renew r 7 --holder h", CONDITION),
    ("coord rwlock downgrade r 7 --holder h", CONDITION),
    ("coord rwlock release r 7 --holder h", CONDITION),
    ("coord rwlock ls", 0),
    ("coord rwlock show r", 0),
    ("coord semaphore acquire s --capacity 2 --holder h --try", 0),
    ("coord semaphore renew s --holder i", CONDITION),
    ("coord semaphore release s --holder i", CONDITION),
    ("coord semaphore ls", 0),
    ("coord semaphore show s", 0),
    ("coord sequence next s", 0),
    ("coord sequence reserve s 5", 0),
    ("coord sequence ls", 0),
    ("coord sequence current s", 0),
    ("coord ratelimit try-acquire m --rate 1/s --capacity 9 --tokens 9", 0),
    ("coord ratelimit acquire m --rate 1/day --tokens 1 --wait 0s", CONDITION),
    ("coord ratelimit ls", 0),
    ("coord ratelimit available m --rate 1/s", 0),
    ("coord ratelimit reset m --rate 1/s", 0),
    ("coord barrier enter b --count 2 --participant p --wait 0s", CONDITION),
    ("coord barrier leave b 7 --participant p", 0),
    ("coord barrier ls", 0),
    ("coord barrier show b", 0),
    ("coord election campaign e --try -- true", 0),
    ("coord election ls", 0),
    ("coord election leader e", NOT_FOUND),
    ("coord election observe e --wait 0s", CONDITION),
    ("coord election proclaim e 7 text", CONDITION),
    ("coord election resign e 7", CONDITION),
    ("queue create q", 0),
    ("queue enqueue q a", 0),
    ("queue enqueue-batch q a b", 0),
    ("queue dequeue q", 0),
    ("queue peek q", 0),
    ("queue ack q 1-00000000000000000000000000000000", CONDITION),
    ("queue nack q 1-00000000000000000000000000000000", CONDITION),
    ("queue extend q 1-00000000000000000000000000000000", CONDITION),
    ("queue ls", 0),
    ("queue show q", 0),
    ("queue dlq q", 0),
    ("queue redrive q 99", NOT_FOUND),
    ("queue purge q --yes", 0),
    ("queue rm none --yes", NOT_FOUND),
    ("service register s --address a:1", 0),
    ("service deregister s none --force", NOT_FOUND),
    ("service discover s", 0),
    ("service ls", 0),
    ("service show s none", NOT_FOUND),
    ("service heartbeat s none 7", CONDITION),
    ("service health s none 7 healthy", CONDITION),
    ("service update s none 7", CONDITION),
    ("top --once", 0),
    ("cluster init", CONDITION),
    ("cluster status", 0),
    ("cluster health --node 9", NOT_FOUND),
    ("cluster metrics --node 9", NOT_FOUND),
    ("cluster prometheus --node 9", NOT_FOUND),
    ("cluster ticket", 0),
    ("cluster upgrade finish", 0),
    ("support-bundle BUNDLE", 0),
    ("cluster settings ls", 0),
    ("cluster settings set max-clients=200", 0),
    ("cluster settings rm max-clients", 0),
    ("cluster rotate-secret --finish", CONDITION),
    ("cluster add-learner --node-id 9 --addr PEER", CONDITION),
    ("cluster promote 9", NOT_FOUND),
    ("cluster change-membership 9", NOT_FOUND),
    ("cluster remove 9", NOT_FOUND),
    ("cluster lost", 0),
    ("cluster expunge 9", NOT_FOUND),
    ("cluster update-peer --node-id 9 --addr PEER", 0),
    ("cluster transfer-leader --to 9", NOT_FOUND),
    ("cluster snapshot --node 9", NOT_FOUND),
    ("cluster accept-size", 0),
    ("cluster release", 0),
    ("backup create NEW", 0),
    ("backup schedule ls", 0),
    ("backup schedule show none", NOT_FOUND),
    ("backup schedule rm none", NOT_FOUND),
    ("service proxy start --target 127.0.0.1:1", UNAVAILABLE),
    ("blob put FILE", 0),
    ("blob get HASH", NOT_FOUND),
    ("log scrub --wait", 0),
    ("blob ls", 0),
    ("blob show HASH", NOT_FOUND),
    ("blob status", 0),
    ("blob policy", 0),
    ("blob policy none/", NOT_FOUND),
    ("blob scrub --wait", 0),
    ("blob pin HASH --name t", NOT_FOUND),
    ("blob unpin HASH --name t", NOT_FOUND),
    ("blob unpin HASH", NOT_FOUND),
    ("blob gc", 0),
    ("blob send-dir FOLDER", 0),
    ("blob recv-dir HASH --dest NEW", NOT_FOUND),
    ("log create l", 0),
    ("log append l a", 0),
    ("log tail l --end", 0),
    ("log ls", 0),
    ("log consume l g --count 1", 0),
    ("log consumers l", 0),
    ("log group dead-letters l g", 0),
    ("log group retry l g 7", NOT_FOUND),
    ("log group drop l g --yes", 0),
    ("log group reset l g --to 1h --yes", 0),
    ("log group rm l none --yes", NOT_FOUND),
    ("log show none", NOT_FOUND),
    ("log trim l --before 0 --yes", 0),
    ("log set none --replicas 1", NOT_FOUND),
    ("log move none --from 1 --to 1", NOT_FOUND),
    ("log recover none --from 1 --yes", NOT_FOUND),
    ("log rm none --yes", NOT_FOUND),
    ("daemon run FILE --input l", CONDITION),
    ("daemon ls", 0),
    ("daemon show none", NOT_FOUND),
    ("daemon logs none", NOT_FOUND),
    ("daemon migrate none --to 1", NOT_FOUND),
    ("daemon update none FILE", NOT_FOUND),
    ("daemon rewind none --to 0", NOT_FOUND),
    ("daemon scale none 2", NOT_FOUND),
    ("daemon stop none", NOT_FOUND),
    ("daemon start none", NOT_FOUND),
    ("daemon rm none --yes", NOT_FOUND),
    ("daemon why none", NOT_FOUND),
    ("daemon fork none --name n", NOT_FOUND),
    ("daemon lineage none", NOT_FOUND),
    ("daemon skip none 1", NOT_FOUND),
    ("rpc show none.hello", NOT_FOUND),
    ("service programs", 0),
    ("rpc ls", 0),
    ("channel ls", 0),
    ("quota ls", 0),
    ("bench kv --time 10ms --clients 2", 0),
    ("bench log --time 10ms --clients 2", 0),
    ("rpc call none.hello", NOT_FOUND),
    ("rpc stream none.hello", NOT_FOUND),
    ("admin cordon --node 9", NOT_FOUND),
    ("admin uncordon --node 9", NOT_FOUND),
    ("admin drain --node 9", NOT_FOUND),
    ("admin enter-maintenance --node 9", NOT_FOUND),
    ("admin exit-maintenance --node 9", NOT_FOUND),
    ("admin restart-all-daemons --node 9", NOT_FOUND),
    ("admin clear-avoid-list --node 9", NOT_FOUND),
    ("admin drop-replicas --node 9", NOT_FOUND),
    ("admin invalidate-placement --node 9", NOT_FOUND),
    ("admin ls", 0),
    ("admin freeze --reason r --preview", 0),
    ("admin thaw", 0),
    ("admin flush-avoid-lists --preview", 0),
    ("admin force-evict-replica none --from 1", NOT_FOUND),
    ("admin force-restart-daemon none", NOT_FOUND),
    ("admin force-cutover none", NOT_FOUND),
    ("admin kill-migration none", NOT_FOUND),
    ("admin status", 0),
    ("admin sign none --yes", NOT_FOUND),
    ("admin operator create a/b --key HASH", USAGE),
    ("admin operator ls", 0),
    ("admin operator rm none", NOT_FOUND),
    ("admin operator keep none", NOT_FOUND),
    ("admin audit", 0),
    ("top --overview --json", 0),
    ("s3 key show none", NOT_FOUND),
    ("s3 key ls", 0),
    ("s3 key revoke none", NOT_FOUND),
    ("dns set a.example A 10.0.0.1", 0),
    ("dns get none.example", NOT_FOUND),
    ("dns ls", 0),
    ("dns rm none.example A", NOT_FOUND),
    ("dns resolve none.example", NOT_FOUND),
    ("dns zone create example", 0),
    ("dns zone set none --disable", NOT_FOUND),
    ("dns zone ls", 0),
    ("dns zone show none", NOT_FOUND),
    ("dns zone rm none", NOT_FOUND),
    ("doc create notes", 0),
    ("doc create notes", 4),
    ("doc set notes title Plan", 0),
    ("doc get notes none", NOT_FOUND),
    ("doc unset notes none", NOT_FOUND),
    ("doc ls", 0),
    ("doc show none", NOT_FOUND),
    ("doc history none", NOT_FOUND),
    ("doc restore notes --at 2020-01-01", NOT_FOUND),
    ("doc compact none --yes", NOT_FOUND),
    ("doc watch none", NOT_FOUND),
    ("doc fork notes notes", 4),
    ("doc merge none --from notes", NOT_FOUND),
    ("doc export none file", NOT_FOUND),
    ("doc import none FILE", USAGE),
    ("doc rm none --yes", NOT_FOUND),
    ("volume create shared", 0),
    ("volume create shared", 4),
    ("volume ls", 0),
    ("volume show none", NOT_FOUND),
    ("volume set shared --quota 1GB", 0),
    ("volume put shared a/b FILE", 0),
    ("volume files shared a", 0),
    ("volume get shared none file", NOT_FOUND),
    ("volume snapshot shared first", 0),
    ("volume snapshot create shared first", 4),
    ("volume snapshot none", NOT_FOUND),
    ("volume snapshot ls shared", 0),
    ("volume snapshot show shared none", NOT_FOUND),
    ("volume files shared .snapshots/first/a", 0),
    ("volume snapshot rm shared first --yes", 0),
    ("volume snapshot rm shared first --yes", NOT_FOUND),
    ("volume snapshot schedule create shared --every 1h --keep 24", 0),
    ("volume snapshot schedule ls shared", 0),
    ("volume snapshot schedule rm shared --every 1d", NOT_FOUND),
    ("volume rm none --yes", NOT_FOUND),
    ("secret put s a=b", 0),
    ("secret patch s a=c", 0),
    ("secret get none", NOT_FOUND),
    ("secret ls", 0),
    ("secret delete none", NOT_FOUND),
    ("secret undelete none --versions 1", NOT_FOUND),
    ("secret destroy none --versions 1 --yes", NOT_FOUND),
    ("secret rm none --yes", NOT_FOUND),
    ("secret metadata none", NOT_FOUND),
    ("secret run --secrets none -- true", NOT_FOUND),
    ("secret transit create k", 0),
    ("secret transit ls", 0),
    ("secret transit show none", NOT_FOUND),
    ("secret transit rm none --yes", NOT_FOUND),
    ("secret transit rotate none", NOT_FOUND),
    ("secret transit encrypt k", 0),
    ("secret transit decrypt none", NOT_FOUND),
    ("secret transit rewrap none", NOT_FOUND),
    ("secret transit sign none", NOT_FOUND),
    ("secret transit verify none signature", NOT_FOUND),
    ("secret transit datakey none", NOT_FOUND),
    ("secret pki ca", NOT_FOUND),
    ("secret pki root --name CA", 0),
    ("secret pki role web --allow a", 0),
    ("secret pki issue none a", NOT_FOUND),
    ("secret pki revoke none", NOT_FOUND),
    ("secret pki show none", NOT_FOUND),
    ("secret pki ls", 0),
    ("job submit none", 0),
    ("job run --detach -- true", 0),
    ("job schedule show none", NOT_FOUND),
    ("job schedule create later --every 1000h --type t", 0),
    ("job schedule ls", 0),
    ("job schedule run none", NOT_FOUND),
    ("job schedule pause none", NOT_FOUND),
    ("job schedule resume none", NOT_FOUND),
    ("job schedule rm none --yes", NOT_FOUND),
    ("job ls", 0),
    ("job status", 0),
    ("job limit none --running 1", 0),
    ("job pause none", 0),
    ("job resume none", 0),
    ("job show none-999", NOT_FOUND),
    ("job worker show none", NOT_FOUND),
    ("job wait none-999", NOT_FOUND),
    ("job logs none-999", NOT_FOUND),
    ("job retry none-999", NOT_FOUND),
    ("job cancel none-999", NOT_FOUND),
    ("job rm none-999 --yes", NOT_FOUND),
    ("job worker ls", 0),
    ("hook create h --on kv:none --job none --force", 0),
    ("hook ls", 0),
    ("hook show none", NOT_FOUND),
    ("hook pause none", NOT_FOUND),
    ("hook resume none", NOT_FOUND),
    ("hook rotate-secret none", NOT_FOUND),
    ("hook rm none --yes", NOT_FOUND),
    ("hook trigger none", NOT_FOUND),
    ("hook create-url none", NOT_FOUND),
    ("hook revoke-url none 00", NOT_FOUND),
    ("repo create team/app", 0),
    ("repo ls", 0),
    ("sql table ls", 0),
    ("sql table show none", NOT_FOUND),
    ("sql table rows none", NOT_FOUND),
    ("sql index create owner --field owner", 0),
    ("sql index create owner --field other", CONDITION),
    ("sql index show none", NOT_FOUND),
    ("sql index ls", 0),
    ("sql index rm owner", 0),
    ("sql index rm owner", NOT_FOUND),
    ("federation name paris", 0),
    ("federation share berlin --keys a/", 0),
    ("federation promote team/none", NOT_FOUND),
    ("federation follow INVITATION", USAGE),
    ("federation status", 0),
    ("federation ls", 0),
    ("federation unshare none", NOT_FOUND),
    ("federation unfollow none", NOT_FOUND),
    ("federation set none --priority 1", NOT_FOUND),
    ("federation pause none", NOT_FOUND),
    ("federation resume none", NOT_FOUND),
    ("federation conflicts none", NOT_FOUND),
    ("nix cache create team", 0),
    ("nix cache ls", 0),
    ("nix cache show none", NOT_FOUND),
    ("nix cache set none --public", NOT_FOUND),
    ("nix cache gc none", NOT_FOUND),
    ("nix cache rotate none --yes", NOT_FOUND),
    ("nix cache rm none --yes", NOT_FOUND),
    ("nix path ls none", NOT_FOUND),
    ("nix path show none 00000000000000000000000000000000", NOT_FOUND),
    ("nix path pin none 00000000000000000000000000000000", NOT_FOUND),
    ("nix path unpin none 00000000000000000000000000000000", NOT_FOUND),
    ("nix path rm none 00000000000000000000000000000000", NOT_FOUND),
    ("nix build --cache none", NOT_FOUND),
    ("repo show team/none", NOT_FOUND),
    ("repo set team/none --approvals 1", NOT_FOUND),
    ("repo rm team/none --yes", NOT_FOUND),
    ("repo clear team/none --yes", NOT_FOUND),
    ("repo pijul-url team/app", DENIED),
    ("repo token alice", 0),
    ("repo login --name in/valid", USAGE),
    ("repo patch create title --branch b --repo team/none", DENIED),
    ("repo patch ls --repo team/app", 0),
    ("repo patch show 9 --repo team/app", NOT_FOUND),
    ("repo patch checkout 9 --repo team/app", NOT_FOUND),
    ("repo patch comment 9 text --repo team/app", DENIED),
    ("repo patch set 9 --title new --repo team/app", DENIED),
    ("repo patch approve 9 --repo team/app", DENIED),
    ("repo patch merge 9 --repo team/app", DENIED),
    ("repo patch close 9 --repo team/app", DENIED),
    ("repo patch reopen 9 --repo team/app", DENIED),
    ("repo issue create title --repo team/app", DENIED),
    ("repo issue ls --repo team/app", 0),
    ("repo issue show 9 --repo team/app", NOT_FOUND),
    ("repo issue comment 9 text --repo team/app", DENIED),
    ("repo issue set 9 --title new --repo team/app", DENIED),
    ("repo issue close 9 --repo team/app", DENIED),
    ("repo issue reopen 9 --repo team/app", DENIED),
    ("ci ls team/app", 0),
    ("ci show team/app/9", NOT_FOUND),
    ("ci logs team/app/9", NOT_FOUND),
    ("ci run team/none", NOT_FOUND),
    ("ci cancel team/app/9", NOT_FOUND),
    ("ci rerun team/app/9", NOT_FOUND),
    ("ci artifacts team/app/9", NOT_FOUND),
    ("ci cache ls --repo team/app", 0),
    ("ci cache rm none --repo team/app", NOT_FOUND),
    ("plugin ls", 0),
    ("plugin show none", NOT_FOUND),
    ("plugin enable none", NOT_FOUND),
    ("plugin disable none", NOT_FOUND),
    ("plugin approve none", NOT_FOUND),
    ("plugin rollback none", NOT_FOUND),
    ("plugin rm none", NOT_FOUND),
    ("plugin reload", 0),
    ("plugin search none", 0),
    ("plugin deps", 0),
    ("plugin check", 0),
    ("plugin call none Ping", NOT_FOUND),
    ("plugin metrics", 0),
    ("plugin logs none", NOT_FOUND),
    ("plugin key create HASH --name n", 0),
    ("plugin key ls", 0),
    ("plugin key rm HASH", 0),
    ("token ls", 0),
    ("token renew none", NOT_FOUND),
    ("token revoke TOKEN", 0),
    ("token revoke none --yes", NOT_FOUND),
    ("user create alice --role viewer", UNAVAILABLE),
    ("user invite alice", UNAVAILABLE),
    ("sso set --issuer https://127.0.0.1:1 --client-id a --role a=viewer", UNAVAILABLE),
    ("sso show", NOT_FOUND),
    ("sso link none", NOT_FOUND),
    ("sso rm --yes", NOT_FOUND),
    ("token user create ann", 0),
    ("token user grant ann doc-read:a", 0),
    ("token user show ann", 0),
    ("token user revoke ann doc-read:a", 0),
    ("user ls", 0),
    ("user rm none --yes", NOT_FOUND),
    ("user show none", NOT_FOUND),
    ("user set none --grant read:a/", NOT_FOUND),
    ("role create shop --grant read:shop/", 0),
    ("role set shop --revoke read:other/", NOT_FOUND),
    ("role ls", 0),
    ("role show none", NOT_FOUND),
    ("role rm shop --yes", 0),
    ("can-i kv get a", 0),
    ("kv protect a/", 0),
    ("kv unprotect b/", NOT_FOUND),
    ("secret policy ls", 0),
    ("secret policy show none", NOT_FOUND),
    ("secret policy set invalid FILE", USAGE),
    ("secret policy rm none --yes", NOT_FOUND),
    ("login", USAGE),
    ("user whoami", 0),
    ("console", 0),
    ("cluster rotate-keys", 0),
    ("cluster invite", UNAVAILABLE),
    ("cluster authority", NOT_FOUND),
    ("token keys", 0),
    ("token revoke-key HASH --yes", NOT_FOUND),
];

/// Commands that ask no cluster, or not before they are used, or wait for it or for other programs.
const OFFLINE: &[&str] = &[
    "dev",
    "import",
    "bench s3",
    "init",
    "join",
    "start",
    "mount",
    "mesh",
    "cluster recover",
    "cluster disk-key",
    "channel pub",
    "channel sub",
    "context show",
    "context create",
    "context ls",
    "context rename",
    "context rm",
    "context use",
    "logout",
    "backup ls",
    "backup schedule create",
    "s3 key create",
    "backup show",
    "restore",
    "backup verify",
    "backup rm",
    "ci check",
    "job worker start",
    "completions",
    "plugin install",
    "service proxy forward",
    "repo logout",
    "token create",
    "token show",
    "token delegate",
];

/// A transaction whose condition does not hold.
const TRANSACTION: &[u8] =
    br#"{"if": [{"key": "none", "exists": true}], "then": [{"delete": "none"}]}"#;

/// The hash of no blob.
const NO_BLOB: &str = "abababababababababababababababababababababababababababababababab";

/// The word `INVITATION`: an offer of keys that belong to a service.
fn hostile_invitation() -> Invitation {
    Invitation {
        name: "a".into(),
        key: net_node::EntityId([1; 32]),
        contact: Contact { guest_key: vec![1; 32].into(), members: Vec::new() },
        relay: None,
        share: "b".into(),
        secret: aspen_api::SecretText::new("c".into()),
        items: vec![Item { kind: ItemKind::Keys, name: "_sys:".into() }],
    }
}

/// What to type for a command.
struct Typed {
    token: String,
    peer: String,
    file: String,
    /// Where a file can be made.
    new: String,
    folder: String,
    bundle: String,
}

impl Typed {
    fn new(folder: &TempDir) -> Self {
        let key = folder.path().join("key");
        std::fs::write(&key, "ab".repeat(32)).unwrap();
        let mut issue = isolated(program());
        issue.args(["token", "create", "--capability", "read:", "--key-file"]).arg(key);
        let token = Ran::finish(issue, b"").text().trim().to_owned();
        let file = folder.path().join("keys");
        std::fs::write(&file, "imported=v\n").unwrap();
        let file = file.display().to_string();
        let new = folder.path().join("new");
        // A port on which somebody listens who never answers would cost five seconds.
        let peer = format!("{}@127.0.0.1:1", "ab".repeat(32));
        let bundle = folder.path().join("bundle.tar.gz").display().to_string();
        let other = folder.path().join("folder");
        std::fs::create_dir(&other).unwrap();
        let new = new.display().to_string();
        let folder = other.display().to_string();
        Self { token, peer, file, new, folder, bundle }
    }

    fn run(&self, cli: &Cli, command: &str, more: &[&str]) -> Ran {
        let invitation = hostile_invitation().to_text();
        let words = command.split(' ').map(|word| match word {
            "TOKEN" => &self.token,
            "PEER" => &self.peer,
            "FILE" => &self.file,
            "NEW" => &self.new,
            "BUNDLE" => &self.bundle,
            "FOLDER" => &self.folder,
            "INVITATION" => invitation.expose(),
            "HASH" => NO_BLOB,
            word => word,
        });
        let ran = cli.run_with(&more.iter().copied().chain(words).collect::<Vec<_>>(), TRANSACTION);
        if command.ends_with("NEW") && ran.code == 0 {
            std::fs::remove_dir_all(&self.new).unwrap();
        }
        ran
    }
}

/// Commands that run at the same time, as most of them wait. On a slow machine, more would run out of time.
const AT_ONCE: usize = 24;

/// Runs every command.
fn check(typed: &Typed, cli: &Cli, more: &[&str], expected: impl Fn(&str, i32) -> i32 + Sync) {
    let run = |(command, alone): &(&str, i32)| {
        let ran = typed.run(cli, command, more);
        let exit = expected(command, *alone);
        assert_eq!(ran.code, exit, "{more:?} {command}: {}{}", ran.text(), ran.stderr);
        if ![0, CONDITION].contains(&exit) {
            assert_eq!(ran.text(), "", "{command}");
            assert!(!ran.stderr.is_empty(), "{command}");
        }
    };
    for commands in COMMANDS.chunks(AT_ONCE) {
        std::thread::scope(|scope| {
            commands.iter().for_each(|command| drop(scope.spawn(|| run(command))));
        });
    }
}

/// Every command that the help lists below `path`, with all its words. Groups are left out.
fn listed(path: &str) -> Vec<String> {
    let mut help = isolated(program());
    help.args(path.split_whitespace()).arg("-h");
    let help = Ran::finish(help, b"").text().to_owned();
    // The first page has its commands in sections.
    let (start, end) = if path.is_empty() { ("Nodes:\n", "Options:") } else { ("Commands:\n", "") };
    let Some((_, commands)) = help.split_once(start) else { return vec![path.to_owned()] };
    let lines = commands.lines().take_while(|line| *line != end);
    let names = lines.filter(|line| line.starts_with("  ") && !line.starts_with("   "));
    let names =
        names.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help");
    let paths = names.map(|name| format!("{path} {name}").trim_start().to_owned());
    paths.filter(|path| !OFFLINE.contains(&path.as_str())).flat_map(|path| listed(&path)).collect()
}

#[test]
fn every_command_says_by_its_exit_code_what_went_wrong() {
    let folder = TempDir::new().unwrap();
    let typed = Typed::new(&folder);
    let has_line = |path: &String| {
        COMMANDS.iter().any(|(line, _)| format!("{line} ").starts_with(&format!("{path} ")))
    };
    let missing: Vec<_> = listed("").into_iter().filter(|path| !has_line(path)).collect();
    assert!(missing.is_empty(), "a new command needs a line in the table: {missing:?}");

    let key = folder.path().join("seal-key").display().to_string();
    let with_secrets = ["--seal-key-file", &key];
    let flags = [&["--node-id", "1"], &with_secrets[..]].concat();
    let node = Node::start(&folder.path().join("1"), &flags).unwrap();
    let good = ticket(node.folder());
    // One after the other: some of them change what others see.
    for (command, exit) in COMMANDS {
        let ran = typed.run(&Cli::of(&node), command, &[]);
        assert_eq!(ran.code, *exit, "{command}: {}{}", ran.text(), ran.stderr);
        assert!(*exit != NOT_FOUND || ran.text().is_empty(), "{command}");
    }
    check(&typed, &Cli::of(&node), &["--bogus"], |_, _| USAGE);

    let soon = ["--timeout", "1s"];
    let wrong = ClusterTicket { mesh_key: MeshKey([7; 32]), ..good.clone() };
    check(&typed, &Cli::with(&wrong), &soon, |_, _| UNREACHABLE);
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut peer = good.peers()[0].clone();
    peer.addrs = vec![silent.local_addr().unwrap()];
    peer.entity_id = net_node::EntityKeypair::from_seed([77; 32]).entity_id();
    let mesh = MeshTicket { label: String::new(), peers: vec![peer.clone()] };
    check(&typed, &Cli::with(&ClusterTicket { mesh, ..good.clone() }), &soon, |_, _| UNREACHABLE);

    // A member that is silent is passed by, whatever the command. An hour: who waits for it does not pass.
    let hour = ["--timeout", "1h"];
    let peers = vec![peer.clone(), good.peers()[0].clone()];
    let mesh = MeshTicket { label: String::new(), peers };
    let half = Cli::with(&ClusterTicket { mesh, ..good.clone() });
    for (command, _) in COMMANDS {
        // These are for the first member of the ticket alone.
        if !["cluster init", "cluster update-peer --node-id 9 --addr PEER"].contains(command) {
            let ran = typed.run(&half, command, &hour);
            assert_ne!(ran.code, UNREACHABLE, "{command}: {}", ran.stderr);
        }
    }

    let flags = [&["--require-token-auth"], &with_secrets[..]].concat();
    let guarded = Node::start(&folder.path().join("2"), &flags).unwrap();
    std::fs::remove_file(guarded.folder().join(ROOT_TOKEN_FILE)).unwrap();
    // Anyone may read certificates.
    let expected = |command: &str, alone| {
        if command == "secret pki ca" || command.starts_with("secret pki show") {
            alone
        } else {
            DENIED
        }
    };
    check(&typed, &Cli::of(&guarded), &[], expected);
}

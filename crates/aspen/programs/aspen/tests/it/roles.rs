//! Each request against each role. `roles.txt` has the callers that may send a request. An administrator
//! may send all.
//!
//! The requests have the shortest values that can be decoded, so most of them name the thing `a`.

use std::collections::BTreeMap;
use std::fmt::Write;

use aspen_api::codec::DecodeError;
use aspen_api::{ErrorCode, Request, RequestVisitor};
use aspen_client::{Client, ClientOptions, token_from};
use aspen_identity::people::LogOut;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cli::Cli;
use crate::open_requests::declaring;
use crate::process::Node;

/// Without a token; with all rights for another prefix; and with each role.
const CALLERS: [&str; 4] = ["outsider", "neighbour", "viewer", "developer"];

/// Pieces of requests: a name, a number or a tag, the name of a repository, a job's id, a key, nothing, and the
/// source of a hook.
const PIECES: [&[u8]; 7] =
    [b"\x01a", b"\x01", b"\x03a/a", b"\x03a-1", &[1; 32], b"\x00", b"\x04kv:a"];

/// Bytes that begin with `start` and that `decode` takes. Each `order` tries the pieces in other orders.
fn example(
    (start, order): (&[u8], usize),
    decode: &dyn Fn(&[u8]) -> Result<(), DecodeError>,
    tries: &mut u32,
) -> Option<Vec<u8>> {
    *tries = tries.checked_sub(1)?;
    match decode(start) {
        Ok(()) => Some(start.to_vec()),
        Err(DecodeError::Truncated { .. }) if start.len() < 400 => {
            let mut pieces =
                PIECES.iter().cycle().skip(order * (start.len() + 7) % 101).take(PIECES.len());
            pieces.find_map(|piece| example((&[start, piece].concat(), order), decode, tries))
        }
        Err(_) => None,
    }
}

struct Sender {
    runtime: Runtime,
    /// One for each of [`CALLERS`], and last one with a revoked token.
    clients: Vec<Client>,
    callers: BTreeMap<&'static str, String>,
    /// A logout ends the tokens, so it comes last.
    is_at_end: bool,
}

impl Sender {
    fn note(&mut self, name: &'static str, passes: &[bool]) {
        let (revoked, passes) = passes.split_last().unwrap();
        assert_eq!(*revoked, passes[0], "{name}: a revoked token counts as none");
        let callers = CALLERS.iter().zip(passes).filter(|(_, passes)| **passes);
        self.callers.insert(name, callers.map(|(caller, _)| format!(" {caller}")).collect());
    }
}

impl RequestVisitor for Sender {
    fn visit<R: Request>(&mut self) {
        if R::NAME == LogOut::NAME && !self.is_at_end {
            return;
        }
        let decode = |bytes: &[u8]| R::from_bytes(bytes.to_vec().into());
        let bytes = (0..101)
            .find_map(|order| example((b"", order), &|bytes| decode(bytes).map(drop), &mut 2_000));
        let request =
            decode(&bytes.unwrap_or_else(|| panic!("add a piece for {}", R::NAME))).unwrap();
        let passes = |client: &Client| {
            let code =
                self.runtime.block_on(client.send(request.clone())).err().map(|error| error.code);
            assert_ne!(code, Some(ErrorCode::Unsupported), "{}", R::NAME);
            !matches!(code, Some(ErrorCode::Unauthorized | ErrorCode::Forbidden))
        };
        let passes: Vec<_> = self.clients.iter().map(passes).collect();
        self.note(R::NAME, &passes);
    }
}

fn each_request(sender: &mut Sender) {
    aspen_api::agents::each_request(sender);
    aspen_api::cluster::each_request(sender);
    aspen_api::kv::each_request(sender);
    aspen_api::lease::each_request(sender);
    aspen_api::status::each_request(sender);
    aspen_auth::s3::each_request(sender);
    aspen_backup::each_request(sender);
    aspen_blobs::each_request(sender);
    aspen_ci::requests::each_request(sender);
    aspen_console::each_request(sender);
    aspen_coordination::each_request(sender);
    aspen_dns::each_request(sender);
    aspen_documents::each_request(sender);
    aspen_documents_server::each_request(sender);
    aspen_federation::each_request(sender);
    aspen_forge::requests::each_request(sender);
    aspen_hooks::each_request(sender);
    aspen_identity::each_request(sender);
    aspen_jobs::each_request(sender);
    aspen_logs::each_request(sender);
    aspen_mesh_secret::each_request(sender);
    aspen_nix::each_request(sender);
    aspen_plugin_api::requests::each_request(sender);
    aspen_proxy::each_request(sender);
    aspen_roster::each_request(sender);
    aspen_schedules::each_request(sender);
    aspen_secrets::each_request(sender);
    aspen_sql::each_request(sender);
    aspen_table::requests::each_request(sender);
    aspen_volumes::each_request(sender);
}

#[test]
fn scenario_15_each_request_lets_in_the_roles_of_its_line() {
    let folder = TempDir::new().unwrap();
    let root = folder.path().join("root").display().to_string();
    let flags = ["--require-token-auth", "--output-root-token", &root];
    let node = Node::start(&folder.path().join("data"), &flags).unwrap();
    let admin = |line: &str| {
        Cli::of(&node)
            .json(&[&["--token", &root][..], &line.split(' ').collect::<Vec<_>>()].concat())
            .json()
    };
    let other = "--capability full:z --capability log-full:z --capability daemon:z --capability job:z \
                 --capability volume-admin:z \
                 --capability worker:z --capability repo-admin:z/ \
                 --capability nix-admin:z --capability doc-admin:z";
    let rights = [
        ("other", other),
        ("viewer", "--role viewer"),
        ("developer", "--role developer"),
        ("gone", "--role admin"),
    ];
    let logins = rights.map(|(name, rights)| {
        admin(&format!("user create {name} {rights} --login"))["login"].as_str().unwrap().to_owned()
    });
    admin("user rm gone --yes");
    let runtime = Runtime::new().unwrap();
    let ticket = aspen_client::ticket_from(&logins[0]).unwrap();
    let tokens = logins.iter().map(|login| Some(token_from(login).unwrap().record().clone()));
    let connect = |token| {
        let options = ClientOptions {
            token,
            deadline: std::time::Duration::from_secs(10),
            ..ClientOptions::default()
        };
        runtime.block_on(async { Client::connect(&ticket, options) }).unwrap()
    };
    let clients = [None].into_iter().chain(tokens).map(connect).collect();
    let mut sender = Sender { runtime, clients, callers: BTreeMap::new(), is_at_end: false };
    each_request(&mut sender);
    sender.is_at_end = true;
    sender.visit::<LogOut>();

    let mut declared = declaring("needs: |");
    // The macro has no name, and the program lacks the example of a system.
    declared.retain(|name| !["", "AddVisits"].contains(&name.as_str()));
    let missing: Vec<_> =
        declared.iter().filter(|name| !sender.callers.contains_key(name.as_str())).collect();
    assert!(missing.is_empty(), "add the crate of {missing:?} to each_request");
    let mut table = String::new();
    sender.callers.iter().for_each(|(name, callers)| writeln!(table, "{name}:{callers}").unwrap());
    let known = include_str!("roles.txt");
    let new: Vec<_> = table.lines().filter(|line| known.lines().all(|old| old != *line)).collect();
    assert!(table == known, "check these lines, and change roles.txt:\n{}", new.join("\n"));
}

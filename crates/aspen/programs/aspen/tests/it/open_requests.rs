//! The requests that need no right. Each is here with its reason, so that a new one is a decision.
//!
//! The test reads the sources, since what a request needs may depend on its fields.

use std::fs;
use std::path::{Path, PathBuf};

/// Requests that each valid token may send. Their handlers check no rights. `OpenLogs` without intents is
/// another: its list of rights is empty.
const ANY_TOKEN: [(&str, &str); 34] = [
    ("Call", "a ping of a plugin has no data and changes nothing"),
    ("ChangeGrants", "the handler keeps it within the caller's own rights and users"),
    ("CreateConsoleLink", "the link has only the caller's own token"),
    ("GetAgentMetrics", "counts for monitoring, without keys or values"),
    ("GetClusterState", "clients must find the members"),
    ("GetClusterTicket", "it has the mesh secret only for callers that have shown it"),
    ("GetGrants", "only those of the caller's own users"),
    ("GetLeader", "clients must find the leader"),
    ("GetMemberReport", "counts for charts, without keys or names"),
    ("GetMembers", "clients must find the members"),
    ("GetMeshSecret", "it tells which members have the secret, and not the secret"),
    ("GetMetrics", "counts for monitoring, without keys or values"),
    ("GetNodeAuthority", "a certificate, which clients must trust"),
    ("GetOverview", "only without the names of locks, queues and jobs"),
    ("GetPluginStates", "whether plugins run, without their data"),
    ("GetProgramRights", "it is about the caller's own token"),
    ("GetQuotas", "only an administrator sees other teams than its own"),
    ("GetRaftMetrics", "the state of consensus, for monitoring"),
    ("GetRights", "only the caller's own rights, and the protected prefixes"),
    ("GetStatus", "only without the names of locks, queues and jobs"),
    ("GetVerdict", "only without the names of logs, files and daemons"),
    ("LeaseList", "ids and times of leases, without their keys"),
    ("LeaseTimeToLive", "only without the keys of the lease"),
    ("ListAgents", "commands show the names of machines"),
    ("ListAuthors", "public keys"),
    ("ListPlugins", "callers must find the plugins and their requests"),
    ("ListRoles", "people must know which role to ask for"),
    ("LogIn", "it is about the caller's own token"),
    ("LogOut", "it is about the caller's own token"),
    ("OpenSql", "it gives no access: each query shows its token"),
    ("ServiceList", "names of services; their instances need a right"),
    ("SignUserToken", "the handler keeps it within the caller's own rights"),
    (
        "SyncProgram",
        "it enters the caller with its own rights, and shows the peers that they reach",
    ),
    ("WhoAmI", "it is about the caller's own token"),
];

/// Requests that need no capability token.
const OPEN: [(&str, &str); 10] = [
    ("AcceptInvitation", "it carries the secret of an invitation"),
    ("CheckToken", "it carries a token for secrets, and only the node's own listeners may ask"),
    ("EnterCluster", "a new node has no token: the handler checks its invitation"),
    ("GetHealth", "load balancers have no token"),
    ("GetNodeInfo", "a leader asks a node that is to join"),
    ("GetSealKey", "members ask, and no token may: the handler checks the caller's identity"),
    ("GetTime", "a client with a wrong clock must learn why its token fails"),
    ("Ping", "it has no data"),
    ("RedeemInvitation", "it carries the secret of an invitation"),
    ("SecretsCall", "it carries a token for secrets, and Vault's policies decide"),
];

/// The files that compare what requests need with what callers may do.
const GUARDS: [&str; 2] = ["base/auth/src/access.rs", "store/cluster/src/node/auth.rs"];

/// The Rust files below a folder, without those of tests.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_skipped = |path: &Path| ["tests", "target"].iter().any(|name| path.ends_with(name));
    let files = |path: PathBuf| if path.is_dir() { sources(&path) } else { vec![path] };
    let files = paths.filter(|path| !is_skipped(path)).flat_map(files);
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

/// The names of the types whose declarations contain a text, in their order.
pub(crate) fn declaring(text: &str) -> Vec<String> {
    let mut names = Vec::new();
    for path in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")) {
        if GUARDS.iter().any(|guard| path.ends_with(guard)) {
            continue;
        }
        let source = fs::read_to_string(&path).unwrap();
        let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let mut name = "";
        for line in code.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
            if let Some(rest) = line.strip_prefix("pub struct ").or(line.strip_prefix("impl ")) {
                name = rest.split(|letter: char| !letter.is_alphanumeric()).next().unwrap();
            }
            names.extend(line.contains(text).then(|| name.to_owned()));
        }
    }
    names.sort();
    names
}

#[test]
fn each_request_that_needs_no_right_has_a_reason() {
    let advice = "declare the rights that the request needs, or list it here with its reason";
    assert_eq!(declaring("Needs::AnyToken"), ANY_TOKEN.map(|(name, _)| name), "{advice}");
    assert_eq!(declaring("Needs::Open"), OPEN.map(|(name, _)| name), "{advice}");
}

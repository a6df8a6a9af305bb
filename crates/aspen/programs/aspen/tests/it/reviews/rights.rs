//! Each request about repositories and pipelines needs its role, also on a node that checks no tokens.

use aspen_api::{ErrorCode, Kind, Request, RequestVisitor};
use aspen_client::{Client, ClientOptions, token_from};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cluster::start;
use crate::git::token;
use crate::process::ticket;

/// An example of each request, which the tests of these crates keep complete. They name `a/b` and `t/a`.
const EXAMPLES: [&str; 2] = [
    include_str!("../../../../../systems/forge/api/tests/it/requests.txt"),
    include_str!("../../../../../systems/ci/api/tests/it/requests.txt"),
];

/// Sends each request with one token, and keeps the names of those that pass the check of rights.
struct Probe<'a> {
    runtime: &'a Runtime,
    client: Client,
    passed: Vec<(&'static str, Kind)>,
}

impl RequestVisitor for Probe<'_> {
    fn visit<R: Request>(&mut self) {
        let mut lines = EXAMPLES.iter().flat_map(|text| text.lines()).map(|line| line.split(' '));
        let mut words = lines.find(|words| words.clone().nth(1) == Some(R::NAME)).unwrap();
        let digits = words.nth(2).unwrap_or_default().trim_matches(['[', ']']);
        let bytes = data_encoding::HEXLOWER.decode(digits.as_bytes()).unwrap();
        let request = R::from_bytes(bytes.into()).unwrap();
        let kind = request.kind();
        let answer = self.runtime.block_on(self.client.send(request));
        if !answer.is_err_and(|error| error.code == ErrorCode::Forbidden) {
            self.passed.push((R::NAME, kind));
        }
    }
}

#[test]
fn each_request_checks_the_role_for_its_repository() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let runtime = Runtime::new().unwrap();
    let passed = |capability, wanted: fn(&Kind) -> bool| {
        let token = token_from(&token(&node, "eve", &[capability, "pipelines"])).unwrap();
        let options = ClientOptions { token: Some(token.record().clone()), ..Default::default() };
        let client = runtime.block_on(async { Client::connect(&ticket(node.folder()), options) });
        let mut probe = Probe { runtime: &runtime, client: client.unwrap(), passed: Vec::new() };
        aspen_forge::requests::each_request(&mut probe);
        aspen_ci::requests::each_request(&mut probe);
        Vec::from_iter(probe.passed.iter().filter(|(_, kind)| wanted(kind)).map(|(name, _)| *name))
    };
    // This one names no repository.
    assert_eq!(passed("repo-admin:other/", |_| true), ["ListRepos"]);
    let writes = |kind: &Kind| !matches!(kind, Kind::Read(_));
    // Readers need a password to clone. It has only the rights of their token.
    assert_eq!(passed("repo-read:", writes), ["CreatePijulPassword"]);
    // The repository does not exist. If it did, ConfigureRepo would refuse all writers but its creator.
    let of_writers = "ConfigureRepo OpenIssue OpenPatch ChangeReview OpenGit CreatePijulPassword StartRun CancelRun RepeatRun RemoveCaches";
    assert_eq!(passed("repo-write:", writes).join(" "), of_writers);
}

//! The `aspen repo remote-helper` command: git's remote helper for `aspen://TICKET/TEAM/NAME`
//! (`gitremote-helpers(7)`).
//!
//! Git runs `git remote-aspen`, which `repo login` makes an alias of this command. The helper has the
//! capability `connect`: it joins git with the server of fetches or of pushes on a member, through the mesh.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use aspen_api::codec::Wire;
use aspen_client::{Access, Client};
use aspen_command::{Failure, Outcome};
use aspen_forge::RepoName;
use aspen_forge::requests::{GIT_METHOD, GIT_SERVICE, OpenGit};
use bytes::{Bytes, BytesMut};
use net_node::{RpcError, RpcSender};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe::{Receiver, Sender};

/// Longer than the node allows, so that the node says why a call ends.
const CALL_TIME: Duration = Duration::from_secs(2 * 3_600);

/// `aspen://TICKET/TEAM/NAME`. Without a ticket, the cluster is that of other commands.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) ticket: Option<String>,
    pub(crate) repo: RepoName,
}

impl std::fmt::Debug for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The ticket is a secret.
        write!(f, "Address({})", self.repo)
    }
}

impl std::str::FromStr for Address {
    type Err = &'static str;

    fn from_str(url: &str) -> Result<Self, Self::Err> {
        let advice = "write aspen://TICKET/TEAM/NAME, or aspen:///TEAM/NAME for the usual cluster";
        let (ticket, path) =
            url.strip_prefix("aspen://").and_then(|rest| rest.split_once('/')).ok_or(advice)?;
        let path = path.trim_end_matches('/');
        let repo = path.strip_suffix(".git").unwrap_or(path).parse().map_err(|_| advice)?;
        Ok(Self { ticket: Some(ticket.to_owned()).filter(|ticket| !ticket.is_empty()), repo })
    }
}

fn of_pipe(error: io::Error) -> Failure {
    Failure::other(format!("the connection with git broke: {error}"))
}

fn of_call(error: RpcError) -> Failure {
    match error {
        RpcError::ServerError { detail, .. } => Failure::other(detail),
        error => Failure::not_connected(format!("the member was lost: {error}. Try again")),
    }
}

pub(super) async fn run(client: &Client, repo: RepoName) -> Result<Outcome, Failure> {
    let input = io::stdin().as_fd().try_clone_to_owned().and_then(Receiver::from_owned_fd);
    let output = io::stdout().as_fd().try_clone_to_owned().and_then(Sender::from_owned_fd);
    let (Ok(input), Ok(mut output)) = (input, output) else {
        return Err(Failure::usage("git runs this command. Use \"git clone aspen:///TEAM/NAME\""));
    };
    let mut input = BufReader::new(input);
    let mut line = String::new();
    loop {
        line.clear();
        (&mut input).take(256).read_line(&mut line).await.map_err(of_pipe)?;
        let is_push = match line.trim_end() {
            "" => break,
            "capabilities" => {
                output.write_all(b"connect\n\n").await.map_err(of_pipe)?;
                continue;
            }
            "connect git-upload-pack" => false,
            "connect git-receive-pack" => true,
            other => {
                return Err(Failure::other(format!("aspen:// addresses do not support {other:?}")));
            }
        };
        connect(client, OpenGit { repo, is_push }, input, output).await?;
        break;
    }
    Ok(Outcome::written())
}

async fn connect(
    client: &Client,
    request: OpenGit,
    input: BufReader<Receiver>,
    mut output: Sender,
) -> Result<(), Failure> {
    let member = Access::open(client, request.clone(), |opened| opened.ttl_ms).await?.member();
    let caller = client.node().client(GIT_SERVICE).at(member).deadline(CALL_TIME);
    let (mut to_node, mut from_node) =
        caller.duplex::<Bytes, Bytes>(GIT_METHOD).await.map_err(of_call)?;
    to_node.send(&request.to_bytes()).await.map_err(of_call)?;
    output.write_all(b"\n").await.map_err(of_pipe)?;
    let answers = async {
        while let Some(piece) = from_node.next().await {
            output.write_all(&piece.map_err(of_call)?).await.map_err(of_pipe)?;
        }
        Ok(())
    };
    // If the node stops reading, its answer says why.
    let questions = async {
        let _ = pass_on(input, &mut to_node).await;
        std::future::pending().await
    };
    tokio::select! {
        done = answers => done,
        never = questions => never,
    }
}

/// Sends all input, and then an empty message.
async fn pass_on(
    mut input: BufReader<Receiver>,
    to_node: &mut RpcSender<Bytes>,
) -> Result<(), RpcError> {
    loop {
        let mut piece = BytesMut::with_capacity(64 << 10);
        let is_end = input.read_buf(&mut piece).await.unwrap_or(0) == 0;
        to_node.send(&piece.freeze()).await?;
        if is_end {
            return Ok(());
        }
    }
}

//! Git through the mesh, for `aspen://` addresses: no HTTP port and no certificate are needed.
//!
//! A client asks a member with [`OpenGit`], which checks its token. It then calls that member, and repeats the
//! request as the first message. The call carries git's own protocol in both directions, as SSH would. An empty
//! message ends the client's input.
//!
//! Invariant: a call is served only for the node, the repository and the direction that were allowed.

use std::pin::pin;
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::service::{Caller, Origin};
use aspen_api::{ApiError, ErrorCode};
use aspen_forge::RepoName;
use aspen_forge::requests::{GIT_METHOD, GIT_SERVICE, GitOpened, OpenGit};
use aspen_part::Passes;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, future, stream};
use net_node::{NodeId, RpcFailure, RpcSender, RpcStream, Served};
use tokio::time::{Instant, timeout};

use crate::limits::{GIT_GRANT_TIME, GIT_PACK_TIME, MAX_GIT_GRANTS};
use crate::{ApiResult, Forge, Person, invalid, receive, too_large, unavailable};

/// Bytes of a message.
const PIECE_BYTES: usize = 64 << 10;

/// A client's node, a repository, and whether the client pushes.
type Allowed = (NodeId, RepoName, bool);

/// Who may begin a call, and until when.
pub(crate) struct Grants(Passes<Allowed, (Person, Instant)>);

impl Default for Grants {
    fn default() -> Self {
        Self(Passes::new("the repositories", MAX_GIT_GRANTS))
    }
}

pub(crate) async fn open(
    forge: Arc<Forge>,
    caller: Caller,
    request: OpenGit,
) -> ApiResult<GitOpened> {
    let Origin::Mesh(client) = caller.origin else {
        return Err(invalid("only nodes of the mesh use aspen:// addresses"));
    };
    let person = forge.caller(&caller).await?;
    if request.is_push {
        person.holder()?;
    }
    // A member that is cut off from the others must not answer first.
    forge.git_repo(&request.repo).await?;
    let allowed = (client.node_id(), request.repo, request.is_push);
    let until = Instant::now() + GIT_GRANT_TIME;
    forge.grants.0.admit(allowed, caller.team.as_deref(), until, |_| (person, until))?;
    Ok(GitOpened { ttl_ms: GIT_GRANT_TIME.as_millis() as u64 })
}

/// Answers the calls of clients for as long as the result lives.
pub(crate) fn serve(forge: &Arc<Forge>) -> ApiResult<Served> {
    let service = forge.site.mesh.service(GIT_SERVICE).unlisted();
    let forge = forge.clone();
    let service = service.duplex(GIT_METHOD, move |context, input, output| {
        let session = timeout(GIT_PACK_TIME, session(forge.clone(), context.peer, input, output));
        async move {
            let ended =
                session.await.unwrap_or_else(|_| Err(too_large("git took more than an hour")));
            ended.map_err(|error| RpcFailure::refused("git", error.message))
        }
    });
    service.start().map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))
}

fn broken(error: impl ToString) -> ApiError {
    unavailable(error.to_string())
}

async fn session(
    forge: Arc<Forge>,
    client: NodeId,
    input: RpcStream<Bytes>,
    mut output: RpcSender<Bytes>,
) -> ApiResult<()> {
    let mut input =
        input.map_err(broken).try_take_while(|piece| future::ok(!piece.is_empty())).boxed();
    let first = timeout(GIT_GRANT_TIME, input.try_next()).await.map_err(broken)??;
    let OpenGit { repo, is_push } = OpenGit::from_bytes(first.unwrap_or_default())?;
    let grant = forge.grants.0.read(&(client, repo.clone(), is_push), Clone::clone);
    let (person, _) = grant
        .filter(|(_, until)| *until > Instant::now())
        .ok_or_else(|| ApiError::new(ErrorCode::Unauthorized, "ask for access first"))?;
    if !is_push {
        let call = forge.open(&repo).await?.git.upload_pack(&[]).input_stream(input);
        return send(&mut output, call.stream(person.quota_name()).await?.map_err(broken)).await;
    }
    let refs = receive::advertise(&forge, &repo).await?;
    send(&mut output, stream::iter([Ok(refs.into())])).await?;
    // The client's hooks run now, perhaps for minutes, and need no permit.
    let Some(first) = input.try_next().await? else { return Ok(()) };
    let input = stream::iter([Ok(first)]).chain(input);
    let permit = forge.program.push_permit(person.quota_name()).await?;
    send(&mut output, receive::receive(forge, (repo, person, None), input, permit).await?).await
}

async fn send(
    output: &mut RpcSender<Bytes>,
    data: impl Stream<Item = ApiResult<Bytes>>,
) -> ApiResult<()> {
    let mut data = pin!(data);
    while let Some(mut rest) = data.try_next().await? {
        while !rest.is_empty() {
            output.send(&rest.split_to(rest.len().min(PIECE_BYTES))).await.map_err(broken)?;
        }
    }
    Ok(())
}

//! The `aspen cluster` subcommands that address one member by name.

use aspen_api::Request;
use aspen_api::cluster::Ping;
use aspen_client::Client;
use aspen_command::Failure;
use aspen_command::members::{SIGN_OF_LIFE, known_members, member};

/// Asks the member that is named, or whom the client chooses if none is.
pub(super) async fn ask<R: Request>(
    client: &Client,
    node: Option<String>,
    request: R,
) -> Result<R::Reply, Failure> {
    let Some(node) = node else { return Ok(client.send(request).await?) };
    let told = known_members(client).await?;
    let found = member(&told, &node)?;
    let sign = tokio::time::timeout(SIGN_OF_LIFE, client.send_to(&found.addr, Ping {})).await;
    if !sign.is_ok_and(|sign| sign.is_ok()) {
        let addrs: Vec<_> = found.addr.addrs.iter().map(ToString::to_string).collect();
        let message =
            format!("{} does not answer at {}", told.name(found.node_id), addrs.join(", "));
        return Err(Failure::not_connected(message));
    }
    Ok(client.send_to(&found.addr, request).await?)
}

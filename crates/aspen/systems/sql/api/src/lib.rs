//! SQL for clients of a cluster: [`query`], and the requests for indexes. See docs/queries.md.

pub mod limits;
mod requests;

use aspen_client::{Access, Client};
pub use net_query::wire::Query;
pub use net_query::{Answer, find_engine};
use net_types::Failure;
pub use requests::*;

/// Runs a query with the client's token, at the first member that is ready.
#[net_task::boxed]
pub async fn query(client: &Client, query: &Query) -> Result<Answer, Failure> {
    // The query carries the token itself, so there is no access to renew.
    let member = Access::open(client, OpenSql {}, |_| u32::MAX.into()).await?.member();
    Answer::ask(client.node(), member, client.token().as_ref(), query).await
}

//! Operations of several teams on one object, while the store refuses the data of one team.

use std::sync::Arc;

use aspen_api::kv::{ReadKey, ReadResult, Transact, TransactResult};
use aspen_api::service::{BoxFuture, Interceptor};
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, KeySet};
use aspen_coordination::queue::{NewItem, QueueEnqueue};

use crate::node::{Node, name};
use crate::queue::dequeue;

/// Refuses all transactions of the team `full`.
struct QuotaExceeded;

impl Interceptor for QuotaExceeded {
    fn read(&self, _: &ReadKey) -> Option<BoxFuture<'_, Result<ReadResult, ApiError>>> {
        None
    }

    fn transact(
        &self,
        _: &Transact,
        _: Option<&KeySet>,
    ) -> Option<BoxFuture<'_, Result<TransactResult, ApiError>>> {
        team::current().filter(|team| team.as_str() == "full")?;
        Some(Box::pin(async { Err(ApiError::new(ErrorCode::QuotaExceeded, "full")) }))
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_team_fails_no_operation_of_another_team_on_its_queue() {
    let node = Node::start().behind(Arc::new(QuotaExceeded));
    let enqueue = |team: &'static str| {
        let request = QueueEnqueue { name: name("mail"), items: vec![NewItem::new(team)] };
        team::scope(Some(TeamName::new(team)), Box::pin(node.ask(request)))
    };
    // All of them wait for the same turn of the queue.
    let (taken, first, refused, second) =
        tokio::join!(node.ask(dequeue(1, 5_000)), enqueue("a"), enqueue("full"), enqueue("b"));
    assert_eq!(refused.unwrap_err().code, ErrorCode::QuotaExceeded);
    assert!(first.is_ok() && second.is_ok());
    assert_eq!(taken.unwrap().items[0].item.payload, "a");
    let consume = team::scope(Some(TeamName::new("full")), Box::pin(node.ask(dequeue(9, 0))));
    let rest = consume.await.unwrap().items;
    assert_eq!(rest.iter().map(|taken| &taken.item.payload[..]).collect::<Vec<_>>(), [b"b"]);
}

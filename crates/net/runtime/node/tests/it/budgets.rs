//! Handlers that charge what a call takes.

use std::sync::Arc;

use bytes::Bytes;
use net_node::{
    CallOptions, Enforcement, HandlerFuture, MeshNode, RpcContext, RpcError, ServiceName, Status,
};
use tokio::sync::{Notify, Semaphore};

use crate::pair::{metrics, pair};

/// Calls that take 60 of 100 units, two of them at the same time; what the second one got.
async fn second_call(
    server: &MeshNode,
    client: &MeshNode,
    how: Enforcement,
) -> Result<(), RpcError> {
    let budget = server.budget("tokens", 100, how);
    let begun = Arc::new(Notify::new());
    let may_end = Arc::new(Semaphore::new(0));
    let name = ServiceName::new("model").unwrap();
    let model = {
        let budget = budget.clone();
        let begun = begun.clone();
        let may_end = may_end.clone();
        move |_: RpcContext, _: Bytes| {
            let budget = budget.clone();
            let begun = begun.clone();
            let may_end = may_end.clone();
            HandlerFuture::later(async move {
                let mut charge = budget.charge(50)?;
                charge.add(10)?;
                begun.notify_one();
                drop(may_end.acquire().await);
                Ok(Bytes::new())
            })
        }
    };
    let _served = server.serve(name.clone(), Arc::new(model)).unwrap();
    let call = || client.call(server.node_id(), &name, Bytes::new(), CallOptions::default());
    let (first, second) = tokio::join!(call(), async {
        begun.notified().await;
        assert_eq!(budget.used(), 60);
        let mut second = std::pin::pin!(call());
        let refused = tokio::select! {
            reply = &mut second => Some(reply),
            () = begun.notified() => None,
        };
        may_end.add_permits(2);
        match refused {
            Some(reply) => reply,
            None => second.await,
        }
    });
    first.unwrap();
    assert_eq!(budget.used(), 0);
    let text = metrics(server);
    for line in [
        "net_budget_limit_units{budget=\"tokens\"} 100",
        "net_budget_used_units{budget=\"tokens\"} 0",
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
    assert!(!text.contains("net_budget_exhausted_total{budget=\"tokens\"} 0"), "{text}");
    second.map(drop)
}

#[tokio::test]
async fn a_budget_refuses_what_is_beyond_it_or_only_counts_it() {
    let (client, server) = pair().await;
    let refused = second_call(&server, &client, Enforcement::Enforce).await.unwrap_err();
    let RpcError::ServerError { status, kind, .. } = &refused else { panic!("{refused}") };
    assert_eq!((*status, kind.as_str()), (Status::BACKPRESSURE, "budget_exhausted"));
    assert_eq!(second_call(&server, &client, Enforcement::AuditOnly).await, Ok(()));
}

#[tokio::test]
async fn a_budget_that_only_audits_refuses_no_sum() {
    let (_client, server) = pair().await;
    let budget = server.budget("tokens", 100, Enforcement::AuditOnly);
    let charges = [1, u64::MAX, 1].map(|units| budget.charge(units).unwrap());
    assert_eq!(budget.used(), u64::MAX);
    drop(charges);
    assert_eq!(budget.used(), 0);
}

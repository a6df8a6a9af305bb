//! Locks and elections.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::server::{Server, plain, revision, text};

async fn waiting(server: &Server) -> usize {
    let range = json!({ "key": text("jobs/"), "range_end": text("jobs0") });
    revision(&server.answer("kv/range", range).await["count"]) as usize
}

/// Looks until so many clients hold or want the lock.
async fn until(server: &Server, count: usize) {
    while waiting(server).await != count {
        tokio::task::yield_now().await;
    }
}

async fn lock(server: Arc<Server>) -> Value {
    let lease = server.answer("lease/grant", json!({ "TTL": 60 })).await["ID"].take();
    server.answer("lock/lock", json!({ "name": text("jobs"), "lease": lease })).await["key"].take()
}

#[tokio::test]
async fn a_lock_goes_to_the_next_in_line_and_who_gives_up_leaves_no_key() {
    let server = Arc::new(Server::start().await);
    let first = lock(server.clone()).await;
    let second = tokio::spawn(lock(server.clone()));
    until(&server, 2).await;
    let third = tokio::spawn(lock(server.clone()));
    until(&server, 3).await;
    second.abort();
    until(&server, 2).await;
    assert!(!third.is_finished());
    server.answer("lock/unlock", json!({ "key": first })).await;
    let key = third.await.unwrap();
    assert!(plain(&key).starts_with("jobs/"));
    assert_eq!(waiting(&server).await, 1);
}

#[tokio::test]
async fn a_waiter_whose_lease_ends_hears_of_it() {
    let server = Arc::new(Server::start().await);
    lock(server.clone()).await;
    let lease = server.answer("lease/grant", json!({ "TTL": 60 })).await["ID"].take();
    let request = json!({ "name": text("jobs"), "lease": lease });
    let waiter = server.clone();
    let waiter = tokio::spawn(async move { waiter.error("lock/lock", request).await });
    until(&server, 2).await;
    server.answer("lease/revoke", json!({ "ID": lease })).await;
    assert_eq!(waiter.await.unwrap(), "mutex: session is expired");
}

#[tokio::test]
async fn observers_see_every_leader_and_what_it_says() {
    let server = Arc::new(Server::start().await);
    let name = text("boss");
    let campaign = |value: &'static str| {
        let server = server.clone();
        let name = name.clone();
        async move {
            let lease = server.answer("lease/grant", json!({ "TTL": 60 })).await["ID"].take();
            let request = json!({ "name": name, "lease": lease, "value": text(value) });
            server.answer("election/campaign", request).await["leader"].take()
        }
    };
    let missing = server.error("election/leader", json!({ "name": name })).await;
    assert_eq!(missing, "election: no leader");
    let mut observer = server.open("election/observe", json!({ "name": name })).await;
    let ann = campaign("ann").await;
    assert_eq!(plain(&observer.next().await["kv"]["value"]), "ann");
    let proclaim = json!({ "leader": ann, "value": text("ann speaks") });
    server.answer("election/proclaim", proclaim.clone()).await;
    assert_eq!(plain(&observer.next().await["kv"]["value"]), "ann speaks");
    let bob = tokio::spawn(campaign("bob"));
    server.answer("election/resign", json!({ "leader": ann })).await;
    bob.await.unwrap();
    assert_eq!(plain(&observer.next().await["kv"]["value"]), "bob");
    assert_eq!(server.error("election/proclaim", proclaim).await, "election: not leader");
}

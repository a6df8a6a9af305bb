//! Starts several times, and works once: one copy of this program leads, and the others wait to take over.
//!
//! ```text
//! cargo run --release --bin aspen -- dev     # in another terminal
//! cargo run -p leader-election -- a               # in two more, with another name each
//! ```
//!
//! End the leader with Ctrl-C, or kill it: the next copy continues the count.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::time::Duration;

use aspen_api::kv::{
    Compare, NumberRange, Transact, TransactResult, TransactionOperation, TransactionOutcome,
};
use aspen_api::{ApiError, Key, KeyValueStore};
use aspen_client::{Client, ClientOptions, Renewal, Target};
use aspen_coordination::election::{
    self, ElectionCampaign, ElectionLeader, ElectionRenew, ElectionResign,
};
use aspen_coordination::lock::Held;
use tokio::time::{Instant, sleep};

/// A leader that does not renew its term for so long is replaced.
const TTL: Duration = Duration::from_secs(10);
/// Longest wait of one request.
const WAIT: Duration = Duration::from_secs(300);

/// Waits until this copy leads.
async fn campaign(client: &Client, name: &Key, candidate: &str) -> Result<Held, ApiError> {
    loop {
        let campaign = ElectionCampaign {
            name: name.clone(),
            candidate: candidate.to_owned(),
            note: String::new(),
            ttl_ms: TTL.as_millis() as u64,
            timeout_ms: WAIT.as_millis() as u64,
        };
        let result = client.send(campaign).await?;
        if let Some(leader) = result.held.filter(|_| result.is_success) {
            return Ok(leader);
        }
    }
}

/// Renews the term as long as that is possible, and returns why it is over.
async fn keep(client: &Client, name: &Key, fencing_token: u64) -> String {
    let renew = async |within| {
        let name = name.clone();
        let ttl_ms = TTL.as_millis() as u64;
        let renew = ElectionRenew { name, fencing_token, ttl_ms };
        Ok(client.send_within(renew, within).await?.is_success)
    };
    // The answer may have been on its way for long, so the first renewal is due.
    let mut renewal = Renewal::new(TTL, Instant::now());
    match renewal.renew(Instant::now() + TTL, renew).await {
        Ok(()) => renewal.keep(renew).await,
        Err(why) => why,
    }
}

/// Counts once a second. The fence makes sure that only the leader counts, also if this copy was suspended
/// and does not know yet that another one leads.
async fn work(store: &impl KeyValueStore, fence: Compare) -> Result<(), Box<dyn Error>> {
    let key: Key = "ticks".parse()?;
    let range = NumberRange::Unsigned;
    loop {
        let add =
            TransactionOperation::Add { key: key.clone(), amount: 1, is_subtraction: false, range };
        let count = Transact { compares: vec![fence.clone()], then: vec![add], otherwise: vec![] };
        let TransactResult { outcomes, .. } = store.transact(count).await?;
        let Some(TransactionOutcome::Added { magnitude: ticks, .. }) = outcomes.first() else {
            return Ok(());
        };
        println!("tick {ticks}");
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let candidate = std::env::args().nth(1).ok_or("pass a name that no other copy has")?;
    let ticket = Target::current()?.ticket;
    let client = Client::connect(&ticket, ClientOptions::default())?;
    let name: Key = "ticker".parse()?;
    loop {
        if let Some(leader) = client.send(ElectionLeader { name: name.clone() }).await?.held {
            println!("{} leads", leader.holder);
        }
        let leader = campaign(&client, &name, &candidate).await?;
        println!("{candidate} leads now, with token {}", leader.fencing_token);
        tokio::select! {
            why = keep(&client, &name, leader.fencing_token) => println!("lost the election: {why}"),
            result = work(&client, election::fence(&leader, &name)?) => {
                result?;
                println!("another copy leads");
            }
            _ = tokio::signal::ctrl_c() => {
                // The next copy takes over at once.
                client.send(ElectionResign { name, fencing_token: leader.fencing_token }).await?;
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aspen_api::Revision;
    use aspen_api::kv::{CompareTarget, Relation};
    use aspen_kv::{MemoryStore, Store};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_ends_with_the_term() {
        let store = Store(Arc::new(MemoryStore::new()));
        let term: Key = "term".parse().expect("a key");
        let began = store.set(term.clone(), "a").await.expect("the store is there").revision;
        let target = CompareTarget::CreateRevision { revision: Revision(began.0) };
        let fence = Compare { key: term.clone(), relation: Relation::Equal, target };
        let next = async {
            sleep(Duration::from_millis(2_500)).await;
            store.delete(term).await
        };
        let (worked, ended) = tokio::join!(work(&store, fence), next);
        assert!(worked.is_ok() && ended.is_ok());
        let ticks = store.get("ticks".parse().expect("a key")).await.expect("the store is there");
        assert_eq!(ticks.item.expect("it counted").value, "3");
    }
}

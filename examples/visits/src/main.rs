//! Keeps data in the cluster that runs on this machine.
//!
//! ```text
//! cargo run --release --bin aspen -- dev     # in another terminal
//! cargo run -p visits
//! ```
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;

use aspen_api::kv::Lifetime;
use aspen_api::{Key, KeyValueStore};
use aspen_client::{Client, ClientOptions, Target};

/// Counts a visit. Programs that count at the same time do not overwrite each other: the second one sees
/// a changed value and tries again.
async fn count_visit(store: &impl KeyValueStore) -> Result<u64, Box<dyn Error>> {
    let key: Key = "visits".parse()?;
    loop {
        let found = store.get(key.clone()).await?.item.map(|item| item.value);
        let visits = match &found {
            Some(value) => str::from_utf8(value)?.parse::<u64>()? + 1,
            None => 1,
        };
        let text = visits.to_string();
        let swap = store.compare_and_swap(key.clone(), found, text, Lifetime::Forever {}).await?;
        if swap.is_success {
            return Ok(visits);
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let ticket = Target::current()?.ticket;
    let store = Client::connect(&ticket, ClientOptions::default())?;
    store.set("greeting".parse()?, "hello").await?;
    let greeting = store.get("greeting".parse()?).await?.item;
    println!("greeting: {greeting:?}");
    println!("visits: {}", count_visit(&store).await?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aspen_kv::{MemoryStore, Store};

    use super::*;

    #[tokio::test]
    async fn every_visit_counts() {
        // The same code runs over a store in memory.
        let store = Store(Arc::new(MemoryStore::new()));
        for expected in 1..=3 {
            assert_eq!(count_visit(&store).await.expect("the store is there"), expected);
        }
    }
}

//! A program notices no upgrade. It calls the operations that the packages for all languages call.
//!
//! No probes run here: they overload a small machine, and its nodes then miss heartbeats.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use aspen_sdk::Handle;
use futures_util::future::join_all;
use net_sdk::{Error, Object, Value};
use tempfile::TempDir;

use super::cluster::NODES;
use super::harness::{StopOnDrop, take_turn};
use super::upgrade::{NEXT, form, restart_with};
use crate::cli::program;
use crate::installed::installed;
use crate::process::until;

/// The systems that the program uses, each in a loop of its own.
const SYSTEMS: [&str; 5] = ["keys", "secrets", "queues", "logs", "files"];

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

/// Calls an operation of the object that another operation returns.
async fn call_on(opened: Value, operation: &str, arguments: Vec<Value>) -> Result<Value, Error> {
    let Value::Object(object) = opened else { panic!("{opened} is no object") };
    object.call(operation, arguments).await
}

/// Writes to a system, and reads the data back where that is one call.
async fn round(system: &str, handle: &Arc<Handle>, number: u64) -> Result<(), Error> {
    let call = |operation, arguments| handle.clone().call(operation, arguments);
    let name = || text("steady");
    let sample = format!("sample{number}");
    let data = || Value::Bytes(sample.clone().into());
    let json = || Value::Json(format!(r#"{{"text":"{sample}"}}"#).into());
    match system {
        "keys" => {
            call("set", vec![name(), data()]).await?;
            assert_eq!(handle.cluster()?.get("steady", None).await?.unwrap().value, sample);
        }
        "secrets" => {
            call("set_secret", vec![name(), json()]).await?;
            call("secret", vec![name()]).await?;
        }
        "queues" => {
            call_on(call("queue", vec![name()]).await?, "enqueue", vec![data()]).await?;
        }
        "logs" => drop(call_on(call("log", vec![name()]).await?, "append", vec![data()]).await?),
        "files" => {
            let hash = call_on(call("blobs", vec![]).await?, "put", vec![name(), data()]).await?;
            let read = call_on(call("blobs", vec![]).await?, "get", vec![hash]).await?;
            assert!(matches!(read, Value::Bytes(bytes) if bytes == sample));
        }
        other => panic!("{other} has no round"),
    }
    Ok(())
}

/// Repeats rounds, counts them in `ended`, and returns their errors.
async fn keep_using(
    (system, ended): &(&str, AtomicU64),
    handle: &Arc<Handle>,
    stop: &AtomicBool,
) -> Vec<String> {
    let mut errors = Vec::new();
    let mut longest = Duration::ZERO;
    let mut count = 0;
    while !stop.load(SeqCst) {
        count += 1;
        let begun = Instant::now();
        errors.extend(round(system, handle, count).await.err().map(|it| format!("{system}: {it}")));
        longest = longest.max(begun.elapsed());
        ended.store(count, SeqCst);
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    println!("{system}: {count} rounds, {} failed; the longest took {longest:?}", errors.len());
    errors
}

#[test]
#[ignore = "cargo xtask test upgrade"]
fn no_request_of_the_sdk_fails_during_an_upgrade() {
    let _guard = take_turn();
    let folder = TempDir::new().unwrap();
    let cluster = form(&folder, Vec::new());
    let login = cluster.admin("token renew admin --login");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let handle =
        Arc::new(runtime.block_on(Handle::connect(login["login"].as_str(), None)).unwrap());
    SYSTEMS.into_iter().for_each(|system| runtime.block_on(round(system, &handle, 0)).unwrap());
    let next = installed(NEXT);
    let stop = AtomicBool::new(false);
    let systems = SYSTEMS.map(|system| (system, AtomicU64::new(0)));
    let errors = std::thread::scope(|scope| {
        let loops = systems.each_ref().map(|system| keep_using(system, &handle, &stop));
        let user = scope.spawn(|| runtime.block_on(join_all(loops)).concat());
        let stopper = StopOnDrop(&stop);
        for program in [&next, program(), &next] {
            for id in NODES {
                // The restart of a leader is the hardest.
                cluster.make_leader(id);
                restart_with(&cluster, id, program);
                // No call meets two restarts, as with an operator who types the commands.
                for (system, ended) in &systems {
                    let before = ended.load(SeqCst);
                    until(system, || (ended.load(SeqCst) > before + 1).then_some(()));
                }
            }
        }
        assert_eq!(cluster.admin("cluster upgrade finish")["has_changed"], true);
        drop(stopper);
        user.join().unwrap()
    });
    assert_eq!(errors, [""; 0]);
}

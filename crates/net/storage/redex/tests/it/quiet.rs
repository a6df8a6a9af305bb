//! What logs cost at rest, and what one append costs.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use futures_util::{FutureExt, StreamExt};
use net_redex::limits::LOG_HEARTBEAT;
use net_redex::{Position, Retention, Settings};

use crate::mesh::{Mesh, read, texts, until};

const SENT: &str = "net_log_messages_sent_total";

/// The sum of a metric over all nodes that run.
fn metric(mesh: &Mesh, name: &str) -> u64 {
    let families = mesh.members.iter().flatten().flat_map(|it| it.storage.collector().collect());
    let mut sum = 0.0;
    for family in families.filter(|family| family.name() == name) {
        for row in family.get_metric() {
            sum += row.get_counter().get_value() + row.get_gauge().get_value();
        }
    }
    sum as u64
}

fn is_asleep(mesh: &Mesh) -> bool {
    metric(mesh, "net_logs_asleep") == metric(mesh, "net_logs")
}

/// The files of logs that this process has open.
fn open_files(folder: &Path) -> usize {
    let logs = folder.join("logs").canonicalize().unwrap();
    let open = fs::read_dir("/proc/self/fd").unwrap().flatten();
    open.filter(|fd| fs::read_link(fd.path()).is_ok_and(|file| file.starts_with(&logs))).count()
}

/// The bytes that a file takes on the disk, or the files below a folder.
fn disk_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| disk_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512),
    }
}

/// Three nodes with logs of one event, named by numbers.
async fn with_logs(count: usize) -> Mesh {
    let mesh = Mesh::start(3).await;
    let logs = mesh.logs(0).clone().with_timeout(Duration::from_secs(60));
    let create = async |number: usize| {
        let log = logs.create(&number.to_string(), Settings::replicas(3)).await.unwrap();
        log.append("first").await.unwrap();
    };
    futures_util::stream::iter(0..count).for_each_concurrent(4, create).await;
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    mesh
}

#[tokio::test(flavor = "multi_thread")]
async fn quiet_logs_send_nothing_hold_no_file_and_outlive_their_leader() {
    const LOGS: usize = 12;
    let mut mesh = with_logs(LOGS).await;
    let mut tail = mesh.log(1, "0").await.tail(Position::Start);
    assert_eq!(tail.next().await.unwrap().unwrap().data, "first");
    let reader = tokio::spawn(async move { tail.next().await.unwrap().unwrap().data });
    // A machine that stalls makes its nodes seem dead, so one silent period is enough.
    until("silence", async || {
        let sent = metric(&mesh, SENT);
        let was_asleep = is_asleep(&mesh);
        tokio::time::sleep(LOG_HEARTBEAT * if was_asleep { 6 } else { 0 }).await;
        was_asleep && metric(&mesh, SENT) == sent
    })
    .await;
    until("closed files", async || (0..3).all(|at| open_files(&mesh.folder(at)) == 0)).await;
    // Three files of one block each, and one more block for a file that is being replaced.
    assert!(disk_bytes(&mesh.folder(0).join("logs/0")) <= 16 << 10);

    // The node ends without handing anything over. No client asks for the logs.
    let dead = [0, 2].into_iter().max_by_key(|at| mesh.member(*at).storage.led()().len()).unwrap();
    mesh.member(dead).node.shutdown().await;
    mesh.stop(dead).await;
    let led = || mesh.members.iter().flatten().map(|it| it.storage.led()().len()).sum::<usize>();
    until("new leaders", async || led() == LOGS + 1 && is_asleep(&mesh)).await;
    mesh.log(1, "0").await.append("second").await.unwrap();
    assert_eq!(reader.await.unwrap(), "second");

    until("sleep", async || is_asleep(&mesh)).await;
    mesh.start_member(dead).await;
    mesh.wait_for_replicas(1, "0", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_drops_events_of_a_sleeping_log() {
    let mesh = with_logs(1).await;
    mesh.log(0, "0").await.append("second").await.unwrap();
    until("sleep", async || is_asleep(&mesh)).await;
    let retention = Retention { events: Some(1), ..Retention::default() };
    mesh.logs(0).set_retention("0", retention).await.unwrap();
    // A status wakes no log.
    let kept = async || mesh.logs(0).status("0").await.map(|status| status.log.events);
    until("the new limit", async || kept().await == Ok(1)).await;
    assert_eq!(texts(&read(&mesh.log(2, "0").await, Position::Start).await), ["second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_append_costs_each_replica_one_sync_and_each_follower_four_messages() {
    const APPENDS: u64 = 20;
    let mesh = with_logs(1).await;
    let log = mesh.log(0, "0").await;
    // An election adds to the counts, so one run without an election is enough.
    until("a run within the limits", async || {
        mesh.wait_for_replicas(0, "0", 3).await;
        let begun = Instant::now();
        let before = [SENT, "net_log_syncs_total"].map(|name| metric(&mesh, name));
        for _ in 0..APPENDS {
            log.append("event").await.unwrap();
        }
        let sent = metric(&mesh, SENT) - before[0];
        let syncs = metric(&mesh, "net_log_syncs_total") - before[1];
        // The entry, the commit, and an answer to each. This log and the list of names add their heartbeats.
        let heartbeats = begun.elapsed().div_duration_f64(LOG_HEARTBEAT) as u64 + 1;
        let most_sent = 2 * 4 * APPENDS + 2 * 2 * 2 * heartbeats;
        // A new segment adds a sync on each replica.
        (2 * APPENDS..=most_sent).contains(&sent)
            && (2 * APPENDS..=3 * APPENDS + 3).contains(&syncs)
    })
    .await;
}

/// The runtime has one thread, and the test blocks it. So only the caller and the writer can do the work.
#[tokio::test]
async fn a_synced_append_needs_only_its_caller_and_the_writer() {
    let mesh = Mesh::start(1).await;
    let log = mesh.logs(0).create("x", Settings::replicas(1)).await.unwrap();
    until("an append without the runtime", async || {
        log.append("wakes the log").await.unwrap();
        // The writer may still be finishing that append.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let mut append = tokio::task::unconstrained(log.append("direct")).boxed();
        for _ in 0..200 {
            if let Poll::Ready(appended) =
                append.poll_unpin(&mut Context::from_waker(Waker::noop()))
            {
                return appended.is_ok();
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        false
    })
    .await;
}

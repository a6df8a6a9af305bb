//! Files that do not hold what was written.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use net_node::NodeId;
use net_redex::{Log, Position, Settings, Usage};

use crate::mesh::{Mesh, read, texts, until};

async fn pause() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// The segment with most events of the log `x`. The first one is small.
fn main_segment(folder: &Path) -> PathBuf {
    folder.join("logs/x/events/0000000000000001.seg")
}

/// Changes bytes of that segment, at a fraction of its records.
fn damage(folder: &Path, fraction: f64, change: impl FnOnce(&mut [u8])) {
    let segment = main_segment(folder);
    let mut bytes = fs::read(&segment).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    let from = (end as f64 * fraction) as usize;
    change(&mut bytes[from..]);
    // In place: a node that runs must not find the file cut.
    let file = fs::File::options().write(true).open(segment).unwrap();
    file.write_all_at(&bytes[from..], from as u64).unwrap();
}

fn flip(rest: &mut [u8]) {
    rest[0] ^= 1;
}

/// Damages several records, so that checksums do not tell what was there.
fn spoil(rest: &mut [u8]) {
    rest[..500].fill(0xee);
}

async fn create(mesh: &Mesh, replicas: usize) -> Log {
    let log =
        mesh.member(0).storage.logs().create("x", Settings::replicas(replicas)).await.unwrap();
    for number in 0..100 {
        log.append(number.to_string()).await.unwrap();
    }
    // In a replica that lags, the damage would hit no record.
    mesh.wait_for_replicas(0, "x", replicas).await;
    log
}

fn expected(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

/// Waits until all replicas have `next` events and no fault.
async fn wait_until_whole(mesh: &Mesh, next: u64) {
    let log = mesh.log(0, "x").await;
    loop {
        let status = log.status().await.unwrap();
        if status.replicas.iter().all(|it| it.next == next && it.fault.is_none()) {
            return;
        }
        pause().await;
    }
}

/// Each replica has all events, and any two of three take more.
async fn check_all(mesh: &mut Mesh) {
    wait_until_whole(mesh, 100).await;
    for at in 0..3 {
        assert!(!mesh.folder(at).join("damaged").exists(), "no replica was given up");
        assert!(!mesh.folder(at).join("logs/x/late").exists());
        mesh.stop(at).await;
        let log = mesh.log((at + 1) % 3, "x").await;
        assert_eq!(log.append((100 + at).to_string()).await, Ok(100 + at as u64));
        assert_eq!(texts(&read(&log, Position::Start).await), expected(101 + at));
        mesh.start_member(at).await;
    }
}

async fn restart_with(damage: impl Fn(usize, &Path)) -> Mesh {
    let mut mesh = Mesh::start(3).await;
    create(&mesh, 3).await;
    for at in 0..3 {
        mesh.stop(at).await;
    }
    (0..3).for_each(|at| damage(at, &mesh.folder(at)));
    for at in 0..3 {
        mesh.start_member(at).await;
    }
    mesh
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bits_in_all_replicas_are_fixed() {
    let mut mesh = restart_with(|_, folder| damage(folder, 0.5, flip)).await;
    check_all(&mut mesh).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_are_damaged_at_different_places_fix_each_other() {
    let mut mesh = restart_with(|at, folder| {
        damage(folder, 0.2 + 0.2 * at as f64, spoil);
        damage(folder, 0.7 + 0.1 * at as f64, spoil);
    })
    .await;
    check_all(&mut mesh).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_replicas_wait_for_the_one_that_has_the_events() {
    let mut mesh = Mesh::start(3).await;
    create(&mesh, 3).await;
    for at in 0..3 {
        mesh.stop(at).await;
    }
    for at in 0..2 {
        damage(&mesh.folder(at), 0.5, spoil);
        mesh.start_member(at).await;
    }
    let is_waiting = |at: usize| {
        let faults = mesh.member(at).storage.faults();
        faults
            .iter()
            .any(|fault| fault.contains("Waiting for another replica that has the missing entries"))
    };
    while !(is_waiting(0) && is_waiting(1)) {
        pause().await;
    }
    mesh.start_member(2).await;
    check_all(&mut mesh).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_is_found_damaged_is_fixed_while_the_node_runs() {
    let mut mesh = Mesh::start(3).await;
    create(&mesh, 3).await;
    // After a restart, nothing is in memory.
    mesh.stop(1).await;
    mesh.start_member(1).await;
    wait_until_whole(&mesh, 100).await;
    damage(&mesh.folder(1), 0.5, spoil);
    let log = mesh.log(1, "x").await;
    let is_spoiled = || {
        let bytes = fs::read(main_segment(&mesh.folder(1))).unwrap();
        bytes.windows(100).any(|part| part == [0xee; 100])
    };
    assert!(is_spoiled());
    while is_spoiled() {
        assert_eq!(texts(&read(&log, Position::Start).await), expected(100));
        pause().await;
    }
    check_all(&mut mesh).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_be_fixed_gets_its_log_from_the_others() {
    let mut mesh = Mesh::start(3).await;
    create(&mesh, 3).await;
    mesh.stop(1).await;
    fs::File::options()
        .write(true)
        .open(main_segment(&mesh.folder(1)))
        .unwrap()
        .set_len(5_000)
        .unwrap();
    mesh.start_member(1).await;
    assert_eq!(texts(&read(&mesh.log(1, "x").await, Position::Start).await), expected(100));
    wait_until_whole(&mesh, 100).await;
    while mesh.folder(1).join("logs/x/late").exists() {
        pause().await;
    }
    assert_eq!(fs::read_dir(mesh.folder(1).join("damaged")).unwrap().count(), 1);
    // It counts as a replica again.
    mesh.stop(0).await;
    mesh.log(1, "x").await.append("100").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_replica_names_what_is_damaged_and_changes_nothing() {
    let mut mesh = Mesh::start(1).await;
    create(&mesh, 1).await;
    mesh.stop(0).await;
    damage(&mesh.folder(0), 0.5, spoil);
    let before = fs::read(main_segment(&mesh.folder(0))).unwrap();
    mesh.start_member(0).await;
    let logs = mesh.member(0).storage.logs().clone();
    let fault = logs.status("x").await.unwrap().replicas[0].fault.clone().unwrap();
    assert!(fault.contains("0000000000000001.seg, byte"), "{fault}");
    let error = logs.open("x").await.unwrap().append("more").await.unwrap_err().to_string();
    assert!(error.contains("damaged"), "{error}");
    let after = fs::read(main_segment(&mesh.folder(0))).unwrap();
    assert!(before == after);
}

/// Scrubs all nodes, and returns what a member says then.
async fn scrub(mesh: &Mesh, at: usize) -> Usage {
    let logs = mesh.logs(at);
    let node = NodeId(mesh.id(at));
    logs.scrub().await.unwrap().remove(&node).unwrap().unwrap();
    let usage = async || logs.usage().await.unwrap().remove(&node).unwrap().unwrap();
    until("the end of the scrub", async || !usage().await.scrub.is_running).await;
    usage().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_repairs_an_old_segment_that_nobody_reads() {
    let mut mesh = Mesh::start(3).await;
    create(&mesh, 3).await;
    // The log continues in another segment.
    mesh.stop(1).await;
    mesh.start_member(1).await;
    wait_until_whole(&mesh, 100).await;
    assert_eq!(scrub(&mesh, 1).await.scrub.damaged, 0);
    damage(&mesh.folder(1), 0.3, |rest| rest[0] ^= 0xff);
    let usage = scrub(&mesh, 1).await;
    assert_eq!((usage.scrub.damaged, usage.scrub.repaired, usage.damaged.len()), (1, 1, 0));
    assert_eq!(scrub(&mesh, 1).await.scrub.damaged, 0);
    assert!(!mesh.folder(1).join("damaged").exists(), "the replica was not given up");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_of_an_only_replica_fixes_a_bit_and_reports_worse_damage() {
    let mut mesh = Mesh::start(1).await;
    let log = create(&mesh, 1).await;
    damage(&mesh.folder(0), 0.3, flip);
    let usage = scrub(&mesh, 0).await;
    assert_eq!((usage.scrub.damaged, usage.scrub.repaired, usage.damaged.len()), (1, 1, 0));
    assert_eq!(texts(&read(&log, Position::Start).await), expected(100));
    damage(&mesh.folder(0), 0.3, spoil);
    let usage = scrub(&mesh, 0).await;
    assert_eq!((usage.scrub.damaged, usage.scrub.repaired, &*usage.damaged[0].name), (1, 0, "x"));
    assert!(mesh.has_fault(0, "damaged"));
    assert_eq!(log.status().await.unwrap().replicas[0].role, "damaged");
    let saved = || fs::read_to_string(mesh.folder(0).join("log-scrub")).unwrap_or_default();
    let ended = format!(r#""since_ms":{}"#, usage.scrub.ended_ms.unwrap());
    until("the result on disk", async || saved().contains(&ended)).await;
    mesh.stop(0).await;
    mesh.start_member(0).await;
    let after = mesh.logs(0).usage().await.unwrap().into_values().next().unwrap().unwrap();
    assert_eq!(after.scrub, usage.scrub);
}

fn remove_newest_segment(folder: &Path) {
    let files =
        fs::read_dir(folder.join("logs/x/events")).unwrap().map(|file| file.unwrap().path());
    let segments = files.filter(|path| path.extension().is_some_and(|ending| ending == "seg"));
    fs::remove_file(segments.max().unwrap()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_whole_replica_is_enough_for_a_scrub() {
    let mesh = Mesh::start(3).await;
    let log = create(&mesh, 3).await;
    (0..2).for_each(|at| remove_newest_segment(&mesh.folder(at)));
    mesh.logs(2).scrub().await.unwrap();
    let is_copied = |at| mesh.folder(at).join("damaged").exists();
    until("new copies", async || is_copied(0) && is_copied(1)).await;
    wait_until_whole(&mesh, 100).await;
    assert_eq!(texts(&read(&log, Position::Start).await), expected(100));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_without_its_newest_file_stays_readable_and_takes_no_events() {
    for replicas in [1, 3] {
        let mesh = Mesh::start(replicas).await;
        let log = create(&mesh, replicas).await;
        (0..replicas).for_each(|at| remove_newest_segment(&mesh.folder(at)));
        mesh.logs(0).scrub().await.unwrap();
        until("the damage", async || (0..replicas).all(|at| mesh.has_fault(at, "damaged"))).await;
        let hasty = mesh.logs(0).clone().with_timeout(Duration::from_millis(500));
        let is_refused = async || {
            let Ok(log) = hasty.open("x").await else { return false };
            log.append("more").await.unwrap_err().to_string().contains("newest file")
        };
        until("the refusal", is_refused).await;
        assert_eq!(texts(&read(&log, Position::Start).await), expected(100));
    }
}

//! One node with many small objects: what it costs at rest, and how long it takes to start.

use std::path::Path;
use std::time::{Duration, Instant};

use super::{CLIENTS, Server, TINY};
use crate::measure::{Outcome, Plan, Series};
use crate::peers::Usage;

/// Time for merges to end, and then time at rest: three looks of the repair.
const SETTLING: Duration = Duration::from_secs(20);
const REST: Duration = Duration::from_secs(60);

pub(super) fn disk_bytes(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let below = std::fs::read_dir(path).into_iter().flatten();
    let below: u64 = below.map(|entry| disk_bytes(&entry.unwrap().path())).sum();
    below + path.metadata().map_or(0, |found| found.blocks() * 512)
}

pub(super) fn fill(server: &Server, count: usize) {
    let client = |first: usize| {
        let agent = ureq::Agent::new_with_defaults();
        let mut body = vec![0; TINY];
        for number in (first..count).step_by(CLIENTS) {
            // Random bytes, so that compression does not hide the cost of an object.
            blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut body);
            server.put(&agent, &number.to_string(), &body);
        }
    };
    std::thread::scope(|scope| {
        (0..CLIENTS).for_each(|first| drop(scope.spawn(move || client(first))));
    });
}

/// 1,000,000 objects, or a tenth with `--quick`. The result is the disk that they take.
pub(crate) fn run(plan: &Plan) -> Outcome {
    let count = if plan.round_time > Duration::from_secs(1) { 1_000_000 } else { 100_000 };
    let mut server = Server::ours();
    let begun = Instant::now();
    server.make_bucket();
    fill(&server, count);
    let rate = count as f64 / begun.elapsed().as_secs_f64();
    std::thread::sleep(SETTLING);
    let before = Usage::of(&[server.child.id()]);
    std::thread::sleep(REST);
    let after = Usage::of(&[server.child.id()]);
    let mut ours = Series::default();
    let mut base = Series::default();
    ours.push(disk_bytes(server.folder.path()) as f64 / 1e6);
    base.push((count * TINY) as f64 / 1e6);
    let begun = Instant::now();
    server.restart();
    assert_eq!(server.get(&ureq::Agent::new_with_defaults(), "0"), TINY);
    let start = begun.elapsed();
    let busy = (after.cpu - before.cpu).as_secs_f64() / REST.as_secs_f64();
    let notes = vec![
        ("puts".to_owned(), rate, "/s"),
        ("CPU at rest".to_owned(), 100.0 * busy, "% of a core"),
        ("memory at rest".to_owned(), (after.max_rss_bytes >> 20) as f64, "MiB"),
        ("from a kill to the first read".to_owned(), start.as_secs_f64(), "s"),
    ];
    Outcome { ours, base, base_name: "their bytes", unit: "MB", n: count as u64, notes }
}

//! The cost of the sandbox: `aspen job run -- true` at a worker with a sandbox, and at one without.

use std::path::Path;
use std::process::{Child, Command};
use std::time::Instant;

use tempfile::TempDir;

use crate::measure::{Latencies, Outcome, Plan, Series};
use crate::peers::{AspenCluster, node_program};

/// A worker whose pool has the name of its sandbox.
struct Worker<'t> {
    process: Child,
    ticket: &'t Path,
    sandbox: &'static str,
}

fn cli(ticket: &Path, line: &str) -> Command {
    let mut command = Command::new(node_program());
    command.env("ASPEN_TICKET", ticket).arg("--quiet").args(line.split(' '));
    command
}

impl<'t> Worker<'t> {
    fn start(ticket: &'t Path, sandbox: &'static str) -> Self {
        let line = format!("job worker start --allow-shell --pool {sandbox} --sandbox {sandbox}");
        let process = cli(ticket, &line).spawn().expect("build aspen first");
        Self { process, ticket, sandbox }
    }

    /// Runs one job. Does not wait for it if the worker has refused to start.
    fn run(&mut self, latencies: &mut Latencies) {
        assert!(self.process.try_wait().unwrap().is_none(), "the worker has ended");
        let begun = Instant::now();
        let line = format!("job run --pool {} -- true", self.sandbox);
        assert!(cli(self.ticket, &line).status().unwrap().success());
        latencies.record(begun);
    }
}

impl Drop for Worker<'_> {
    fn drop(&mut self) {
        let _ = (self.process.kill(), self.process.wait());
    }
}

/// The median time of a whole job, with the start and the end of its sandbox.
pub(crate) fn start(plan: &Plan) -> Outcome {
    let folder = TempDir::new().unwrap();
    let _cluster = crate::rpc::runtime().block_on(AspenCluster::start(folder.path(), &[]));
    let ticket = folder.path().join("aspen/dev/cluster-ticket.txt");
    let mut workers = ["bwrap", "none"].map(|sandbox| Worker::start(&ticket, sandbox));
    // Time for the workers to test their sandbox.
    std::thread::sleep(plan.round_time);
    let mut medians = <[Series; 2]>::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let mut latencies = <[Latencies; 2]>::default();
        let begun = Instant::now();
        while begun.elapsed() < plan.round_time {
            workers.iter_mut().zip(&mut latencies).for_each(|(worker, own)| worker.run(own));
            n += 1;
        }
        for (series, own) in medians.iter_mut().zip(&mut latencies) {
            series.push(own.percentile_us(0.5) / 1e3);
        }
    }
    let [ours, base] = medians;
    let notes = vec![
        ("more".to_owned(), ours.median() - base.median(), "ms"),
        ("goal".to_owned(), 30.0, "ms"),
    ];
    Outcome { ours, base, base_name: "without a sandbox", unit: "ms", n, notes }
}

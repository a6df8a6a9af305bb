//! Jobs with 16 worker processes in Python, beside Celery with Redis. `bench/sdk/jobs.py` is both ends of both.
//!
//! Our three nodes sync each submit, start and completion to disk. Redis is one process with its default
//! settings, which acknowledges from memory.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::measure::{Outcome, Plan, Series};
use crate::peers::{AspenCluster, Usage, children, free_ports, kill};
use crate::sdk::{Program, prepared};

const WORKERS: usize = 16;
const PEER: &str = "Celery with Redis";

struct Redis {
    process: Child,
    url: String,
}

impl Redis {
    fn start(folder: &TempDir) -> Self {
        let port = free_ports(1);
        let process = Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
            .current_dir(folder)
            .stdout(Stdio::null())
            .spawn()
            .expect("cannot start redis-server; install it with `apt install redis-server`");
        let mut redis = Self { process, url: format!("redis://127.0.0.1:{port}") };
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(redis.process.try_wait().unwrap().is_none(), "redis-server has ended");
            std::thread::sleep(Duration::from_millis(20));
        }
        redis
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The workers and the submitter of one system.
struct Side {
    submitter: Program,
    workers: Vec<Program>,
    servers: Vec<u32>,
}

impl Side {
    /// Returns once each program has run a job. Celery is one program with a pool of processes.
    fn start(
        system: &str,
        location: &str,
        programs: usize,
        servers: Vec<u32>,
        folder: &TempDir,
    ) -> Self {
        let start = |role| Program::start("jobs.py", &[role, system, location], folder.path());
        let workers = (0..programs).map(|_| start("work")).collect();
        let mut side = Self { submitter: start("submit"), workers, servers };
        let is_warm = (0..30).any(|_| {
            side.submitter.ask("flood 0.5");
            side.submitter.ask("rate");
            side.submitter.ask("workers") as usize >= programs
        });
        assert!(is_warm, "some workers of {system} run no jobs");
        assert_eq!(programs.max(side.pool().len()), WORKERS);
        side
    }

    /// The processes of Celery's pool.
    fn pool(&self) -> Vec<u32> {
        self.workers.iter().flat_map(|worker| children(worker.pid())).collect()
    }

    /// CPU seconds so far: of the servers, the workers and the submitter.
    fn cpu(&self) -> [f64; 3] {
        let workers = self.workers.iter().map(Program::pid).chain(self.pool()).collect();
        [self.servers.clone(), workers, vec![self.submitter.pid()]]
            .map(|pids| Usage::of(&pids).cpu.as_secs_f64())
    }
}

impl Drop for Side {
    fn drop(&mut self) {
        // First the parent, which would replace them.
        let pool = self.pool();
        self.workers.clear();
        pool.into_iter().for_each(kill);
    }
}

/// Runs a measurement with our side and Celery's.
fn with_both(measure: impl FnOnce([&mut Side; 2]) -> Outcome) -> Outcome {
    let mut python = Command::new(prepared().join("venv/bin/python"));
    let found = python.args(["-c", "import celery, redis; from aspen import Worker"]).status();
    assert!(found.is_ok_and(|status| status.success()), "run `bench/sdk/prepare python` first");
    let folder = TempDir::new().unwrap();
    let redis = Redis::start(&folder);
    let aspen = crate::rpc::runtime().block_on(AspenCluster::start(folder.path(), &[]));
    let ticket = folder.path().join("aspen/dev/cluster-ticket.txt");
    let mut ours = Side::start("aspen", ticket.to_str().unwrap(), WORKERS, aspen.pids(), &folder);
    let mut celery = Side::start("celery", &redis.url, 1, vec![redis.process.id()], &folder);
    measure([&mut ours, &mut celery])
}

/// The rounds of one side.
#[derive(Default)]
struct Floods {
    rates: Series,
    jobs: f64,
    cpu: [f64; 3],
}

impl Floods {
    fn add(&mut self, side: &mut Side, time: Duration) {
        let before = side.cpu();
        self.jobs += side.submitter.ask(&format!("flood {}", time.as_secs_f64()));
        for ((sum, after), before) in self.cpu.iter_mut().zip(side.cpu()).zip(before) {
            *sum += after - before;
        }
        self.rates.push(side.submitter.ask("rate"));
    }

    fn notes(&self, name: &str) -> impl Iterator<Item = (String, f64, &'static str)> {
        let parts = ["servers", "workers", "submitter"].into_iter().zip(self.cpu);
        parts.map(move |(part, cpu)| {
            (format!("{name}: CPU of {part}"), 1e6 * cpu / self.jobs, "us/job")
        })
    }
}

/// Empty jobs from 16 threads, from the first submit to the last completion.
pub(crate) fn throughput(plan: &Plan) -> Outcome {
    with_both(|[aspen, celery]| {
        let mut ours = Floods::default();
        let mut base = Floods::default();
        for _ in 0..plan.rounds {
            ours.add(aspen, plan.round_time);
            base.add(celery, plan.round_time);
        }
        let n = ours.jobs as u64;
        let notes = ours.notes("ours").chain(base.notes("Celery")).collect();
        Outcome { ours: ours.rates, base: base.rates, base_name: PEER, unit: "jobs/s", n, notes }
    })
}

/// The median time from before a submit to the first line of the job's function, with idle workers.
pub(crate) fn latency(plan: &Plan) -> Outcome {
    with_both(|[aspen, celery]| {
        let mut ours = Series::default();
        let mut base = Series::default();
        let round = format!("latency {}", plan.round_time.as_secs_f64());
        for _ in 0..plan.rounds {
            ours.push(aspen.submitter.ask(&round));
            base.push(celery.submitter.ask(&round));
        }
        let notes = vec![
            ("ours, p99".to_owned(), aspen.submitter.ask("p99"), "ms"),
            ("Celery, p99".to_owned(), celery.submitter.ask("p99"), "ms"),
            ("goal".to_owned(), 10.0, "ms"),
        ];
        let n = aspen.submitter.ask("count") as u64;
        Outcome { ours, base, base_name: PEER, unit: "ms", n, notes }
    })
}

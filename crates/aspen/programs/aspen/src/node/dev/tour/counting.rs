//! A step of `aspen dev --tour`: a daemon keeps counting events while nodes fail.

use std::time::Duration;

use aspen_api::Prefix;
use aspen_logs::{ClusterLogs, Intent};
use net_daemons::NewDaemon;
use net_redex::{LogsError, Position};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::say;
use crate::node::dev::{DevCluster, DevError};
use net_daemons::counter::KIND;

const DAEMON: &str = "tour";
const CLICKS: &str = "tour/clicks";
const TOTALS: &str = "tour/totals";
/// Pause between two events.
const PACE: Duration = Duration::from_millis(5);
/// Time for a daemon to start, or to start again elsewhere, and for all events to be counted.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two looks at it.
const LOOK: Duration = Duration::from_millis(50);
/// Counting before the host dies, and after the next one has begun.
const AROUND: Duration = Duration::from_secs(1);

fn failed(what: &str) -> impl Fn(&dyn std::fmt::Display) -> DevError {
    let what = what.to_owned();
    move |error| DevError::Check(format!("{what}: {error}"))
}

/// A daemon that counts, and what appends events for it.
pub(super) struct Counting {
    logs: ClusterLogs,
    stop: watch::Sender<bool>,
    events: JoinHandle<Result<u64, LogsError>>,
}

impl Counting {
    /// Starts the daemon, and appends events until [`Self::finish`].
    pub(super) async fn begin(cluster: &mut DevCluster) -> Result<Self, DevError> {
        let begun = Instant::now();
        let all = Prefix::ALL;
        let wants = vec![
            Intent::Read { prefix: all.clone() },
            Intent::Write { prefix: all.clone() },
            Intent::Daemons { prefix: all },
        ];
        let logs = ClusterLogs::open(cluster.client(), wants).await;
        let logs = logs.map_err(DevError::request("access to logs"))?;
        let new = NewDaemon {
            program: format!("native:{KIND}"),
            inputs: vec![CLICKS.to_owned()],
            output: Some(TOTALS.to_owned()),
            ..NewDaemon::default()
        };
        logs.daemons().run(DAEMON, new).await.map_err(|e| failed("a daemon")(&e))?;
        let clicks = logs.open(CLICKS).await.map_err(|e| failed(CLICKS)(&e))?;
        let (stop, mut stopped) = watch::channel(false);
        let events = net_task::spawn(async move {
            let mut count = 0_u64;
            while timeout(PACE, stopped.wait_for(|stop| *stop)).await.is_err() {
                // It waits, and repeats itself, while a node is lost.
                clicks.append(format!("click {count}")).await?;
                count += 1;
            }
            Ok(count)
        });
        let counting = Self { logs, stop, events };
        let host = counting.host(cluster, None).await?;
        let took = begun.elapsed().as_secs_f64() * 1e3;
        say("daemon", &format!("node {host} counts the events of a log, after {took:.0} ms"));
        Ok(counting)
    }

    /// The node that runs the daemon, once it is another one than `before`.
    async fn host(&self, cluster: &mut DevCluster, before: Option<u64>) -> Result<u64, DevError> {
        let begun = Instant::now();
        loop {
            if let Ok(shown) = self.logs.daemons().show(DAEMON).await
                && shown.phase == "running"
                && let Some(host) = shown.host
                && let Some(host) = cluster.number_of(host).filter(|host| Some(*host) != before)
            {
                return Ok(host);
            }
            if begun.elapsed() > WAIT_TIMEOUT {
                return Err(DevError::Check("no node runs the daemon".to_owned()));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Kills the node that runs the daemon, and starts it again.
    pub(super) async fn kill_host(&self, cluster: &mut DevCluster) -> Result<(), DevError> {
        tokio::time::sleep(AROUND).await;
        let host = self.host(cluster, None).await?;
        cluster.node(host)?.kill();
        let killed = Instant::now();
        let next = self.host(cluster, Some(host)).await?;
        let took = killed.elapsed().as_secs_f64();
        say("host killed", &format!("node {host}; node {next} counts on after {took:.1} s"));
        tokio::time::sleep(AROUND).await;
        cluster.node(host)?.start().await
    }

    /// Checks that each event was counted once.
    pub(super) async fn finish(self) -> Result<(), DevError> {
        self.stop.send_replace(true);
        let events = self.events.await.map_err(|e| failed("events")(&e))?;
        let events = events.map_err(|e| failed("an event was not appended")(&e))?;
        let totals = self.logs.open(TOTALS).await.map_err(|e| failed(TOTALS)(&e))?;
        let mut tail = totals.tail(Position::Start);
        for expected in 1..=events {
            let next = timeout(WAIT_TIMEOUT, tail.next()).await;
            let next = next.map_err(|_| failed("the count ends early")(&(expected - 1)))?;
            let total = next.ok_or_else(|| failed("the count ended")(&(expected - 1)))?;
            let total = total.map_err(|e| failed(TOTALS)(&e))?.data;
            if total != expected.to_string() {
                let total = String::from_utf8_lossy(&total);
                return Err(DevError::Check(format!("event {expected} was counted as {total}")));
            }
        }
        say("events", &format!("{events} events, each counted once"));
        Ok(())
    }
}

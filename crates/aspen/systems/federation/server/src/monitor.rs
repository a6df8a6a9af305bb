//! The leader's metrics and health problems, about both its sources and its followers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use aspen_api::cluster::HealthReason;
use aspen_api::limits::MAX_HEALTH_REASON_BYTES;
use aspen_federation::{SourceState, Standing};
use aspen_table::Only;
use net_types::lock;
use prometheus::core::Collector;
use tokio::time::{Instant, sleep};

use crate::limits::{FIRST_RETRY, MAX_FAILING_LAG, MAX_WORKING_LAG, MONITOR_INTERVAL};
use crate::rows::IDENTITY;
use crate::service::Federation;

/// What another cluster is to this one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Source,
    Follower,
}

struct Peer {
    /// Absent for a follower that is silent.
    standing: Option<Standing>,
    error: Option<String>,
    /// When this leader first saw the present state.
    since: Instant,
    /// For a silent follower, the time since its last report.
    silent_ms: Option<u64>,
}

type Peers = BTreeMap<(Role, String), Peer>;

/// The newest look at all peers. It ends with the leadership.
#[derive(Default)]
pub(crate) struct Monitor(Mutex<Weak<Peers>>);

/// The end of a metric's name, its help, and its value. An unknown value has no row.
type Gauge = (&'static str, &'static str, fn(Option<Standing>) -> Option<f64>);

const GAUGES: [Gauge; 5] = [
    ("current", "Whether everything has arrived.", |it| {
        Some(it.is_some_and(|it| it.state == SourceState::Current).into())
    }),
    ("lag_revisions", "Revisions of the source that have not fully arrived.", |it| {
        Some(it?.lag_revisions? as f64)
    }),
    ("lag_bytes", "Bytes that have yet to arrive.", |it| Some(it?.lag_bytes? as f64)),
    ("lag_seconds", "Age of the oldest change that may be missing.", |it| {
        Some(it?.lag_ms? as f64 / 1e3)
    }),
    ("conflicts", "Keys that differ at the follower, and items that it has left out.", |it| {
        Some(it?.conflicts as f64)
    }),
];

impl Peer {
    fn state(&self) -> Option<SourceState> {
        self.standing.map(|it| it.state)
    }

    /// What is wrong, once it has lasted long enough.
    fn problem(&self) -> Option<String> {
        let lag_ms = self.standing.and_then(|it| it.lag_ms).or(self.silent_ms);
        let lag = lag_ms.map_or(self.since.elapsed(), Duration::from_millis);
        let (limit, text) = match self.state() {
            Some(SourceState::Current | SourceState::Paused | SourceState::Leaving) => return None,
            Some(SourceState::Stopped) => {
                (Duration::ZERO, "stopped, since the source has gone back in time".into())
            }
            Some(SourceState::Incomplete) => (MAX_FAILING_LAG, "some items are left out".into()),
            Some(state @ (SourceState::Failing | SourceState::Ended)) => {
                (MAX_FAILING_LAG, self.error.clone().unwrap_or_else(|| state.name().into()))
            }
            Some(state) => {
                (MAX_WORKING_LAG, format!("{}, {} s behind", state.name(), lag.as_secs()))
            }
            None => (MAX_FAILING_LAG, format!("silent for {} s", lag.as_secs())),
        };
        (lag >= limit).then_some(text)
    }
}

impl Monitor {
    fn peers(&self) -> Arc<Peers> {
        lock(&self.0).upgrade().unwrap_or_default()
    }

    pub(crate) fn problems(&self) -> Vec<HealthReason> {
        let peers = self.peers();
        let problems = peers.iter().filter_map(|((role, name), peer)| {
            let what = match role {
                Role::Source => format!("cannot follow {name}"),
                Role::Follower => format!("the follower {name} is not current"),
            };
            let mut text = format!("{what} (see aspen federation status): {}", peer.problem()?);
            text.truncate(text.floor_char_boundary(MAX_HEALTH_REASON_BYTES - "federation: ".len()));
            Some(HealthReason { prevents: None, text })
        });
        problems.collect()
    }

    pub(crate) fn collector(self: Arc<Self>) -> Box<dyn Collector> {
        net_metrics::collector("aspen_federation", move |families| {
            let peers = self.peers();
            for (role, start, label) in
                [(Role::Source, "", "source"), (Role::Follower, "follower_", "follower")]
            {
                for (end, help, value) in GAUGES {
                    let own = peers.iter().filter(|((of, _), _)| *of == role);
                    let rows: Vec<_> = own
                        .filter_map(|((_, name), it)| Some((name, value(it.standing)?)))
                        .collect();
                    if !rows.is_empty() {
                        families.gauges(
                            &format!("aspen_federation_{start}{end}"),
                            help,
                            label,
                            rows,
                        );
                    }
                }
            }
        })
    }
}

impl Federation {
    /// Feeds the monitor while this node leads.
    pub(crate) async fn watch_standings(self: Arc<Self>) {
        self.first_use().await;
        let mut shown = Arc::<Peers>::default();
        loop {
            if let Ok((sources, shares)) = self.peers().await {
                let now_ms = self.site.member.wall().0;
                let sources = sources
                    .into_iter()
                    .map(|it| ((Role::Source, it.name), Some(it.standing), it.error, None));
                let followers = shares.into_iter().filter_map(|it| {
                    Some((
                        (Role::Follower, it.name),
                        it.standing,
                        None,
                        Some(now_ms.saturating_sub(it.contact_ms?)),
                    ))
                });
                let peers = sources.chain(followers).map(|(key, standing, error, age_ms)| {
                    let same =
                        shown.get(&key).filter(|old| old.state() == standing.map(|it| it.state));
                    let since = same.map_or_else(Instant::now, |old| old.since);
                    (
                        key,
                        Peer {
                            standing,
                            error,
                            since,
                            silent_ms: age_ms.filter(|_| standing.is_none()),
                        },
                    )
                });
                shown = Arc::new(peers.collect());
                *lock(&self.monitor.0) = Arc::downgrade(&shown);
            }
            sleep(MONITOR_INTERVAL).await;
        }
    }

    /// Returns once the cluster has used the federation. Until then, nothing polls.
    async fn first_use(&self) {
        let mut watch = IDENTITY.watch(&self.site.store);
        watch.changed().await;
        loop {
            match IDENTITY.get(&self.site.store, &Only).await {
                Ok(Some(_)) => return,
                Ok(None) => watch.changed().await,
                Err(_) => sleep(FIRST_RETRY).await,
            }
        }
    }
}

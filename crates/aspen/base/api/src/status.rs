//! The state of a whole cluster at one moment: what the console, `/status.json` and `aspen top` show.
//!
//! It travels as JSON. Members of other versions ignore keys that they do not know, and leave out others.

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_CLUSTER_PEERS, MAX_TEXT_ANSWER_BYTES};
use crate::{Kind, MemberId, Needs, family, record, request};

/// Maximum size in bytes of the cursor of a list of lost things. It has a key, as a list of numbers.
const MAX_CURSOR_BYTES: usize = 64 << 10;

record! {
    /// The answer to [`GetStatus`], [`GetVerdict`] and [`ListLost`].
    pub struct StatusResult {
        /// The JSON that the request names, at most 1 MiB.
        pub json: String [MAX_TEXT_ANSWER_BYTES],
    }

    /// The answer to [`GetRecentLog`].
    pub struct LogResult {
        /// Whole lines, the oldest first.
        pub text: String [MAX_TEXT_ANSWER_BYTES],
    }

    /// The answer to [`GetHandover`].
    pub struct HandoverResult {
        /// Logs, blobs and daemons that are left.
        pub left: u64,
        /// Their bytes.
        pub bytes: u64,
    }
}

request! {
    /// Asks a member for a [`ClusterStatus`]. The member asks all others.
    pub struct GetStatus {
        /// Whether the answer names locks, queues, services, plugins and jobs, which not every caller may list.
        pub has_names: bool,
    }
    number: family::STATUS, 0;
    reply: StatusResult;
    kind: |_| Kind::Local;
    needs: |status| if status.has_names {
        Needs::Admin("list locks, queues and services")
    } else {
        Needs::AnyToken
    };
    // For silent members, and for a second look to compare with.
    waits: |_| 6_000;

    /// Asks a member for the verdict about all members and all data: a `net_health::Verdict`.
    pub struct GetVerdict {
        /// Whether the answer names logs, files and daemons, which not every caller may list.
        pub has_names: bool,
        /// If there are any, the answer has only what would go wrong without these members.
        pub without: Vec<MemberId> [MAX_CLUSTER_PEERS],
        /// Whether they would never return.
        pub is_for_good: bool,
    }
    number: family::STATUS, 1;
    reply: StatusResult;
    kind: |_| Kind::Local;
    needs: |verdict| if verdict.has_names || !verdict.without.is_empty() {
        Needs::Admin("check all data")
    } else {
        Needs::AnyToken
    };
    waits: |_| 6_000;

    /// Asks for the next things without a good copy: a `net_host::health::LostPage`.
    pub struct ListLost {
        /// The `next` of the page before, as JSON.
        pub after: Option<String> [MAX_CURSOR_BYTES],
    }
    number: family::STATUS, 2;
    reply: StatusResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("check all data");
    waits: |_| 10_000;

    /// Asks how much the members that are being removed have yet to hand over.
    pub struct GetHandover {}
    number: family::STATUS, 3;
    reply: HandoverResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("change the cluster");

    /// Asks a server for the end of its own log.
    pub struct GetRecentLog {}
    number: family::STATUS, 4;
    reply: LogResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("read the logs of nodes");
}

/// The state of a whole cluster at one moment. Names of fields are part of `/status.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterStatus {
    /// The start of the cluster's id; absent if the node belongs to no cluster.
    pub cluster: Option<String>,
    /// The verdict: `healthy`, `degraded`, `unknown` or `unhealthy`.
    pub health: String,
    /// One sentence.
    pub summary: String,
    /// The problems, each with advice. Commands stand between backquotes.
    pub reasons: Vec<String>,
    /// The member that made the report.
    pub seen_by: u64,
    /// The leader, if one is known.
    pub leader: Option<u64>,
    /// How many members there are; the list may be shorter.
    pub member_count: usize,
    /// The members.
    pub members: Vec<MemberStatus>,
    /// Reads of all members.
    pub reads_per_second: f64,
    /// Writes of all members.
    pub writes_per_second: f64,
    /// How long the work of all members takes.
    pub latencies: Vec<Latency>,
    /// Keys, the keys of locks, queues and the like included.
    pub keys: u64,
    /// What they and their history take on the member that made the report.
    pub data_bytes: Option<u64>,
    /// Leases.
    pub leases: u64,
    /// Requests at all members that wait for changes of keys.
    pub watches: u64,
    /// Locks that are held; absent if the member cannot read its state, as are the next two.
    pub locks: Option<Count>,
    /// Queues.
    pub queue_count: Option<Count>,
    /// Services with instances.
    pub service_count: Option<Count>,
    /// Whether the lists below are left out, since the caller may not see their names.
    pub are_names_hidden: bool,
    /// The first locks by name, with their holders.
    pub lock_holders: Vec<LockHolder>,
    /// The first queues by name.
    pub queues: Vec<QueueStatus>,
    /// The first services by name.
    pub services: Vec<ServiceStatus>,
    /// Plugins on the member that made the report.
    pub plugins: Vec<PluginStatus>,
    /// Jobs, schedules and hooks; absent if the leader does not answer, or the caller may not see names.
    pub work: Option<WorkStatus>,
}

/// A member of the cluster. What it does not tell is absent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberStatus {
    /// Its number.
    pub node_id: u64,
    /// Its name for people.
    pub name: String,
    /// The name of its machine.
    pub machine: Option<String>,
    /// Where others reach it.
    pub address: String,
    /// `leader`, `follower` or `learner`.
    pub role: String,
    /// Whether it answers.
    pub is_up: bool,
    /// Seconds since its last answer, if it does not answer now and that is known.
    pub silent_seconds: Option<u64>,
    /// The version of its program.
    pub version: Option<String>,
    /// Seconds since it started.
    pub uptime_seconds: Option<u64>,
    /// Memory of its process.
    pub memory_bytes: Option<u64>,
    /// Free space of its data disk.
    pub free_bytes: Option<u64>,
    /// Reads, writes and waits of its clients.
    pub requests_per_second: Option<f64>,
    /// Log entries that the leader has and this member lacks.
    pub entries_behind: Option<u64>,
    /// Its console, if it can be opened from where this one is.
    pub page: Option<String>,
}

/// How long one kind of work takes: of the last minute, or since the members started if no one looked before.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Latency {
    /// `read`, `write`, `commit` or `disk_sync`.
    pub name: String,
    /// Half of them took at most as long; absent if there was none.
    pub p50_ms: Option<f64>,
    /// 99 of 100 took at most as long.
    pub p99_ms: Option<f64>,
}

/// A count, which may be a lower bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Count {
    /// The number.
    pub count: u64,
    /// Whether there are more than were counted.
    pub has_more: bool,
}

/// A lock and who holds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LockHolder {
    /// The lock's name.
    pub name: String,
    /// The name that the holder gave itself.
    pub holder: String,
    /// What the holder tells others, such as its address.
    pub note: String,
    /// Time until the lock ends unless it is renewed.
    pub ends_in_ms: u64,
}

/// A queue and its items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueueStatus {
    /// The queue's name.
    pub name: String,
    /// Items that a worker can take.
    pub ready: u64,
    /// Items whose time has not come.
    pub delayed: u64,
    /// Items that workers have.
    pub in_flight: u64,
    /// Items that were given up.
    pub dead: u64,
    /// Whether there are more items than were counted.
    pub has_more: bool,
}

/// A registered service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceStatus {
    /// The service's name.
    pub name: String,
    /// Its instances.
    pub instances: u64,
    /// Whether there are more instances than were counted.
    pub has_more: bool,
}

/// A plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginStatus {
    /// The plugin's name.
    pub name: String,
    /// Its version.
    pub version: String,
    /// Its state.
    pub state: String,
}

/// Jobs, schedules and hooks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkStatus {
    /// The first types of jobs by name.
    pub jobs: Vec<JobTypeStatus>,
    /// The first schedules by name.
    pub schedules: Vec<ScheduleStatus>,
    /// The first hooks by name.
    pub hooks: Vec<HookStatus>,
    /// Whether a list is cut.
    pub has_more: bool,
}

/// The jobs of a type that the cluster keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobTypeStatus {
    /// The type.
    pub name: String,
    /// Workers that take it.
    pub workers: u64,
    /// Jobs that wait for a worker.
    pub pending: u64,
    /// Jobs that wait for their time, a retry, or other jobs.
    pub delayed: u64,
    /// Jobs that run.
    pub running: u64,
    /// Jobs that have completed.
    pub completed: u64,
    /// Dead letters.
    pub failed: u64,
}

/// A schedule of jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScheduleStatus {
    /// Its name.
    pub name: String,
    /// Its times, for people.
    pub when: String,
    /// Time until its next run; absent if it is paused or has no more.
    pub next_in_ms: Option<u64>,
    /// The id of its last job.
    pub last_job: Option<String>,
    /// Why it cannot submit its next job.
    pub problem: Option<String>,
}

/// A hook.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HookStatus {
    /// Its name.
    pub name: String,
    /// What it watches.
    pub source: String,
    /// What it starts, without the path of a URL.
    pub target: String,
    /// Events that it has had.
    pub events: u64,
    /// Why it reads no events, or why its last delivery failed.
    pub problem: Option<String>,
}

//! The indexes of the backlog: how the leader finds the unfinished jobs that it does not have in memory.
//!
//! Invariant: an unfinished job is either *loaded* and listed in [`LOADED`], or *parked* and has the rows in
//! [`ENTRIES`] that [`entries`] names.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::Wire;
use aspen_api::{Key, choice, numbers, record};
use aspen_jobs::{JobStatus, JobType, NewJob, Priority, Team};
use aspen_table::{Hex, KeyPart, Table};
use bytes::Bytes;

use crate::job_table::{is_suspect, lane_of};
use crate::limits::MAX_SCOPED_JOB_KEY_BYTES;
use crate::rights::scoped;
use crate::rows::{self, Row, table};

/// Empty rows for the jobs that the leader has in memory. A new leader reads only these jobs.
pub(crate) const LOADED: Table<Hex, Bytes> = Table::raw("loaded_jobs", "_sys:job/loaded/{}");
/// Empty rows for parked jobs, by index and [`Position`].
pub(crate) const ENTRIES: Table<(Index, Hex, Hex), Bytes> =
    Table::raw("job_index_entries", "_sys:job/entry/{}/{}/{}");
/// The indexes that the leader watches.
pub(crate) const HEADS: Table<Index, Head> = table("job_indexes", "_sys:job/index/{}");
/// The sums of parked jobs, by type and [`rows::team_name`].
pub(crate) const PARKED: Table<(JobType, String), Parked> =
    table("parked_job_sums", "_sys:job/parked/{} {}");

/// The order within an index: a value such as a time, and then the job's number.
pub(crate) type Position = (u64, u64);
/// The position after all jobs.
pub(crate) const END: Position = (u64::MAX, u64::MAX);

choice! {
    /// An ordered list of parked jobs.
    #[derive(PartialOrd, Ord)]
    pub enum Index {
        /// Jobs that wait for a worker, by priority.
        Ready { job_type: JobType, team: Team, is_suspect: bool, } = 0,
        /// Jobs that wait behind many others with their limit key, by priority.
        Lane { job_type: JobType, key: String [MAX_SCOPED_JOB_KEY_BYTES], } = 1,
        /// Jobs that wait for their time, by that time.
        Due { job_type: JobType, team: Team, priority: Priority, } = 2,
        /// Jobs with a delay, the latest start of a delay first. It is read after the clock was set back.
        Delayed {} = 3,
        /// Pending jobs by the time when they became due, for the age of the oldest.
        Age { job_type: JobType, } = 4,
        /// Jobs with an order key.
        Line { job_type: JobType, key: String [MAX_SCOPED_JOB_KEY_BYTES], } = 5,
        /// Jobs that wait for a job.
        After { number: u64, } = 6,
    }
}

numbers! {
    /// The index from which a pending job is loaded, if it is parked.
    pub enum Parking {
        /// [`Index::Ready`].
        Ready = 0,
        /// [`Index::Lane`].
        Lane = 1,
        /// [`Index::Line`].
        Line = 2,
    }
}

record! {
    /// The start of an index. No entry is before this position, so reads skip the entries that were deleted.
    #[derive(Copy)]
    pub struct Head {
        /// The first half of the position.
        pub order: u64,
        /// The second half.
        pub number: u64,
        /// The entries, if the index [is counted](Index::is_counted).
        pub jobs: u64,
    }

    /// Some parked jobs of one type and team.
    pub struct Parked {
        /// The team.
        pub team: Team,
        /// Jobs for each status, by its number.
        pub counts: Vec<u64> [JobStatus::ALL.len()],
        /// Bytes of their rows.
        pub row_bytes: u64,
        /// What they count in the team's stored bytes.
        pub stored_bytes: u64,
    }
}

impl Head {
    pub(crate) fn at((order, number): Position, jobs: u64) -> Self {
        Self { order, number, jobs }
    }

    pub(crate) fn position(self) -> Position {
        (self.order, self.number)
    }
}

impl Index {
    /// Whether the leader watches it for as long as it has entries. Each job can have a line and dependents, so
    /// the leader watches these only from the end of a job until it has loaded the next jobs.
    pub(crate) fn is_counted(&self) -> bool {
        !matches!(self, Self::Line { .. } | Self::After { .. })
    }

    pub(crate) fn ready(row: &Row) -> Self {
        let job_type = row.job.id.job_type.clone();
        let team = row.team.clone();
        Self::Ready { job_type, team, is_suspect: is_suspect(row) }
    }

    pub(crate) fn lane(row: &Row) -> Option<Self> {
        Some(Self::Lane { key: lane_of(row)?.into(), job_type: row.job.id.job_type.clone() })
    }

    pub(crate) fn line(row: &Row) -> Option<Self> {
        Some(Self::Line { key: row.order_key()?.into(), job_type: row.job.id.job_type.clone() })
    }

    /// The key of an entry in [`ENTRIES`].
    pub(crate) fn entry(&self, (order, number): Position) -> (Self, Hex, Hex) {
        (self.clone(), Hex(order), Hex(number))
    }
}

/// Teams and keys may contain any separator, so a key has the encoded index in hexadecimal digits.
impl KeyPart for Index {}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_bytes().iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for Index {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let byte = |at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        let bytes: Option<Bytes> = (0..text.len()).step_by(2).map(byte).collect();
        Self::from_bytes(bytes.ok_or(())?).map_err(drop)
    }
}

/// The position of a job in the indexes that are ordered by priority.
pub(crate) fn by_priority(priority: Priority, number: u64) -> Position {
    (Priority::Critical as u64 - priority as u64, number)
}

/// The entries that a job has while it is parked.
pub(crate) fn entries(row: &Row) -> Vec<(Index, Position)> {
    let job = &row.job;
    let number = row.job.id.number;
    let job_type = job.id.job_type.clone();
    let priority = job.options.priority;
    let after = row.awaited.iter().map(|number| Index::After { number: *number });
    let mut all: Vec<_> = after.chain(Index::line(row)).map(|index| (index, (0, number))).collect();
    match job.status {
        JobStatus::Pending => {
            let index = match row.parking {
                Parking::Ready => Some(Index::ready(row)),
                Parking::Lane => Index::lane(row),
                Parking::Line => None,
            };
            all.extend(index.map(|index| (index, by_priority(priority, number))));
            all.push((Index::Age { job_type }, (job.due_ms.max(job.created_ms), number)));
        }
        JobStatus::Scheduled | JobStatus::Retrying => {
            let due = Index::Due { job_type, team: row.team.clone(), priority };
            all.push((due, (job.due_ms, number)));
            if row.delayed_ms > 0 {
                all.push((Index::Delayed {}, (u64::MAX - row.delayed_ms, number)));
            }
        }
        _ => {}
    }
    all
}

/// The key that a submit reads to learn whether the order key of its job is busy.
pub(crate) fn busy_key(team: &Team, job: &NewJob) -> Option<Key> {
    let key = job.options.order_key.as_ref().filter(|_| job.should_skip_if_busy)?;
    let key = scoped(&job.job_type, team, key).into();
    Some(rows::key(&HEADS, &Index::Line { job_type: job.job_type.clone(), key }))
}

//! The metrics that members record about themselves, for the map and the charts on the web console's overview
//! page.

use aspen_api::status::StatusResult;
use aspen_api::{MemberId, record};

use crate::limits::{
    HISTORY_POINTS, HISTORY_STEPS_MS, MAX_BACKUP_TEXT_BYTES, MAX_DRAWN_MEMBERS, MAX_SHOWN_BACKUPS,
    MAX_ZONE_BYTES,
};

const TIMELINES: usize = HISTORY_STEPS_MS.len();

record! {
    /// One member during one step. What it could not measure is absent.
    #[derive(Default)]
    pub struct Point {
        /// Unix milliseconds, divided by the length of a step.
        pub step: u64,
        /// Requests of clients for data, in 1,000 seconds.
        pub request_rate: u64,
        /// The time that 99 of 100 reads stay within, in microseconds.
        pub read_p99_us: Option<u64>,
        /// The same for writes.
        pub write_p99_us: Option<u64>,
        /// Its keys, rows and blobs.
        pub stored_bytes: Option<u64>,
        /// The least free space of its data disk.
        pub free_bytes: Option<u64>,
        /// The most items in the queues that the status lists, without dead letters.
        pub queued_items: Option<u64>,
        /// The most jobs that have waited for a worker, if it has led.
        pub pending_jobs: Option<u64>,
    }

    /// The steps of one length in which a member has run.
    #[derive(Default)]
    pub struct Timeline {
        /// In the order in which they were recorded.
        pub points: Vec<Point> [HISTORY_POINTS],
    }

    /// The last day of a member. Its data folder stores these bytes.
    #[derive(Default)]
    pub struct History {
        /// In the order of [`HISTORY_STEPS_MS`].
        pub timelines: Vec<Timeline> [TIMELINES],
    }

    /// A session with another member.
    pub struct RoundTrip {
        /// That member.
        pub to: MemberId,
        /// The smoothed time, in microseconds.
        pub time_us: u64,
    }

    /// The answer to [`GetMemberReport`](crate::GetMemberReport).
    pub struct MemberReport {
        /// The member.
        pub member: MemberId,
        /// Its zone.
        pub zone: Option<String> [MAX_ZONE_BYTES],
        /// Its sessions.
        pub round_trips: Vec<RoundTrip> [MAX_DRAWN_MEMBERS],
        /// Its last day.
        pub history: History,
    }

    /// A schedule of backups.
    pub struct BackupStatus {
        /// Where they go.
        pub location: String [MAX_BACKUP_TEXT_BYTES],
        /// A cron expression.
        pub cron: String [MAX_BACKUP_TEXT_BYTES],
        /// Its time zone.
        pub timezone: String [MAX_BACKUP_TEXT_BYTES],
        /// When the next backup is due, in Unix milliseconds.
        pub due_ms: u64,
        /// When the last complete backup began, in Unix milliseconds.
        pub last_backup_ms: Option<u64>,
        /// Why the last attempt has failed.
        pub failure: Option<String> [MAX_BACKUP_TEXT_BYTES],
    }

    /// All schedules of backups.
    pub struct Backups {
        /// By location.
        pub schedules: Vec<BackupStatus> [MAX_SHOWN_BACKUPS],
    }

    /// The answer to [`GetOverview`](crate::GetOverview).
    #[derive(Default)]
    pub struct Overview {
        /// A `ClusterStatus`; absent while the member still waits for others. Ask again then.
        pub status: Option<StatusResult>,
        /// Absent without names, or if the leader has not listed them.
        pub backups: Option<Backups>,
        /// In no order. Of a silent member, the history that it has last told, if any.
        pub members: Vec<MemberReport> [MAX_DRAWN_MEMBERS],
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::codec::Wire;

    use super::*;

    #[test]
    fn the_stored_history_is_pinned() {
        let point = Point { step: 7, request_rate: 8, free_bytes: Some(9), ..Point::default() };
        let history = History { timelines: vec![Timeline { points: vec![point] }] };
        assert_eq!(history.to_bytes(), &[1, 1, 7, 8, 0, 0, 0, 1, 9, 0, 0][..]);
    }
}

//! What a schedule is, and the requests about schedules. The leader answers. Times are Unix milliseconds.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{
    Action, Kind, Needs, Over, Right, Scope, choice, family, numbers, record, request,
};
use aspen_jobs::limits::{MAX_JOB_TEXT_BYTES, MAX_JOB_VALUE_BYTES};
use aspen_jobs::requests::{Admitted, right};
use aspen_jobs::{JobId, JobOptions, JobType, Tag};
use bytes::Bytes;

use crate::limits::{MAX_CRON_BYTES, MAX_LISTED_SCHEDULES};

choice! {
    /// The times of a schedule.
    pub enum When {
        /// The times of a cron expression. See [`Calendar`](crate::Calendar).
        Cron {
            /// Minute, hour, day of the month, month and day of the week; or a word such as `@daily`.
            expression: String [MAX_CRON_BYTES],
            /// An IANA name, such as `Europe/Berlin`.
            timezone: String [MAX_CRON_BYTES],
        } = 0,
        /// Again and again, the first time one interval after the schedule was set.
        Every {
            /// At least a second.
            interval_ms: u64,
        } = 1,
        /// Once.
        Once {
            /// When.
            time_ms: u64,
        } = 2,
    }
}

numbers! {
    /// What happens to a run while the job of an earlier run is unfinished.
    #[derive(Default)]
    pub enum Overlap {
        /// It is skipped.
        #[default]
        Skip = 0 as "skip",
        /// Its job starts after the earlier ones.
        Queue = 1 as "queue",
        /// Its job runs beside them.
        Allow = 2 as "allow",
    }

    /// What happens to runs whose time passed while the cluster was down.
    #[derive(Default)]
    pub enum Missed {
        /// One run makes up for all of them.
        #[default]
        Once = 0 as "once",
        /// Runs that are more than a minute late are skipped.
        Skip = 1 as "skip",
        /// The newest 100 run, one after the other unless they may overlap.
        All = 2 as "all",
    }
}

record! {
    /// What a user says about a schedule, without the data of its jobs.
    pub struct ScheduleSpec {
        /// Its name, of at most 64 bytes. Its jobs have the tag `schedule=NAME`.
        pub name: Tag,
        /// Its times.
        pub when: When,
        /// The type of its jobs.
        pub job_type: JobType,
        /// Their settings.
        pub options: JobOptions,
        /// Whether they may overlap.
        pub overlap: Overlap,
        /// What happens after an outage.
        pub missed: Missed,
    }

    /// A run that got a job.
    pub struct Run {
        /// Its time in the schedule.
        pub time_ms: u64,
        /// Its job.
        pub job: JobId,
    }

    /// A schedule, and what it has done.
    pub struct Schedule {
        /// What its user has said.
        pub spec: ScheduleSpec,
        /// Whether it starts no runs.
        pub is_paused: bool,
        /// The time of its next run; absent if it has no more.
        pub next_ms: Option<u64>,
        /// Its last run that got a job.
        pub last: Option<Run>,
        /// Runs that got a job.
        pub runs: u64,
        /// Runs that were skipped because an earlier job was unfinished.
        pub skipped: u64,
        /// Runs that were left out after an outage.
        pub missed: u64,
        /// Why its next job cannot be submitted. The leader keeps trying.
        pub error: Option<String> [MAX_JOB_TEXT_BYTES],
    }

    /// One page of schedules, by name. It may be empty although more follow.
    pub struct SchedulePage {
        /// The schedules.
        pub schedules: Vec<Schedule> [MAX_LISTED_SCHEDULES],
        /// The next page begins after this name; absent on the last page.
        pub after: Option<Tag>,
    }
}

/// The right over the jobs of a schedule that exists. The service checks it once it has read the schedule.
const EXISTING: Right<'static> = Right { action: Action::Write, over: Over::AnyName(Scope::Jobs) };

request! {
    /// Creates a schedule, or replaces it. If its times stay the same, so does its next run.
    ///
    /// `INVALID_REQUEST` for times that cannot be read or that never come.
    pub struct SetSchedule {
        /// The schedule.
        pub spec: ScheduleSpec,
        /// The data of its jobs.
        pub data: Bytes [MAX_JOB_VALUE_BYTES],
        /// The file of its jobs.
        pub file: Bytes [MAX_JOB_VALUE_BYTES],
    }
    number: family::SCHEDULE, 0;
    reply: Schedule;
    kind: |_| Kind::Write;
    needs: |set| Needs::Rights(vec![right(&set.spec.job_type), EXISTING]);
    audit: |it| format!("set up the schedule {}", it.spec.name);

    /// Reads a schedule.
    pub struct GetSchedule {
        /// Its name.
        pub name: Tag,
    }
    number: family::SCHEDULE, 1;
    reply: Schedule;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Jobs));

    /// Lists the schedules whose jobs the caller may use.
    #[derive(Default)]
    pub struct ListSchedules {
        /// Where the page before ended.
        pub after: Option<Tag>,
    }
    number: family::SCHEDULE, 2;
    reply: SchedulePage;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Jobs));
    next: |_, page| page.after.clone().map(|after| Self { after: Some(after) });

    /// Pauses a schedule, or resumes it. The runs of a pause are not made up for.
    pub struct PauseSchedule {
        /// Its name.
        pub name: Tag,
        /// Which of the two.
        pub is_paused: bool,
    }
    number: family::SCHEDULE, 3;
    reply: Schedule;
    kind: |_| Kind::Write;
    needs: |_| Needs::Rights(vec![EXISTING]);

    /// Submits the job of a schedule now, as an extra run. The rule for overlaps applies.
    pub struct RunSchedule {
        /// Its name.
        pub name: Tag,
    }
    number: family::SCHEDULE, 4;
    reply: Admitted;
    kind: |_| Kind::Write;
    needs: |_| Needs::Rights(vec![EXISTING]);

    /// Removes a schedule. Its jobs stay.
    pub struct RemoveSchedule {
        /// Its name.
        pub name: Tag,
    }
    number: family::SCHEDULE, 5;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Rights(vec![EXISTING]);
    audit: |it| format!("remove the schedule {}", it.name);
}

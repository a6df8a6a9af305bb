//! Schedules: they submit a job at the times of a cron expression, in intervals, or once.

mod calendar;
pub mod limits;
mod requests;

pub use calendar::{Calendar, Due, local_time, parse_time};
pub use requests::{
    GetSchedule, ListSchedules, Missed, Overlap, PauseSchedule, RemoveSchedule, Run, RunSchedule,
    Schedule, SchedulePage, ScheduleSpec, SetSchedule, When, each_request,
};

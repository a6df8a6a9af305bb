//! The CLI commands for jobs, schedules and workers.

pub mod job;
mod worker;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "job",
            "Run work that completes even if its worker dies, now or on a schedule",
            job::run,
        )
        .section(Section::Work),
        Entry::subcommands("job worker", "Run jobs on this machine", worker::run),
    ]
}

/// Guards the command of a job if a worker has started this process for that. Returns whether it has.
pub fn run_keeper() -> bool {
    #[cfg(target_os = "linux")]
    return aspen_runner::keep_if_asked();
    #[cfg(not(target_os = "linux"))]
    false
}

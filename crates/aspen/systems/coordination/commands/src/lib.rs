//! The CLI commands for locks, queues, services and the other tools of coordination.

mod barrier;
mod counter;
mod election;
mod guarded;
mod held;
mod lock;
mod objects;
mod queue;
mod ratelimit;
mod rwlock;
mod semaphore;
mod sequence;
mod service;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "lock",
            "Run a command while no other machine does",
            async |session, command| lock::run(session.client_with_dates().await?, command).await,
        )
        .section(Section::Coordination),
        Entry::subcommands("queue", "Hand each item to one worker", async |session, command| {
            if session.globals.json || session.globals.csv {
                session.client_with_dates().await?;
            }
            queue::run(session.client()?, command).await
        })
        .section(Section::Coordination),
        Entry::group("coord", "Elections, semaphores, barriers, counters, rate limits and more")
            .section(Section::Coordination),
        Entry::subcommands(
            "coord election",
            "Elect one leader among many processes",
            async |session, command| {
                election::run(session.client_with_dates().await?, &session.printer(), command).await
            },
        ),
        Entry::subcommands(
            "coord semaphore",
            "Limit how many processes do something at the same time",
            async |session, command| {
                semaphore::run(session.client_with_dates().await?, command).await
            },
        ),
        Entry::subcommands(
            "coord rwlock",
            "Locks for many readers or one writer",
            async |session, command| rwlock::run(session.client_with_dates().await?, command).await,
        ),
        Entry::subcommands(
            "coord barrier",
            "Have processes begin and end together",
            async |session, command| barrier::run(session.client()?, command).await,
        ),
        Entry::subcommands("coord counter", "Shared counters", async |session, command| {
            counter::run(session.client()?, command).await
        }),
        Entry::subcommands(
            "coord sequence",
            "Unique numbers in increasing order",
            async |session, command| sequence::run(session.client()?, command).await,
        ),
        Entry::subcommands(
            "coord ratelimit",
            "Limit how often something is done",
            async |session, command| ratelimit::run(session.client()?, command).await,
        ),
        Entry::subcommands(
            "service",
            "Register and find the instances of services, and forward ports",
            async |session, command| {
                service::run(session.client_with_dates().await?, command).await
            },
        )
        .section(Section::Network),
    ]
}

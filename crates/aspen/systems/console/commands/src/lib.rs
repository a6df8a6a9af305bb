//! The `aspen console` and `aspen top` commands, which show a cluster in a browser and in a terminal, and
//! `aspen bench`, which measures it.

mod bench;
mod console;
mod deck;
mod tabs;
mod top;

use aspen_command::{Entry, Scope, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments(
            "top",
            "Watch nodes, logs, daemons and jobs live. Keys stop, scale, move and drain",
            top::run,
        )
        .section(Section::Operation)
        .scope(Scope::Both)
        .examples(top::EXAMPLES),
        Entry::arguments(
            "console",
            "Open the web console, logged in with your rights",
            async |session, command| console::run(session.client()?, command).await,
        )
        .section(Section::Operation)
        .examples(
            "Examples:\n  aspen console\n  aspen console --address https://aspen.example.com",
        ),
        Entry::subcommands("bench", "Measure the speed of your cluster", bench::run)
            .section(Section::Operation),
    ]
}

//! The house rules as commands: `cargo xtask verify` reads and judges, `cargo xtask fix` writes. `cargo xtask
//! test` runs suites of tests, `cargo xtask soak` the soak, and `cargo xtask package` builds packages.
//!
//! Invariants: `verify` changes no file of the repository; every rule is a pure function over a
//! graph or over texts, and has a test in which a planted violation is found; rules with numbers,
//! lists or exceptions read them from `xtask/rules/`, where an exception carries its reason.

#![allow(clippy::print_stdout, reason = "a command line speaks on its output")]

mod commands;
mod dependencies;
mod exceptions;
mod excerpts;
mod features;
mod formats;
mod layers;
mod licenses;
mod limits;
mod links;
mod manifests;
mod package;
mod purity;
mod repo;
mod sizes;
mod style;
mod suites;
mod texts;
mod violation;

use std::process::ExitCode;
use std::time::Instant;

use net_features as _;

use crate::repo::Repo;
use crate::violation::Violation;

/// One rule, or one tool that judges.
struct Step {
    name: &'static str,
    about: &'static str,
    run: fn(&Repo) -> Result<Vec<Violation>, String>,
}

/// Cheap ones first, so that a failure shows early.
const STEPS: &[Step] = &[
    Step {
        name: "manifests",
        about: "versions, features and lints come from the root",
        run: manifests::run,
    },
    Step {
        name: "features",
        about: "crates share one build of each outside package",
        run: features::run,
    },
    Step { name: "unused", about: "source names each dependency", run: dependencies::run },
    Step { name: "layers", about: "crates name only what is below them", run: layers::run },
    Step { name: "purity", about: "cores name no clock, socket or randomness", run: purity::run },
    Step { name: "sizes", about: "files and functions stay short", run: sizes::run },
    Step {
        name: "limits",
        about: "limits say their cost, in the crate that enforces them",
        run: limits::run,
    },
    Step {
        name: "formats",
        about: "released requests and rows keep their bytes",
        run: formats::run,
    },
    Step { name: "texts", about: "files open with a doc, and words are meant", run: texts::run },
    Step { name: "style", about: "one `let` for each value, `if` for a `bool`", run: style::run },
    Step { name: "links", about: "links of the documents resolve", run: links::run },
    Step { name: "excerpts", about: "documents show source as it is", run: excerpts::run },
    Step { name: "suites", about: "each test and folder is in a suite", run: suites::check::run },
    Step { name: "fmt", about: "cargo fmt --check", run: commands::fmt },
    Step { name: "clippy", about: "cargo clippy, warnings denied", run: commands::clippy },
    Step { name: "doc", about: "cargo doc, warnings denied", run: commands::doc },
];

/// `println!` panics when the reader of a pipe has left, as in `cargo xtask test --list | head`.
fn end_quietly_on_a_closed_pipe() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !panic.payload_as_str().is_some_and(|text| text.contains("stdout: Broken pipe")) {
            report(panic);
        }
    }));
}

fn main() -> ExitCode {
    end_quietly_on_a_closed_pipe();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match words.as_slice() {
        ["verify", names @ ..] => verify(names),
        ["test", words @ ..] => suites::run::main(&repo::root(), words),
        ["package", words @ ..] => package::run(&repo::root(), words),
        ["soak", words @ ..] => commands::soak(&repo::root(), words),
        ["fix"] => commands::fix(&repo::root()),
        ["record-formats"] => Repo::load(&repo::root()).and_then(|repo| formats::record(&repo)),
        ["limits"] => Repo::load(&repo::root())
            .and_then(|repo| limits::list(&repo))
            .map(|list| println!("{list}")),
        _ => Err(usage()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            println!("{text}");
            ExitCode::FAILURE
        }
    }
}

fn usage() -> String {
    let mut text = String::from(
        "usage: cargo xtask verify [STEP ..]   judge, without changing anything\n       \
         cargo xtask test --help         run suites of tests\n       \
         cargo xtask soak --help         run a cluster under load and faults, and report what grows\n       \
         cargo xtask fix                 format, and apply what clippy suggests\n       \
         cargo xtask limits              print all limits\n       \
         cargo xtask record-formats      list the formats of a release\n       \
         cargo xtask package --help      build packages for users\n\nsteps:\n",
    );
    for step in STEPS {
        text.push_str(&format!("  {:<10} {}\n", step.name, step.about));
    }
    text
}

fn verify(names: &[&str]) -> Result<(), String> {
    if let Some(unknown) = names.iter().find(|name| !STEPS.iter().any(|step| step.name == **name)) {
        return Err(format!("there is no step {unknown}\n\n{}", usage()));
    }
    let repo = Repo::load(&repo::root())?;
    let mut failed = Vec::new();
    for step in STEPS.iter().filter(|step| names.is_empty() || names.contains(&step.name)) {
        let started = Instant::now();
        let violations = (step.run)(&repo)?;
        let seconds = started.elapsed().as_secs_f32();
        if violations.is_empty() {
            println!("ok      {:<10} {} ({seconds:.1} s)", step.name, step.about);
            continue;
        }
        println!("FAILED  {:<10} {} ({seconds:.1} s)", step.name, step.about);
        for violation in &violations {
            println!("{violation}");
        }
        failed.push(step.name);
    }
    match failed.as_slice() {
        [] => Ok(()),
        names => Err(format!(
            "\nfailed: {}; again: cargo xtask verify {}",
            names.join(", "),
            names.join(" ")
        )),
    }
}

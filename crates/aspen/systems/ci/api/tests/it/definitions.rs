//! What `.aspen/ci.json` may have, and what it means.

use aspen_api::codec::Wire;
use aspen_ci::{Glob, Pipeline, RunSummary};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{pipeline, summary};

fn errors(file: &Value) -> Vec<String> {
    let errors = Pipeline::parse(file.to_string().as_bytes()).unwrap_err();
    errors.iter().map(ToString::to_string).collect()
}

fn with_job(job: &Value) -> Value {
    json!({ "stages": [{ "name": "s", "jobs": [job] }] })
}

#[test]
fn every_error_is_reported_with_its_location() {
    let found = errors(&json!({
        "colour": 1,
        "triggers": { "patches": "yes", "only_paths": ["../x", "*.{a,b}"] },
        "env": { "1A": "x", "B": 2 },
        "timeout_secs": 0,
        "stages": [
            { "name": "one", "depends_on": ["none"], "jobs": [
                { "name": "a", "command": "cargo test", "artifact_from": "b" },
                { "name": "a", "script": "x", "command": "y", "working_dir": "/etc" },
                { "name": "b", "script": "x", "depends_on": ["c"], "type": "nix" },
            ] },
            { "name": "one", "jobs": [] },
            { "jobs": [7] },
        ],
    }));
    let locations: Vec<&str> =
        found.iter().map(|error| error.split(": ").next().unwrap()).collect();
    let expected = "colour triggers.patches triggers.only_paths[0] triggers.only_paths[1] env.1A env.B timeout_secs \
        stages[0].jobs[0].command stages[0].jobs[1].name stages[0].jobs[1] stages[0].jobs[1].working_dir \
        stages[0].jobs[2].type stages[1].name stages[1].jobs stages[2].name stages[2].jobs[0] \
        stages[0].depends_on[0] stages[0].jobs[0].artifact_from stages[0].jobs[2].depends_on[0]";
    assert_eq!(locations.join(" "), expected, "{found:#?}");
}

#[test]
fn a_nix_build_has_a_cache_the_network_and_no_command() {
    let found =
        errors(&with_job(&json!({ "name": "a", "nix": {}, "script": "x", "network": false })));
    let locations: Vec<_> = found.iter().map(|error| error.split(": ").next().unwrap()).collect();
    assert_eq!(
        locations,
        ["script", "network", "nix.cache"].map(|at| format!("stages[0].jobs[0].{at}"))
    );
}

#[test]
fn a_file_that_is_no_pipeline_says_so() {
    let error = |file: &[u8]| Pipeline::parse(file).unwrap_err()[0].to_string();
    assert!(error(b"{\n\"a\" 1}").contains("line 2"));
    assert_eq!(error(b"[]"), "expected an object: { .. }");
    assert_eq!(error(b"{}"), "stages: this field is missing");
    assert!(error(&vec![b' '; (1 << 20) + 1]).contains("1 MiB"));
    let jobs: Vec<Value> =
        (0..40).map(|job| json!({ "name": job.to_string(), "script": "x" })).collect();
    let found = errors(
        &json!({ "stages": [{ "name": "a", "jobs": jobs }, { "name": "b", "jobs": jobs }] }),
    );
    assert_eq!(found.last().unwrap(), "stages: a pipeline has at most 64 jobs");
}

#[test]
fn errors_fit_into_a_run() {
    let many: serde_json::Map<_, _> =
        (0..200).map(|at| (format!("{at}{}", "ä".repeat(900)), json!(1))).collect();
    let found = Pipeline::parse(json!(many).to_string().as_bytes()).unwrap_err();
    assert!(found.len() == 100 && found.iter().all(|error| error.check().is_ok()));
}

#[test]
fn a_cycle_is_named() {
    let found = errors(&json!({ "stages": [
        { "name": "s", "jobs": [{ "name": "a", "script": "x", "depends_on": "b" }] },
        { "name": "t", "jobs": [{ "name": "b", "script": "x" }] },
    ] }));
    assert!(found[0].starts_with("stages: jobs wait for each other: a -> b -> a."), "{found:?}");
    assert!(
        errors(&with_job(&json!({ "name": "a", "script": "x", "depends_on": "a" })))[0]
            .contains("a -> a")
    );
}

#[test]
fn a_secret_stays_below_its_repository() {
    let job = |secret| with_job(&json!({ "name": "a", "script": "x", "secrets": [secret] }));
    for secret in ["../other/key", "a/../../b", "/root", "a//b", "", ".", "%2e%2e/x", "a?version=1"]
    {
        assert_eq!(errors(&job(secret)).len(), 1, "{secret}");
    }
    assert_eq!(
        summary().secret_path(&pipeline(&job("prod/db")).jobs[0].secrets[0]),
        "ci/t/a/prod/db"
    );
}

#[test]
fn a_script_stops_at_its_first_error_unless_it_names_an_interpreter() {
    let script = |script| {
        pipeline(&with_job(&json!({ "name": "a", "script": script }))).jobs.remove(0).script
    };
    assert_eq!(script(json!(["a", "b"])), "set -e; a\nb");
    assert_eq!(script(json!("#!/bin/bash\na")), "#!/bin/bash\na");
}

#[test]
fn a_patch_cannot_pass_for_its_base() {
    let pipeline = pipeline(&with_job(
        &json!({ "name": "a", "script": "x", "env": { "CI_REF": "x", "A": "1" } }),
    ));
    let variables =
        pipeline.variables(&pipeline.jobs[0], &RunSummary { patch: Some(3), ..summary() });
    assert_eq!(
        ["CI_REF", "CI_PATCH", "A"].map(|name| &variables[name]),
        ["refs/patches/3/head", "3", "1"]
    );
}

#[test]
fn triggers_choose_refs_and_paths() {
    let mut file = with_job(&json!({ "name": "a", "script": "x" }));
    let has = |file: &Value, name: &str| {
        pipeline(file)
            .triggers
            .has_ref(&format!("refs/{name}").parse().unwrap(), &"trunk".parse().unwrap())
    };
    assert!(has(&file, "heads/trunk") && !has(&file, "heads/main") && !has(&file, "tags/trunk"));
    file["triggers"] = json!({
        "refs": ["main", "heads/fix/*", "tags/v*", "refs/heads/all/**"],
        "only_paths": ["src/", "*.toml"],
        "ignore_paths": "**/*.md",
    });
    for name in ["heads/main", "heads/fix/a", "tags/v1.0", "heads/all/a/b"] {
        assert!(has(&file, name), "{name}");
    }
    for name in ["heads/trunk", "tags/main", "heads/main/x", "heads/fix/a/b", "heads/tags/v1"] {
        assert!(!has(&file, name), "{name}");
    }
    let paths = ["src/a/b.rs", "Cargo.toml", "src/a.md", "srcs/a.rs", "a/b.toml"];
    assert_eq!(
        paths.map(|path| pipeline(&file).triggers.has_path(path)),
        [true, true, false, false, false]
    );
}

/// The definition of a match, which takes exponential time.
fn slowly<T: PartialEq>(
    pattern: &[T],
    text: &[T],
    star: &T,
    fits: &impl Fn(&T, &T) -> bool,
) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some((own, rest)) if own == star => {
            (0..=text.len()).any(|at| slowly(rest, &text[at..], star, fits))
        }
        Some((own, rest)) => {
            !text.is_empty() && fits(own, &text[0]) && slowly(rest, &text[1..], star, fits)
        }
    }
}

proptest! {
    #[test]
    fn patterns_match_as_defined(
        pattern in prop::collection::vec(r"\*\*|[ab*?]{1,3}", 1..4),
        path in prop::collection::vec("[ab]{1,3}", 1..5),
    ) {
        let part = |own: &String, part: &String| {
            slowly(own.as_bytes(), part.as_bytes(), &b'*', &|own, one| *own == b'?' || own == one)
        };
        let glob: Glob = pattern.join("/").parse().unwrap();
        prop_assert_eq!(glob.matches(&path.join("/")), slowly(&pattern, &path, &"**".to_owned(), &part));
        if glob.covers(&path.join("/")) {
            prop_assert!((1..=path.len()).all(|parts| glob.reaches_into(&path[..parts].join("/"))));
        }
    }
}

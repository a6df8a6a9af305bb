//! How the command line reads global options, and the arguments of `kv`.

use std::time::Duration;

use aspen_api::Key;
use bytes::Bytes;
use clap::ArgMatches;

use super::{command_position, for_command};

fn parse_words(words: &[&str]) -> Result<ArgMatches, clap::Error> {
    let typed: Vec<_> = words.iter().map(Into::into).collect();
    let root =
        for_command(&crate::systems::entries(), words.get(command_position(&typed)).copied());
    root.try_get_matches_from(["aspen"].iter().chain(words))
}

fn parse(line: &str) -> Result<ArgMatches, clap::Error> {
    parse_words(&line.split_whitespace().collect::<Vec<_>>())
}

/// The arguments of the last subcommand.
fn leaf(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, below)| leaf(below))
}

#[test]
fn global_options_stand_before_or_after_the_command() {
    for line in ["--json --timeout 5s kv get k", "kv get k --json --timeout 5s"] {
        let cli = parse(line).unwrap();
        assert_eq!(
            (cli.get_flag("json"), cli.get_one("timeout")),
            (true, Some(&Duration::from_secs(5))),
            "{line}"
        );
    }
    assert_eq!(parse("kv get k").unwrap().get_one("timeout"), Some(&Duration::from_secs(30)));
    assert!(parse("kv get k -v -q").is_err());
    for timeout in ["0s", "2h", "30000"] {
        assert!(parse(&format!("--timeout {timeout} kv get k")).is_err(), "{timeout}");
    }
}

#[test]
fn the_scan_token_and_the_capability_token_are_two_options() {
    let cli = parse("--token cap kv ls app/ --token AQ").unwrap();
    assert_eq!(cli.get_one::<String>("token").unwrap(), "cap");
    assert_eq!(leaf(&cli).get_raw("limit").unwrap().next().unwrap(), "100");
    assert_eq!(leaf(&cli).get_one("continuation"), Some(&Bytes::from_static(&[1])));
    assert!(parse("kv ls --limit 0").is_err());
    assert!(parse("kv ls --token !").is_err());
}

#[test]
fn a_value_comes_from_one_place() {
    for (line, is_fine) in [
        ("kv set k v", true),
        ("kv set k --file -", true),
        ("kv set k", false),
        ("kv set k v --file f", false),
        ("kv set k v --ttl 1s --lease 2", false),
        ("kv set k -5", true),
        ("kv set -- k -v", true),
    ] {
        assert_eq!(parse(line).is_ok(), is_fine, "{line}");
    }
    assert!(parse_words(&["kv", "set", "k", ""]).is_ok());
    assert!(parse_words(&["kv", "set", "", "v"]).is_err());
}

#[test]
fn batches_are_bounded_and_split_at_the_first_equals_sign() {
    let cli = parse("kv batch-write a=1=2 b=").unwrap();
    let assignments = leaf(&cli).get_many::<(Key, Bytes)>("assignments").unwrap();
    let found: Vec<_> = assignments.map(|(k, v)| (k.as_text().unwrap(), &v[..])).collect();
    assert_eq!(found, [("a", &b"1=2"[..]), ("b", &b""[..])]);
    assert!(parse("kv batch-write a").is_err());
    assert!(parse(&format!("kv batch-read {}", "k ".repeat(100))).is_ok());
    assert!(parse("kv batch-write").is_err());
}

#[test]
fn a_swap_takes_each_value_from_one_place_and_one_lifetime() {
    for (line, is_fine) in [
        ("kv cas k --new-value v", true),
        ("kv cas k --file - --expected -1 --lease 7", true),
        ("kv cas k --new-value -v --expected-file f --ttl 5s", true),
        ("kv cas k", false),
        ("kv cas k --new-value v --file f", false),
        ("kv cas k --new-value v --expected a --expected-file f", false),
        ("kv cas k --new-value v --ttl 5s --lease 7", false),
        ("kv cad k --expected-file f", true),
        ("kv cad k", false),
        ("kv ls --token AQ --revision 5", false),
    ] {
        assert_eq!(parse(line).is_ok(), is_fine, "{line}");
    }
}

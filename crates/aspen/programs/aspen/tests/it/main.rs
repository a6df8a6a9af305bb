//! Real node processes and the command line: every verb, growth, fail-over, restarts, the tour, and
//! what must be refused.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod backups;
mod blob_encryption;
mod blob_quotas;
mod blobs;
mod cli;
mod clocks;
mod cluster;
mod contexts;
mod counters;
mod daemons;
mod dev;
mod documents;
mod drills;
mod etcd;
mod exit_codes;
mod fake_clock;
mod federation;
mod federation_plugins;
mod federation_repos;
mod folders;
mod forge;
mod forge_cluster;
mod full_disk;
mod git;
mod hooks;
mod http;
#[path = "../../../../../testing/installed.rs"]
mod installed;
mod job_controls;
mod job_quotas;
mod job_storm;
mod jobs;
mod keys;
#[path = "../../../../../testing/kill.rs"]
mod kill;
mod leases;
mod lfs;
mod limits;
mod locks;
mod modules;
mod moves;
mod open_requests;
mod pages;
mod pipelines;
mod plugins;
mod plugins_authors;
mod plugins_cluster;
mod plugins_host;
mod ports;
mod process;
mod proxy;
mod queues;
mod quotas;
#[path = "../client/ran.rs"]
mod ran;
mod refusals;
mod registry;
mod replacement;
mod rescue;
mod restarts;
mod reviews;
mod roles;
mod rotation;
mod s3;
mod sandbox;
mod seal;
mod secrets;
mod setup;
mod shared;
mod single;
mod status;
mod stolen_key;
mod tables;
#[path = "../../../../../net/programs/deck/tests/it/terminal.rs"]
mod terminal;
mod three;
mod token_keys;
mod token_rule;
mod tokens;
mod tour;
mod transactions;
mod upgrades;
mod watches;

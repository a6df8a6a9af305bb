//! What commands for blobs, logs and daemons say when a node does not do their work.

use std::io::Write;
use std::process::Stdio;

use tempfile::TempDir;

use crate::cli::{Cli, program};
use crate::cluster::start;
use crate::process::{ticket_path, until};
use crate::ran::isolated;

#[test]
fn a_restart_during_an_upload_or_an_append_is_explained() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let ticket = ticket_path(node.folder());
    let begin = |line: &str, input: &[u8]| {
        let mut command = isolated(program());
        command.env("ASPEN_TICKET", &ticket).args(line.split(' '));
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.as_mut().unwrap().write_all(input).unwrap();
        child
    };
    // More than a pipe holds, so the command has its access and is reading.
    let put = begin("blob put - --name film", &vec![7; 200_000]);
    let append = begin("log append clicks", b"first\n");
    let tail = ["log", "tail", "clicks", "--from", "0", "--end"];
    until("the first event", || (cli.run(&tail).text() == "first\n").then_some(()));
    node.stop();
    let _node = start(&folder, "1", &[]);
    for (mut child, what) in
        [(put, "cannot store the blob: "), (append, "cannot append to the log")]
    {
        child.stdin.take().unwrap().write_all(b"second\n").unwrap();
        let output = child.wait_with_output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        // It succeeds if it has renewed its access meanwhile.
        let is_explained = match output.status.code() {
            Some(6) => said.contains(what),
            code => matches!(code, Some(0 | 7)),
        };
        assert!(is_explained && !said.contains("nrpc:"), "{}: {said}", output.status);
    }
}

#[test]
fn a_daemon_that_no_node_can_run_is_awaited_for_the_given_time() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let mut names = 0..;
    // On a slow machine, an earlier step may use up the time.
    until("the timeout of the wait", || {
        let line =
            format!("--timeout 1s daemon run native:none --input l --name d{}", names.next()?);
        let ran = cli.run(&line.split(' ').collect::<Vec<_>>());
        assert!(!ran.stderr.contains("after 1m"), "{}", ran.stderr);
        (ran.code == 7 && ran.stderr.contains("no node runs the daemon after 1s")).then_some(())
    });
}

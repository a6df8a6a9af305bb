//! A process that is asked to end, and then asked again.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use net_node::StopSignals;

#[tokio::test]
#[ignore = "not a test: runs as the other process of the test here"]
async fn other_process() {
    let mut signals = StopSignals::listen().unwrap();
    println!("\nlistening");
    signals.recv().await;
    println!("ending");
    // A clean end that takes for ever, and blocks the runtime.
    std::thread::park();
}

fn signal(child: &Child, name: &str) {
    let pid = child.id().to_string();
    assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
}

#[test]
fn the_first_signal_is_told_and_the_second_ends_the_process_at_once() {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "stop_signals::other_process", "--ignored", "--nocapture"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut wait_for = |text| assert!(lines.any(|line| line.unwrap() == text), "{text}");
    wait_for("listening");
    signal(&child, "-HUP");
    wait_for("ending");
    let code = loop {
        // What comes at once still belongs to the first signal.
        signal(&child, "-INT");
        if let Some(status) = child.try_wait().unwrap() {
            break status.code();
        }
    };
    assert_eq!(code, Some(128 + 2));
}

//! The drill in which a token is revoked while it waits.

use std::time::Duration;

use tempfile::TempDir;

use super::cluster::Shells;
use super::harness::{Drill, Round, Writer, failure, sample};
use super::probe::Call;
use super::{retry, within};

/// The exit code for "permission denied".
const DENIED: i32 = 5;

/// Starts the waiting call of a probe, and writes until the call has printed something.
fn follow(drill: &Drill, writer: &Writer, token: &str) -> Call {
    let start = || drill.call(writer, "follow", token, &Round::default());
    let mut call = start();
    retry(&format!("{}: output of follow", writer.probe.name), || {
        drill.write(writer);
        if call.has_ended() {
            return Err(failure(&std::mem::replace(&mut call, start()).finish()));
        }
        if call.printed().is_empty() { Err("it prints nothing".into()) } else { Ok(()) }
    });
    call
}

/// Fails unless a call ends with an error, and has shown nothing that was written after its token had ended.
fn assert_ends(drill: &Drill, writer: &Writer, mut call: Call) {
    let name = &writer.probe.name;
    let mut has_ended = || call.has_ended().then_some(()).ok_or_else(String::new);
    let _ = within(Duration::from_secs(writer.probe.grace_seconds), &mut has_ended);
    let late = sample(drill.write(writer));
    retry(&format!("{name}: the end of follow"), has_ended);
    let ran = call.finish();
    assert!(!ran.text().contains(&late), "{name}: a revoked token got new data");
    assert_ne!(ran.code, 0, "{name}: follow has ended without an error");
    println!("{name}: follow has ended with {}", failure(&ran));
}

#[test]
#[ignore = "cargo xtask test drills"]
fn a_token_is_revoked_while_it_waits() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    drill.for_each(|writer| {
        let probe = &writer.probe;
        if probe.rights.is_empty() {
            drill.write(writer);
            return;
        }
        let token = drill.cluster.token(&format!("revoked-{}", probe.name), &probe.rights);
        retry(&format!("{}: write", probe.name), || drill.try_write(writer, &token));
        let call = probe.has("follow").then(|| follow(&drill, writer, &token));
        drill.cluster.admin(&format!("token revoke {token}"));
        call.into_iter().for_each(|call| assert_ends(&drill, writer, call));
        // A follower may hear of the revocation a moment later.
        retry(&format!("{}: a denied write", probe.name), || {
            let round = writer.next_round();
            let ran = drill.call(writer, "write", &token, &round).finish();
            if ran.code == DENIED { Ok(()) } else { Err(failure(&ran)) }
        });
    });
    drill.check();
}

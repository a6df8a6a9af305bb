//! The daemon in `crates/net/compute/daemon/fixtures/counter.wat`, and the same one in Rust, as a node runs
//! them.

use std::path::Path;
use std::process::Command;

use net_daemon::{Control, Event, Health, wire};
use net_wasm::{Instance, Level, Module};

use crate::{ENGINE, start};

const COUNTER: &[u8] = include_bytes!("../../../daemon/fixtures/counter.wat");

fn counter() -> Instance {
    start(&ENGINE.load_trusted(COUNTER).unwrap()).0
}

/// Sends events, and returns the only output of each.
fn process(instance: &mut Instance, data: &[&[u8]]) -> Vec<String> {
    let events: Vec<_> =
        data.iter().zip(0..).map(|(data, sequence)| Event { input: 0, sequence, data }).collect();
    let answer = instance.call(wire::PROCESS, &wire::encode_events(&events)).unwrap();
    let results = wire::decode_results(&answer, events.len()).unwrap();
    let outputs = results.into_iter().map(|result| result.unwrap());
    outputs.map(|outputs| String::from_utf8(outputs.concat()).unwrap()).collect()
}

/// Counts events with two instances, of which the second continues where the first one was.
fn count_across_a_restart(module: &Module) {
    let mut first = start(module).0;
    assert_eq!(process(&mut first, &[]), [""; 0]);
    assert_eq!(process(&mut first, &[b"", b"7", &[0xff; 100_000]]), ["1", "2", "3"]);
    let answer = first.call(wire::SNAPSHOT, b"").unwrap();
    let state = wire::decode_state(&answer).unwrap();
    assert_eq!(state, 3_u64.to_le_bytes());

    let mut second = start(module).0;
    wire::decode_done(&second.call(wire::RESTORE, state).unwrap()).unwrap();
    assert_eq!(process(&mut second, &[b"x"]), ["4"]);
    wire::decode_done(&second.call(wire::RESTORE, b"").unwrap()).unwrap();
    assert_eq!(process(&mut second, &[b"x"]), ["1"]);
    let error = wire::decode_done(&second.call(wire::RESTORE, b"abc").unwrap()).unwrap_err();
    assert_eq!(error.to_string(), "the daemon failed: the state has 8 bytes, or none");
}

#[test]
fn events_are_counted_across_a_restart() {
    count_across_a_restart(&ENGINE.load_trusted(COUNTER).unwrap());
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_daemon_in_rust_does_the_same() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../..");
    let built = Command::new(root.join("examples/guests/build")).arg("counter").output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let path = String::from_utf8(built.stdout).unwrap();
    let module = ENGINE.load_trusted(&std::fs::read(path.trim_end()).unwrap()).unwrap();
    count_across_a_restart(&module);

    let (mut instance, node) = start(&module);
    process(&mut instance, &[&b"x"[..]; 10_000]);
    let control = wire::encode_control(Control::Shutdown { grace_ms: 100 });
    wire::decode_done(&instance.call(wire::CONTROL, &control).unwrap()).unwrap();
    assert_eq!(node.logs(), [(Level::Info, "counted 10000 events".into())]);
    let answer = instance.call(wire::PROCESS, b"no batch").unwrap();
    let error = wire::decode_results(&answer, 1).unwrap_err();
    assert_eq!(error.to_string(), "the daemon failed: the message ends too early");
}

#[test]
fn the_largest_batches_work() {
    let mut instance = counter();
    let state = (u64::MAX - 10_000).to_le_bytes();
    wire::decode_done(&instance.call(wire::RESTORE, &state).unwrap()).unwrap();
    let outputs = process(&mut instance, &[&[1; 1_600][..]; 10_000]);
    assert_eq!((outputs.len(), &*outputs[9_999]), (10_000, &*u64::MAX.to_string()));
    let events = [Event { input: 0, sequence: 0, data: b"" }; 10_001];
    let answer = instance.call(wire::PROCESS, &wire::encode_events(&events)).unwrap();
    let error = wire::decode_results(&answer, events.len()).unwrap_err();
    assert_eq!(error.to_string(), "the daemon failed: a batch has at most 10000 events");
}

#[test]
fn the_counter_is_healthy_and_takes_orders() {
    let mut instance = counter();
    let status = wire::decode_status(&instance.call(wire::HEALTH, b"").unwrap());
    assert_eq!(status, Ok(wire::Status { health: Health::Healthy, saturation: 0.0 }));
    let control = wire::encode_control(Control::Shutdown { grace_ms: 100 });
    assert_eq!(wire::decode_done(&instance.call(wire::CONTROL, &control).unwrap()), Ok(()));
}

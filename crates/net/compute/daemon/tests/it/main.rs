//! Daemons in the test host, as an author uses it.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use net_daemon::testing::TestHost;
use net_daemon::{
    DaemonError, Event, MAX_OUTPUT_BYTES, MAX_OUTPUTS, MeshDaemon, Outputs, register_daemon,
};

/// Repeats each event as often as its first byte says, with the number of events so far.
#[derive(Default)]
struct Echo {
    events: u8,
}

impl MeshDaemon for Echo {
    fn process(&mut self, event: &Event<'_>, out: &mut Outputs) -> Result<(), DaemonError> {
        self.events += 1;
        let invalid = || DaemonError::DropEvent("an event without a first byte".into());
        let (times, rest) = event.data.split_first().ok_or_else(invalid)?;
        for _ in 0..usize::from(*times) * 16 {
            out.send([rest, &[self.events]].concat());
        }
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        vec![self.events]
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DaemonError> {
        self.events = *state.first().ok_or("an empty state")?;
        Ok(())
    }
}

register_daemon!(Echo);

#[test]
fn a_dropped_event_has_no_outputs_and_the_next_one_follows() {
    let mut host = TestHost::new(Echo::default());
    assert_eq!(host.send(b"").unwrap_err().to_string(), "an event without a first byte");
    assert_eq!(host.send(b"\x01a").unwrap(), vec![b"a\x02"; 16]);
    host.restart().unwrap();
    assert_eq!((host.state(), host.send(b"\x00")), (vec![2], Ok(Vec::new())));
}

#[test]
fn too_many_outputs_are_an_error() {
    let mut host = TestHost::new(Echo::default());
    assert_eq!(host.send(&[64]).unwrap().len(), MAX_OUTPUTS);
    assert!(host.send(&[65]).unwrap_err().to_string().contains("1024 outputs"));
    // Each output is one byte shorter than the limit allows for 16 of them, and one longer.
    let most = vec![1; MAX_OUTPUT_BYTES / 16];
    assert_eq!(host.send(&most).unwrap().len(), 16);
    assert!(host.send(&[&most[..], b"x"].concat()).unwrap_err().to_string().contains("8 MiB"));
}

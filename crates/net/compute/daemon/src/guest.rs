//! The guest side of a daemon's WebAssembly module: the functions behind its exports.
//!
//! The host allocates memory with `reserve`, writes the input there, and calls an export with the address and
//! length. The export returns the address of its reply in the upper half of the result, and the length in the
//! lower half.
//!
//! Invariants:
//! - The guest owns all its memory, and the host copies.
//! - A reply stays valid until the next call.
//! - The guest reads only the buffer that it reserved, so it needs no `unsafe`.

use std::sync::{Mutex, PoisonError};

use crate::log::{HostLog, address, use_host};
use crate::{DaemonError, MeshDaemon, daemon, wire};

/// A daemon and the memory that it shares with the host. For [`register_daemon!`](crate::register_daemon)
/// alone.
pub struct Guest<D> {
    log: HostLog,
    state: Mutex<Option<State<D>>>,
}

struct State<D> {
    daemon: D,
    input: Vec<u8>,
    answer: Vec<u8>,
}

impl<D: MeshDaemon + Default> Guest<D> {
    /// A guest that makes its daemon at the first call.
    pub const fn new(log: HostLog) -> Self {
        Self { log, state: Mutex::new(None) }
    }

    fn with<T>(&self, act: impl FnOnce(&mut State<D>) -> T) -> T {
        // A panic ends the module, so that the lock is free and whole at each call.
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        act(state.get_or_insert_with(|| {
            use_host(self.log);
            State { daemon: D::default(), input: Vec::new(), answer: Vec::new() }
        }))
    }

    /// Returns the address of a buffer for the next input, or 0 if there is no memory for it.
    pub fn reserve(&self, len: i32) -> i32 {
        self.with(|state| {
            // At least one byte, so that the address is one of real memory.
            let len = (len as u32 as usize).max(1);
            state.answer = Vec::new();
            if let Some(more) = len.checked_sub(state.input.len()) {
                if state.input.try_reserve_exact(more).is_err() {
                    return 0;
                }
                state.input.resize(len, 0);
            }
            address(state.input.as_mut_ptr())
        })
    }

    fn answer(&self, at: i32, len: i32, act: fn(&mut D, &[u8]) -> Vec<u8>) -> i64 {
        self.with(|state| {
            let len = len as u32 as usize;
            let is_ours = len == 0 || at == address(state.input.as_ptr());
            state.answer = match state.input.get(..len).filter(|_| is_ours) {
                Some(input) => act(&mut state.daemon, input),
                None => wire::encode_error("the input is not where the module reserved memory"),
            };
            let at = address(state.answer.as_ptr()) as u32;
            (u64::from(at) << 32 | state.answer.len() as u64) as i64
        })
    }

    /// `daemon_process`.
    pub fn process(&self, at: i32, len: i32) -> i64 {
        self.answer(at, len, process)
    }

    /// `daemon_snapshot`.
    pub fn snapshot(&self, at: i32, len: i32) -> i64 {
        self.answer(at, len, |daemon, _| wire::encode_state(&daemon.snapshot()))
    }

    /// `daemon_restore`.
    pub fn restore(&self, at: i32, len: i32) -> i64 {
        self.answer(at, len, |daemon, state| match daemon.restore(state) {
            Ok(()) => wire::encode_done(),
            Err(error) => wire::encode_error(&error.to_string()),
        })
    }

    /// `daemon_health`.
    pub fn health(&self, at: i32, len: i32) -> i64 {
        self.answer(at, len, |daemon, _| {
            let health = daemon.health();
            let saturation = daemon.saturation();
            wire::encode_status(&wire::Status { health, saturation })
        })
    }

    /// `daemon_control`.
    pub fn control(&self, at: i32, len: i32) -> i64 {
        self.answer(at, len, |daemon, input| match wire::decode_control(input) {
            Ok(control) => {
                daemon.on_control(control);
                wire::encode_done()
            }
            Err(error) => wire::encode_error(&error.to_string()),
        })
    }
}

fn process(daemon: &mut impl MeshDaemon, input: &[u8]) -> Vec<u8> {
    match wire::decode_events(input) {
        Ok(events) => {
            let mut results = Vec::with_capacity(events.len());
            for event in &events {
                match daemon::process(daemon, event) {
                    Err(DaemonError::Crash(reason)) => return wire::encode_error(&reason),
                    result => results.push(result),
                }
            }
            wire::encode_results(&results)
        }
        Err(error) => wire::encode_error(&error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Control, Event, Health, Outputs};

    /// Repeats the bytes of events that are not empty. Its state is the last control.
    #[derive(Default)]
    struct Echo(Vec<u8>);

    impl MeshDaemon for Echo {
        fn process(&mut self, event: &Event<'_>, out: &mut Outputs) -> Result<(), DaemonError> {
            event.data.first().ok_or(DaemonError::DropEvent("empty".into()))?;
            out.send(event.data);
            Ok(())
        }

        fn snapshot(&self) -> Vec<u8> {
            self.0.clone()
        }

        fn restore(&mut self, state: &[u8]) -> Result<(), DaemonError> {
            self.0 = state.to_vec();
            if state == b"bad" { Err("bad state".into()) } else { Ok(()) }
        }

        fn on_control(&mut self, control: Control) {
            self.0 = wire::encode_control(control);
        }
    }

    type Export = fn(&Guest<Echo>, i32, i32) -> i64;

    /// Calls an export as a host does.
    fn call(guest: &Guest<Echo>, export: Export, input: &[u8]) -> Vec<u8> {
        let at = guest.reserve(input.len() as i32);
        let len = input.len();
        guest.with(|state| state.input[..len].copy_from_slice(input));
        let result = export(guest, at, len as i32);
        let answer = guest.with(|state| state.answer.clone());
        let at = guest.with(|state| address(state.answer.as_ptr()));
        assert_eq!(((result >> 32) as i32, result as u32 as usize), (at, answer.len()));
        answer
    }

    #[test]
    fn exports_take_and_give_what_the_host_does() {
        let guest = Guest::<Echo>::new(|_, _, _| ());
        let data: [&[u8]; 3] = [b"a", b"", b"bc"];
        let events = data.map(|data| Event { input: 0, sequence: 0, data });
        let answer = call(&guest, Guest::process, &wire::encode_events(&events));
        let expected =
            vec![Ok(vec![&b"a"[..]]), Err(DaemonError::DropEvent("empty".into())), Ok(vec![b"bc"])];
        assert_eq!(wire::decode_results(&answer, 3), Ok(expected));

        let control = wire::encode_control(Control::DrainFinish);
        assert_eq!(wire::decode_done(&call(&guest, Guest::control, &control)), Ok(()));
        let state = call(&guest, Guest::snapshot, b"");
        assert_eq!(wire::decode_state(&state), Ok(&control[..]));
        assert_eq!(wire::decode_done(&call(&guest, Guest::restore, b"good")), Ok(()));
        let status = wire::Status { health: Health::Healthy, saturation: 0.0 };
        assert_eq!(wire::decode_status(&call(&guest, Guest::health, b"")), Ok(status));
    }

    #[test]
    fn errors_are_answers() {
        let guest = Guest::<Echo>::new(|_, _, _| ());
        let is_error = |answer: Vec<u8>| {
            matches!(wire::decode_state(&answer), Err(wire::WireError::Daemon(_)))
        };
        assert!(is_error(call(&guest, Guest::process, b"no batch")));
        assert!(is_error(call(&guest, Guest::control, b"")));
        assert!(is_error(call(&guest, Guest::restore, b"bad")));
        // An input that is not where the module reserved memory, or longer than that.
        let at = guest.reserve(4);
        for (at, len) in [(at + 1, 4), (at, 100), (at, -1)] {
            guest.snapshot(at, len);
            assert!(is_error(guest.with(|state| state.answer.clone())));
        }
    }
}

//! The part of WASI Preview 1 that runtimes of languages need: clocks, random numbers and output.
//!
//! Go's and C's libraries import the functions for files and sockets even if a program uses none. So all other
//! functions link too, and fail with `EBADF`. Layouts and numbers are those of
//! <https://github.com/WebAssembly/WASI/blob/main/legacy/preview1/docs.md>.
//!
//! Invariant: with [`Host::is_deterministic`](crate::Host::is_deterministic), each answer depends only on the
//! instance's earlier calls. No function blocks: a sleep advances the monotonic clock, and returns.

use std::time::{Instant, SystemTime};

use net_types::limits::MAX_WASM_LOG_BYTES;
use rand_core::{OsRng, RngCore};
use wasmtime::{Caller, Val};

use crate::limits::MAX_WASI_LIST_ITEMS;
use crate::state::{State, range};
use crate::{Level, WasmError};

pub(crate) const MODULE: &str = "wasi_snapshot_preview1";
const EBADF: i32 = 8;
const EINVAL: i32 = 28;
/// The fixed wall clock: 2000-01-01T00:00:00Z, in nanoseconds.
const FIXED_TIME: u64 = 946_684_800_000_000_000;
/// Bytes of a subscription and of an event of `poll_oneoff`.
const POLL_BYTES: (usize, usize) = (48, 32);

/// The clocks, random numbers and unfinished line of one instance.
pub(crate) struct Wasi {
    /// The start of the real monotonic clock; `None` for fixed clocks.
    started: Option<Instant>,
    /// Nanoseconds that sleeps and readings have added to the monotonic clock.
    skipped: u64,
    random: blake3::OutputReader,
    line: Vec<u8>,
}

impl Wasi {
    pub(crate) fn new(is_deterministic: bool) -> Self {
        let mut seed = [0; 32];
        if !is_deterministic {
            OsRng.fill_bytes(&mut seed);
        }
        let random = blake3::Hasher::new_keyed(&seed).finalize_xof();
        Self {
            started: (!is_deterministic).then(Instant::now),
            skipped: 0,
            random,
            line: Vec::new(),
        }
    }

    fn time(&mut self, clock: i32) -> u64 {
        // Go's runtime needs a monotonic clock that is not zero, and advances.
        self.skipped = self.skipped.saturating_add(1);
        match (clock, self.started) {
            (0, None) => FIXED_TIME,
            (0, Some(_)) => SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64,
            (_, started) => {
                self.skipped.saturating_add(started.map_or(0, |at| at.elapsed().as_nanos() as u64))
            }
        }
    }
}

/// Answers any function of WASI.
pub(crate) fn call(
    mut caller: Caller<'_, State>,
    name: &str,
    values: &[Val],
) -> wasmtime::Result<i32> {
    let (memory, state) = crate::imports::memory(&mut caller)?.data_and_store_mut(&mut caller);
    let arguments: Vec<i32> = values.iter().map(|value| value.i32().unwrap_or_default()).collect();
    match (name, &arguments[..]) {
        ("args_sizes_get" | "environ_sizes_get", &[count, bytes]) => {
            put(memory, count, &[0; 4])?;
            put(memory, bytes, &[0; 4])?;
        }
        ("args_get" | "environ_get" | "sched_yield", _) => {}
        ("clock_res_get", &[_, to]) => put(memory, to, &1_u64.to_le_bytes())?,
        ("clock_time_get", &[clock, _, to]) => {
            put(memory, to, &state.wasi().time(clock).to_le_bytes())?;
        }
        ("random_get", &[to, len]) => {
            let target = range(memory, to, len)?;
            state.wasi().random.fill(&mut memory[target]);
        }
        // A character device without rights to seek counts as a terminal, so libraries write each line at once.
        ("fd_fdstat_get", &[0..=2, to]) => {
            put(memory, to, &std::array::from_fn::<u8, 24, _>(|at| if at == 0 { 2 } else { 0 }))?;
        }
        ("fd_write" | "poll_oneoff", &[_, _, count, _]) if count as u32 > MAX_WASI_LIST_ITEMS => {
            return Ok(EINVAL);
        }
        ("fd_write", &[file @ (1 | 2), parts, count, to]) => {
            let written =
                write(memory, state, file == 2, &memory[range(memory, parts, count * 8)?])?;
            put(memory, to, &written.to_le_bytes())?;
        }
        ("poll_oneoff", &[from, to, count, count_to]) => {
            let events =
                poll(state.wasi(), &memory[range(memory, from, count * POLL_BYTES.0 as i32)?]);
            put(memory, to, &events)?;
            put(memory, count_to, &count.to_le_bytes())?;
        }
        ("proc_exit", &[code]) => {
            return Err(wasmtime::Error::msg(format!("the module exited with code {code}")));
        }
        _ => return Ok(EBADF),
    }
    Ok(0)
}

fn put(memory: &mut [u8], address: i32, bytes: &[u8]) -> Result<(), WasmError> {
    let target = range(memory, address, bytes.len() as i32)?;
    memory[target].copy_from_slice(bytes);
    Ok(())
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    std::array::from_fn(|at| bytes[offset + at])
}

/// Logs each complete line. Returns how many bytes it has taken: a short write bounds the work of one call.
fn write(
    memory: &[u8],
    state: &mut State,
    is_stderr: bool,
    parts: &[u8],
) -> Result<u32, WasmError> {
    let mut written = 0;
    for part in parts.chunks_exact(8) {
        let [address, len] = [0, 4].map(|offset| i32::from_le_bytes(field(part, offset)));
        for byte in memory[range(memory, address, len)?].iter().take(MAX_WASM_LOG_BYTES - written) {
            written += 1;
            let line = &mut state.wasi().line;
            if *byte == b'\n' {
                let text = String::from_utf8_lossy(&std::mem::take(line)).into_owned();
                // The message of a panic becomes the reason of the trap that follows.
                let is_panic = state.last_error.is_none()
                    && (text.contains("panic") || text.starts_with("fatal"));
                let level = if is_stderr && is_panic { Level::Error } else { Level::Info };
                state.log(level, &text[..text.floor_char_boundary(MAX_WASM_LOG_BYTES)]);
            } else if line.len() < MAX_WASM_LOG_BYTES {
                line.push(*byte);
            }
        }
    }
    Ok(written as u32)
}

/// The events for subscriptions: each timer has expired, and each file is invalid.
fn poll(wasi: &mut Wasi, subscriptions: &[u8]) -> Vec<u8> {
    let mut events = Vec::new();
    for subscription in subscriptions.chunks_exact(POLL_BYTES.0) {
        let mut event = [0; POLL_BYTES.1];
        event[..8].copy_from_slice(&subscription[..8]);
        event[10] = subscription[8];
        if subscription[8] == 0 {
            let is_absolute = subscription[40] & 1 == 1;
            let now = if is_absolute { wasi.time(subscription[16].into()) } else { 0 };
            let sleep = u64::from_le_bytes(field(subscription, 24)).saturating_sub(now);
            wasi.skipped = wasi.skipped.saturating_add(sleep);
        } else {
            event[8] = EBADF as u8;
        }
        events.extend(event);
    }
    events
}

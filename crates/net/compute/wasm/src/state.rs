//! The host's state for one instance, apart from the module's memory.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use net_types::limits::MAX_WASM_LOG_BYTES;
use wasmtime::{Memory, ResourceLimiter};

use crate::limits::WASM_LOGS_PER_SEC;
use crate::wasi::Wasi;
use crate::{Host, Level, WasmError};

pub(crate) struct State {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) memory: Option<Memory>,
    /// The last reply of the host, until the module reads it.
    pub(crate) reply: Vec<u8>,
    /// The last error that the module logged in this call: the text of a panic, if it ends in one.
    pub(crate) last_error: Option<String>,
    /// Whether the module was refused memory in this call.
    pub(crate) was_refused: bool,
    /// When the present call has taken too long; `None` if its time is longer than a clock can tell.
    pub(crate) ends: Option<Instant>,
    max_memory: usize,
    logs: LogRate,
    wasi: Option<Wasi>,
}

struct LogRate {
    since: Instant,
    messages: u32,
}

impl State {
    pub(crate) fn new(host: Arc<dyn Host>, max_memory: usize) -> Self {
        Self {
            host,
            memory: None,
            reply: Vec::new(),
            last_error: None,
            was_refused: false,
            ends: None,
            max_memory,
            wasi: None,
            logs: LogRate { since: Instant::now(), messages: 0 },
        }
    }

    pub(crate) fn wasi(&mut self) -> &mut Wasi {
        self.wasi.get_or_insert_with(|| Wasi::new(self.host.is_deterministic()))
    }

    /// Whether the present call must end.
    pub(crate) fn is_over(&self) -> bool {
        self.ends.is_some_and(|ends| Instant::now() >= ends) || self.host.is_ended()
    }

    /// Passes a message on, unless the module logs too much.
    pub(crate) fn log(&mut self, level: Level, text: &str) {
        if level == Level::Error {
            self.last_error = Some(text.into());
        }
        if self.logs.since.elapsed() >= Duration::from_secs(1) {
            let dropped = self.logs.messages.saturating_sub(WASM_LOGS_PER_SEC);
            if dropped > 0 {
                self.host.log(Level::Warn, &format!("{dropped} messages were dropped"));
            }
            self.logs = LogRate { since: Instant::now(), messages: 0 };
        }
        self.logs.messages = self.logs.messages.saturating_add(1);
        if self.logs.messages <= WASM_LOGS_PER_SEC {
            self.host.log(level, text);
        }
    }
}

impl ResourceLimiter for State {
    fn memory_growing(
        &mut self,
        _: usize,
        desired: usize,
        _: Option<usize>,
    ) -> wasmtime::Result<bool> {
        self.was_refused |= desired > self.max_memory;
        Ok(desired <= self.max_memory)
    }

    fn table_growing(&mut self, _: usize, _: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        // The pool bounds tables.
        Ok(true)
    }
}

/// Where bytes lie that a module named, if all of them are in its memory.
pub(crate) fn range(memory: &[u8], address: i32, len: i32) -> Result<Range<usize>, WasmError> {
    // Addresses and lengths are unsigned; the type of WebAssembly has no sign.
    let address = address as u32;
    let len = len as u32;
    let end = u64::from(address) + u64::from(len);
    if end > memory.len() as u64 {
        return Err(WasmError::Bounds { address, len });
    }
    Ok(address as usize..end as usize)
}

/// The beginning of a message that fits into the log. A character that is cut goes too.
pub(crate) fn log_text(message: &[u8]) -> Result<&str, WasmError> {
    let cut = &message[..message.len().min(MAX_WASM_LOG_BYTES)];
    match std::str::from_utf8(cut) {
        Ok(text) => Ok(text),
        Err(error) if error.error_len().is_none() && cut.len() < message.len() => {
            Ok(std::str::from_utf8(&cut[..error.valid_up_to()]).unwrap_or_default())
        }
        Err(_) => Err(WasmError::NotText),
    }
}

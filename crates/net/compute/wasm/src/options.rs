//! Settings of engines and instances.

use std::path::PathBuf;
use std::time::Duration;

use crate::limits::{
    MAX_WASM_INSTANCES, WASM_CALL_TIME, WASM_COMPILE_MEMORY_BYTES, WASM_COMPILE_TIME,
    WASM_MEMORY_BYTES,
};

/// Settings of an engine.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Folder for compiled modules, of which no other user may have a part. Without it each start compiles them
    /// again, which takes about 2 s for each MiB.
    pub cache: Option<PathBuf>,
    /// Instances that run at one time.
    pub instances: u32,
    /// What compiles modules, and its limits.
    pub compiler: CompilerOptions,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self { cache: None, instances: MAX_WASM_INSTANCES, compiler: CompilerOptions::default() }
    }
}

/// The child process that compiles a module. Large modules get more time and memory, as `limits` says.
#[derive(Clone, Debug)]
pub struct CompilerOptions {
    /// A program of the same build that calls `run_compiler`; by default this program. The engine runs the
    /// machine code that it answers with, so it must be as trusted as this program.
    pub program: Option<PathBuf>,
    /// Its processor time.
    pub time: Duration,
    /// Its memory, in bytes.
    pub memory_bytes: u64,
}

impl Default for CompilerOptions {
    fn default() -> Self {
        Self { program: None, time: WASM_COMPILE_TIME, memory_bytes: WASM_COMPILE_MEMORY_BYTES }
    }
}

/// What an instance may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Its memory, in bytes.
    pub memory_bytes: usize,
    /// The time of one call, the host's functions included.
    pub call_time: Duration,
    /// Units of computation in one call, about one for each instruction. Unlike time, they end equal calls at
    /// the same point on every machine.
    pub fuel: Option<u64>,
}

impl Default for Limits {
    /// 256 MiB of memory, a second for each call, and any number of instructions.
    fn default() -> Self {
        Self { memory_bytes: WASM_MEMORY_BYTES, call_time: WASM_CALL_TIME, fuel: None }
    }
}

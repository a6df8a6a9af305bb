//! The compiler's own process.
//!
//! The parent enforces the limits. The kernel has wider ones, for a parent that is frozen.
//!
//! Invariant: the process reads nothing of the module before it has limits and is sure to end with its parent.

use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fs};

use rustix::process::{self, Resource, Rlimit, Signal};

use super::{READY, REJECTED, VERB};
use crate::engine::settings;
use crate::limits::MAX_WASM_ERROR_BYTES;

/// Whether `main` calls [`run_compiler`]. Any other program would do its usual work a second time.
static IS_AVAILABLE: AtomicBool = AtomicBool::new(false);

/// Compiles a module and returns an exit code, if this process was started for that. A program that loads
/// modules calls this first in `main`, and ends with the code if there is one.
pub fn run_compiler() -> Option<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    if arguments.next().is_none_or(|verb| verb != VERB) {
        IS_AVAILABLE.store(true, Ordering::Relaxed);
        return None;
    }
    let numbers: Option<Vec<u64>> = arguments.map(|word| word.to_str()?.parse().ok()).collect();
    let Some(&[parent, seconds, memory_bytes]) = numbers.as_deref() else {
        return Some(ExitCode::FAILURE);
    };
    let ended = confine(parent, seconds, memory_bytes).and_then(|()| compile());
    Some(ended.unwrap_or(ExitCode::FAILURE))
}

/// Whether this program can load the modules of others: it has the runtime, and calls [`run_compiler`].
pub fn is_available() -> bool {
    IS_AVAILABLE.load(Ordering::Relaxed)
}

fn confine(parent: u64, seconds: u64, memory_bytes: u64) -> io::Result<()> {
    process::set_parent_process_death_signal(Some(Signal::KILL))?;
    if process::getppid().is_none_or(|found| found.as_raw_pid() as u64 != parent) {
        return Err(io::Error::other("the parent has ended"));
    }
    // Neither is needed to compile. A machine without memory is to kill this process, and not the node.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    let _ = rustix::thread::set_name(c"wasm-compiler");
    lower(Resource::Core, 0, 0)?;
    lower(Resource::Cpu, seconds.saturating_add(2), seconds.saturating_add(4))?;
    // This limit counts addresses, of which allocators and growing lists take more than they use.
    let data = data_bytes()?.saturating_add(memory_bytes.saturating_mul(2));
    lower(Resource::Data, data, data)
}

fn lower(resource: Resource, soft: u64, hard: u64) -> io::Result<()> {
    let most = process::getrlimit(resource).maximum.unwrap_or(u64::MAX);
    let limit = Rlimit { current: Some(soft.min(most)), maximum: Some(hard.min(most)) };
    Ok(process::setrlimit(resource, limit)?)
}

/// The writable addresses that the process has already.
fn data_bytes() -> io::Result<u64> {
    let text = fs::read_to_string("/proc/self/statm")?;
    let pages = text.split(' ').nth(5).and_then(|pages| pages.parse::<u64>().ok());
    Ok(pages.ok_or(io::ErrorKind::InvalidData)? * rustix::param::page_size() as u64)
}

fn compile() -> io::Result<ExitCode> {
    // With one thread, a module needs the same memory on all machines, and the node keeps the other cores.
    let engine = wasmtime::Engine::new(settings().parallel_compilation(false));
    let engine = engine.map_err(|error| io::Error::other(error.to_string()))?;
    let mut module = Vec::new();
    let mut output = io::stdout().lock();
    io::stdin().read_to_end(&mut module)?;
    output.write_all(READY).and_then(|()| output.flush())?;
    let compiled = match catch_unwind(AssertUnwindSafe(|| engine.precompile_module(&module))) {
        Ok(compiled) => compiled.map_err(|error| format!("{error:#}")),
        Err(_) => Err("the compiler has a fault that this module triggers".to_owned()),
    };
    let (answer, code) = match &compiled {
        Ok(code) => (&code[..], ExitCode::SUCCESS),
        // An error in a text quotes its whole line.
        Err(text) => {
            let len = text.floor_char_boundary(MAX_WASM_ERROR_BYTES);
            (&text.as_bytes()[..len], ExitCode::from(REJECTED))
        }
    };
    output.write_all(answer).and_then(|()| output.flush())?;
    Ok(code)
}

//! Compiles a module in a child process, and ends the child at its limits.
//!
//! A small module can make the compiler use any amount of time and memory, and a thread cannot be stopped.
//! The child is this program, started again with [`VERB`]:
//!
//! ```text
//! arguments   VERB · parent's process id · seconds of processor time · bytes of memory
//! input       the module
//! output      READY · machine code (exit code 0), or READY · why it is no module (exit code REJECTED)
//! ```
//!
//! Invariants: the child has ended when [`compile`] returns; the module is blamed only for what happens after
//! `READY`; time is processor time, so a busy machine rejects no module.

use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use rustix::process::Signal;

use crate::engine::Code;
use crate::limits::{
    WASM_CODE_BYTES, WASM_CODE_FACTOR, WASM_COMPILE_MEMORY_FACTOR, WASM_COMPILE_TIME_PER_MIB,
    WASM_COMPILE_WALL_TIME_FACTOR, WASM_TICK,
};
use crate::{CompilerOptions, WasmError};

pub(crate) mod child;

/// The first argument of a program that is started as the compiler.
const VERB: &str = "compile-webassembly";
/// The compiler has set its limits and has read the module.
const READY: &[u8] = b"net-wasm compiler 1\n";
/// Exit code: the input is no usable module.
const REJECTED: u8 = 65;
/// The program that runs, even if an upgrade has replaced or removed its file.
const THIS_PROGRAM: &str = "/proc/self/exe";

/// What compiling one module may use, or has used.
#[derive(Clone, Copy, Default)]
struct Cost {
    time: Duration,
    memory_bytes: u64,
}

impl Cost {
    fn allowed(options: &CompilerOptions, module: &[u8]) -> Self {
        let len = module.len() as u64;
        let more_time = WASM_COMPILE_TIME_PER_MIB.mul_f64(len as f64 / f64::from(1 << 20));
        Self {
            time: options.time.saturating_add(more_time),
            memory_bytes: options.memory_bytes.saturating_add(len * WASM_COMPILE_MEMORY_FACTOR),
        }
    }

    /// What a process has used so far. The fields are those of proc_pid_stat(5).
    fn of(process: u32) -> Option<Self> {
        let text = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        let fields: Vec<&str> = text.rsplit_once(") ")?.1.split(' ').collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        let ticks = field(14)? + field(15)?;
        Some(Self {
            time: Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second()),
            memory_bytes: field(24)? * rustix::param::page_size() as u64,
        })
    }

    fn out_of_time(self) -> WasmError {
        WasmError::CompileLimit(format!("more than {} s of processor time", self.time.as_secs()))
    }

    fn out_of_memory(self) -> WasmError {
        WasmError::CompileLimit(format!("more than {} MiB of memory", self.memory_bytes >> 20))
    }
}

/// A compiler. Dropping it ends the process.
struct Process {
    child: Child,
    allowed: Cost,
    /// The most memory that it was seen with.
    peak_bytes: u64,
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process is gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Compiles a module. Blocks; asks `is_cancelled` every few milliseconds.
pub(crate) fn compile(
    options: &CompilerOptions,
    module: &[u8],
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Code, WasmError> {
    let program = match &options.program {
        Some(program) => program,
        None if child::is_available() => Path::new(THIS_PROGRAM),
        None => return Err(WasmError::NoCompiler),
    };
    let max_bytes = WASM_CODE_BYTES + module.len() * WASM_CODE_FACTOR;
    // The kernel ends the child when the thread that started it ends, so this thread also waits for it.
    thread::scope(|scope| {
        let mut process = Process::start(program, Cost::allowed(options, module))?;
        let pipes = process.child.stdin.take().zip(process.child.stdout.take());
        let (input, output) = pipes.ok_or_else(|| trouble("the compiler has no pipes"))?;
        let (sender, answer) = channel();
        let talk = move || drop(sender.send(exchange(input, output, module, max_bytes)));
        let talking = thread::Builder::new().name("wasm-compiler".into()).spawn_scoped(scope, talk);
        talking.map_err(|error| trouble(format!("cannot start a thread: {error}")))?;
        let (status, output) = process.watch(&answer, is_cancelled)?;
        process.judge(status, output)
    })
}

fn trouble(reason: impl Into<String>) -> WasmError {
    WasmError::Machine(reason.into())
}

/// Sends the module, and reads all that the compiler writes.
fn exchange(
    mut input: ChildStdin,
    output: ChildStdout,
    module: &[u8],
    max_bytes: usize,
) -> Result<Vec<u8>, WasmError> {
    // A compiler that does not read has ended, and its status says why.
    let _ = input.write_all(module);
    drop(input);
    let mut answer = Vec::new();
    let read = output.take(max_bytes as u64 + 1).read_to_end(&mut answer);
    read.map_err(|error| trouble(format!("cannot read from the compiler: {error}")))?;
    if answer.len() > max_bytes {
        let needs = format!("more than {} MiB for its machine code", max_bytes >> 20);
        return Err(WasmError::CompileLimit(needs));
    }
    Ok(answer)
}

impl Process {
    fn start(program: &Path, allowed: Cost) -> Result<Self, WasmError> {
        let numbers = [std::process::id().into(), allowed.time.as_secs(), allowed.memory_bytes];
        let mut command = Command::new(program);
        command.arg(VERB).args(numbers.map(|number| number.to_string()));
        // The environment may hold secrets.
        command.env_clear().envs(env::vars_os().filter(|(name, _)| name == "LD_LIBRARY_PATH"));
        // In a group of its own, Ctrl-C does not reach it.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let failed = |error| trouble(format!("cannot start the compiler: {error}"));
        Ok(Self { child: command.spawn().map_err(failed)?, allowed, peak_bytes: 0 })
    }

    /// Waits until the compiler has ended, or has passed a limit.
    fn watch(
        &mut self,
        answer: &Receiver<Result<Vec<u8>, WasmError>>,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(ExitStatus, Vec<u8>), WasmError> {
        let begun = Instant::now();
        let max_wait = self.allowed.time.saturating_mul(WASM_COMPILE_WALL_TIME_FACTOR);
        loop {
            match answer.recv_timeout(WASM_TICK) {
                // The output ends with the process.
                Ok(output) => {
                    let lost = |error: io::Error| trouble(format!("the compiler is lost: {error}"));
                    return output
                        .and_then(|output| Ok((self.child.wait().map_err(lost)?, output)));
                }
                Err(RecvTimeoutError::Disconnected) => return Err(trouble("the compiler is lost")),
                Err(RecvTimeoutError::Timeout) => {}
            }
            if is_cancelled() {
                return Err(WasmError::Cancelled);
            }
            let used = Cost::of(self.child.id());
            let used = used.ok_or_else(|| trouble("cannot watch the compiler in /proc"))?;
            self.peak_bytes = self.peak_bytes.max(used.memory_bytes);
            if used.memory_bytes > self.allowed.memory_bytes {
                return Err(self.allowed.out_of_memory());
            }
            if used.time > self.allowed.time {
                return Err(self.allowed.out_of_time());
            }
            if begun.elapsed() > max_wait {
                return Err(trouble("the compiler gets too little processor time"));
            }
        }
    }

    /// Says what the end of the compiler means, and whose fault it is.
    fn judge(&self, status: ExitStatus, mut output: Vec<u8>) -> Result<Code, WasmError> {
        if !output.starts_with(READY) {
            return Err(trouble(format!("the compiler did not start ({status})")));
        }
        output.drain(..READY.len());
        let ended_by = |signal: Signal| status.signal() == Some(signal.as_raw());
        match status.code() {
            Some(0) => Ok(Code::trusted(output)),
            Some(code) if code == i32::from(REJECTED) => {
                Err(WasmError::BadModule(String::from_utf8_lossy(&output).into_owned()))
            }
            _ if ended_by(Signal::XCPU) => Err(self.allowed.out_of_time()),
            // An allocation has failed, or the stack is full.
            _ if ended_by(Signal::ABORT) || ended_by(Signal::SEGV) => {
                Err(WasmError::CompileLimit("more memory than the compiler can get".into()))
            }
            // A machine with little memory kills the compiler before its limit. The next one would, too.
            _ if ended_by(Signal::KILL) && self.peak_bytes > self.allowed.memory_bytes / 4 => {
                Err(Cost { memory_bytes: self.peak_bytes, ..self.allowed }.out_of_memory())
            }
            _ => Err(trouble(format!("the compiler has ended ({status})"))),
        }
    }
}

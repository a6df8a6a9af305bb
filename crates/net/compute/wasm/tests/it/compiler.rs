//! Modules that attack the compiler, and compilers that fail.

use std::cell::Cell;
use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use net_wasm::{CompilerOptions, Engine, EngineOptions, Module, WasmError};
use rustix::process::{Pid, Signal, kill_process};

use crate::{ENGINE, start, text};

const PROGRAM: &str = env!("CARGO_BIN_EXE_net-wasm-compiler");

pub(crate) fn real() -> CompilerOptions {
    CompilerOptions { program: Some(PROGRAM.into()), ..CompilerOptions::default() }
}

fn engine(compiler: CompilerOptions) -> Engine {
    Engine::new(EngineOptions { compiler, instances: 1, cache: None }).unwrap()
}

fn load(engine: &Engine, module: &str) -> Result<Module, WasmError> {
    engine.load(module.as_bytes(), std::thread::current().name().unwrap(), &|| false)
}

/// A function whose cost is its blocks times its locals.
fn bomb() -> String {
    let locals = "i32 ".repeat(20_000);
    let blocks = "(block)".repeat(20_000);
    let writes: String = (0..20_000).map(|at| format!("(local.set {at} (i32.const 1))")).collect();
    text("", &format!(r#"(func (export "run") (local {locals}) {blocks} {writes})"#))
}

/// The processes that this thread has started and not yet waited for.
fn children() -> Vec<Pid> {
    let own = rustix::thread::gettid().as_raw_pid();
    let text = fs::read_to_string(format!("/proc/self/task/{own}/children")).unwrap();
    text.split_whitespace().map(|id| Pid::from_raw(id.parse().unwrap()).unwrap()).collect()
}

#[test]
fn the_code_of_the_child_runs_and_its_errors_are_short() {
    let engine = engine(real());
    let echo = r#"(func (export "run") (param i32 i32) (result i64)
        (call $answer (local.get 0) (local.get 1)))"#;
    let (mut instance, _) = start(&load(&engine, &text("", echo)).unwrap());
    assert_eq!(instance.call("run", b"hello").unwrap(), "hello");
    let error = load(&engine, &"é".repeat(100_000)).err().unwrap();
    assert!(matches!(&error, WasmError::BadModule(text) if text.len() <= 1_024), "{error}");
}

#[test]
fn a_module_that_needs_too_much_memory_is_rejected_and_remembered() {
    let engine = engine(CompilerOptions { memory_bytes: 64 << 20, ..real() });
    let error = load(&engine, &bomb()).err().unwrap();
    assert!(error.to_string().contains("MiB of memory") && !error.is_of_machine(), "{error}");
    assert_eq!(children(), []);
    let again = engine.load(bomb().as_bytes(), "", &|| panic!("it is compiled again"));
    assert_eq!(again.err(), Some(error));
    assert!(load(&engine, &text("", "")).is_ok());
}

#[test]
fn a_module_that_needs_too_much_time_is_rejected() {
    let options = CompilerOptions { time: Duration::ZERO, memory_bytes: 16 << 30, ..real() };
    // Large modules get more time, so this one is small: each read looks through all blocks.
    let locals = "i32 ".repeat(2_000);
    let blocks = "block i32.const 0 br_if 0 end ".repeat(2_000);
    let reads: String = (0..2_000).map(|at| format!("local.get {at} drop ")).collect();
    let slow = text("", &format!(r#"(func (export "run") (local {locals}) {blocks} {reads})"#));
    let error = load(&engine(options), &slow).err().unwrap();
    // A very busy machine has another error, with the same words.
    assert!(error.to_string().contains("processor time"), "{error}");
    assert_eq!(children(), []);
}

#[test]
fn cancelling_ends_the_compiler() {
    let error = engine(real()).load(bomb().as_bytes(), "cancel", &|| !children().is_empty()).err();
    assert_eq!((error, children()), (Some(WasmError::Cancelled), vec![]));
}

#[test]
fn trouble_of_the_machine_is_not_blamed_on_the_module() {
    for program in ["/no/such/program", "/bin/true", "/bin/false"] {
        let engine = engine(CompilerOptions { program: Some(program.into()), ..real() });
        let error = load(&engine, &text("", "")).err().unwrap();
        assert!(error.is_of_machine(), "{error}");
    }
    // Someone kills the compiler. The next attempt starts another one.
    let engine = engine(real());
    let kills = Cell::new(0);
    let kill = || {
        for child in children() {
            kill_process(child, Signal::KILL).unwrap();
            kills.set(kills.get() + 1);
        }
        false
    };
    for _ in 0..2 {
        kills.set(0);
        let error = engine.load(bomb().as_bytes(), "killed", &kill).err().unwrap();
        assert!(error.is_of_machine() && kills.get() > 0, "{error}");
    }
}

#[test]
fn a_program_that_is_no_compiler_compiles_nothing() {
    assert!(!net_wasm::is_available());
    assert_eq!(load(&ENGINE, &text("", "")).err(), Some(WasmError::NoCompiler));
}

#[test]
fn the_compiler_ends_with_its_parent() {
    // The shell stays, since it has more to do.
    let script = r#""$0" compile-webassembly $$ 3600 17179869184; true"#;
    let mut parent = Command::new("sh");
    parent.args(["-c", script]).arg(Path::new(PROGRAM));
    let mut parent = parent.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    // A pipe takes so much only if the compiler reads. It then waits for the rest for ever.
    let mut input = parent.stdin.take().unwrap();
    input.write_all(&vec![b' '; 2 << 20]).unwrap();
    parent.kill().unwrap();
    parent.wait().unwrap();
    let mut output = Vec::new();
    parent.stdout.take().unwrap().read_to_end(&mut output).unwrap();
    assert_eq!(output, b"");
}

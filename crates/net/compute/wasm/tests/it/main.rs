//! Modules written by hand: honest, broken and hostile ones.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod cache;
mod compiler;
mod counter;
mod host;
mod lies;
mod limits;
mod wasi;

use std::sync::{Arc, LazyLock, Mutex};

use bytes::Bytes;
use net_wasm::{Engine, EngineOptions, Host, Instance, Level, Limits, Module, Reply, WasmError};

/// All tests share an engine, as all modules of a node do.
static ENGINE: LazyLock<Engine> = LazyLock::new(|| Engine::new(EngineOptions::default()).unwrap());

/// Remembers what a module logs, and answers its calls.
#[derive(Default)]
struct Node {
    logs: Mutex<Vec<(Level, String)>>,
}

impl Node {
    fn logs(&self) -> Vec<(Level, String)> {
        self.logs.lock().unwrap().clone()
    }
}

impl Host for Node {
    fn log(&self, level: Level, text: &str) {
        self.logs.lock().unwrap().push((level, text.into()));
    }

    fn call(&self, function: &str, arguments: &[Bytes]) -> Reply {
        match function {
            "join" => Reply::Found(arguments.concat().into()),
            "absent" => Reply::NotFound,
            "swap" => Reply::Conflict(arguments.first().cloned()),
            "large" => Reply::Found(vec![0; 16 << 20].into()),
            _ => Reply::unknown(function),
        }
    }
}

/// A module with what the calling convention asks for, and more. Its input lies at address 1,024. `$answer`
/// makes a result of an address and a length.
fn text(imports: &str, functions: &str) -> String {
    format!(
        r#"(module
            {imports}
            (memory (export "memory") 1)
            (func (export "aspen_abi_version") (result i32) (i32.const 1))
            (func (export "aspen_reserve") (param i32) (result i32) (i32.const 1024))
            (func $answer (param $address i32) (param $len i32) (result i64)
                (i64.or
                    (i64.shl (i64.extend_i32_u (local.get $address)) (i64.const 32))
                    (i64.extend_i32_u (local.get $len))))
            {functions})"#
    )
}

fn load(text: &str) -> Result<Module, WasmError> {
    ENGINE.load_trusted(text.as_bytes())
}

fn start(module: &Module) -> (Instance, Arc<Node>) {
    let node = Arc::new(Node::default());
    (module.start(node.clone(), Limits::default()).unwrap(), node)
}

/// Starts a module whose export `run` has a body.
fn run(imports: &str, body: &str) -> (Instance, Arc<Node>) {
    let run =
        format!(r#"(func (export "run") (param $in i32) (param $len i32) (result i64) {body})"#);
    start(&load(&text(imports, &run)).unwrap())
}

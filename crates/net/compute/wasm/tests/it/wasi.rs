//! Modules that import WASI, and components.

use std::sync::Arc;

use net_wasm::{Host, Level, Limits, WasmError};

use crate::{ENGINE, load, run, start, text};

const IMPORTS: &str = r#"
    (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
    (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "sock_accept" (func $accept (param i32 i32 i32) (result i32)))"#;

struct Daemon;

impl Host for Daemon {
    fn log(&self, _: Level, _: &str) {}

    fn is_deterministic(&self) -> bool {
        true
    }
}

#[test]
fn only_a_deterministic_host_fixes_the_clock_and_the_seed() {
    let run = r#"(func (export "run") (param i32 i32) (result i64)
        (drop (call $time (i32.const 0) (i64.const 0) (i32.const 0)))
        (drop (call $random (i32.const 8) (i32.const 16)))
        (call $answer (i32.const 0) (i32.const 24)))"#;
    let module = load(&text(IMPORTS, run)).unwrap();
    let fixed =
        || module.start(Arc::new(Daemon), Limits::default()).unwrap().call("run", b"").unwrap();
    let real = || start(&module).0.call("run", b"").unwrap();
    assert_eq!(fixed(), fixed());
    assert_ne!(real()[..8], fixed()[..8]);
    assert_ne!(real()[8..], real()[8..]);
}

#[test]
fn output_is_logged_by_lines_and_there_are_no_files_or_sockets() {
    let body = "(i32.store (i32.const 8) (local.get $in)) (i32.store (i32.const 12) (local.get $len))
        (i32.store8 (i32.const 0) (call $write (i32.const 1) (i32.const 8) (i32.const 1) (i32.const 16)))
        (i32.store8 (i32.const 1) (call $write (i32.const 3) (i32.const 8) (i32.const 1) (i32.const 16)))
        (i32.store8 (i32.const 2) (call $accept (i32.const 3) (i32.const 0) (i32.const 16)))
        (call $answer (i32.const 0) (i32.const 3))";
    let (mut instance, node) = run(IMPORTS, body);
    for part in ["one\ntw", "o\n"] {
        assert_eq!(instance.call("run", part.as_bytes()).unwrap(), [0, 8, 8][..]);
    }
    assert_eq!(node.logs(), [(Level::Info, "one".into()), (Level::Info, "two".into())]);
    let outside = "(i64.extend_i32_u (call $random (i32.const 8) (i32.const -1)))";
    assert!(matches!(run(IMPORTS, outside).0.call("run", b""), Err(WasmError::Bounds { .. })));
}

#[test]
fn a_component_is_named() {
    let error = ENGINE.load_trusted(b"\0asm\x0d\0\x01\0").err().unwrap();
    assert!(error.to_string().contains("it is a component"), "{error}");
}

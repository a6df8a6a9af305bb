//! What modules ask of the node.

use net_wasm::{Level, WasmError};

use crate::run;

/// Calls a function of the host with the input as both arguments, and returns the reply.
fn ask(function: &str, input: &[u8]) -> Vec<u8> {
    let imports = format!(
        r#"(import "aspen" "{function}" (func $ask (param i32 i32 i32 i32) (result i32)))
           (import "aspen" "result_read" (func $read (param i32 i32) (result i32)))"#
    );
    let body = "(local $size i32)
        (local.set $size
            (call $ask (local.get $in) (local.get $len) (local.get $in) (local.get $len)))
        (call $answer (i32.const 4096) (call $read (i32.const 4096) (local.get $size)))";
    run(&imports, body).0.call("run", input).unwrap().to_vec()
}

#[test]
fn replies_arrive_with_their_tags() {
    assert_eq!(ask("join", b"ab"), b"\x01abab");
    assert_eq!(ask("join", b""), b"\x01");
    assert_eq!(ask("absent", b"ab"), b"\x02");
    assert_eq!(ask("swap", b"ab"), b"\x04\x01ab");
    assert!(
        ask("fly", b"").starts_with(b"\x03CAPABILITY_UNAVAILABLE: this node has no function `fly`")
    );
    assert!(ask("large", b"").starts_with(b"\x03RESULT_TOO_LARGE: "));
}

#[test]
fn a_reply_is_read_once_and_only_as_far_as_there_is_space() {
    let imports = r#"(import "aspen" "join" (func $ask (param i32 i32) (result i32)))
        (import "aspen" "result_read" (func $read (param i32 i32) (result i32)))"#;
    let body = "(i32.store (i32.const 0) (call $ask (local.get $in) (local.get $len)))
        (i32.store (i32.const 4) (call $read (i32.const 12) (i32.const 2)))
        (i32.store (i32.const 8) (call $read (i32.const 12) (i32.const 9)))
        (call $answer (i32.const 0) (i32.const 16))";
    let answer = run(imports, body).0.call("run", b"abc").unwrap();
    assert_eq!(*answer, *b"\x04\0\0\0\x02\0\0\0\0\0\0\0\x01a\0\0");
}

const LOG: &str = r#"(import "aspen" "log" (func $log (param i32 i32 i32)))"#;

#[test]
fn the_reason_of_a_panic_is_in_the_error() {
    let (mut instance, node) =
        run(LOG, "(call $log (i32.const 1) (local.get $in) (local.get $len)) unreachable");
    let error = instance.call("run", b"no space for event 7").unwrap_err();
    assert!(matches!(&error, WasmError::Trap { export, .. } if export == "run"), "{error}");
    assert!(error.to_string().contains("no space for event 7 (wasm"), "{error}");
    assert_eq!(node.logs(), [(Level::Error, "no space for event 7".into())]);
    assert_eq!(instance.call("run", b""), Err(WasmError::Failed));
}

#[test]
fn logs_are_bounded_in_length_and_number() {
    let body = "(local $left i32)
        (local.set $left (i32.const 5000))
        (loop $next
            (call $log (i32.const 3) (local.get $in) (local.get $len))
            (local.set $left (i32.sub (local.get $left) (i32.const 1)))
            (br_if $next (local.get $left)))
        (call $answer (i32.const 0) (i32.const 0))";
    let (mut instance, node) = run(LOG, body);
    // Characters of two bytes, after one byte: the limit cuts the last of them.
    let long = format!("a{}", "ß".repeat(8_000));
    instance.call("run", long.as_bytes()).unwrap();
    let logs = node.logs();
    assert!((100..5_000).contains(&logs.len()), "{}", logs.len());
    assert_eq!(logs[0], (Level::Info, format!("a{}", "ß".repeat(4_095))));
}

#[test]
fn a_message_that_is_no_text_is_an_error() {
    let body = "(call $log (i32.const 3) (local.get $in) (local.get $len)) (i64.const 0)";
    assert_eq!(run(LOG, body).0.call("run", b"\xff"), Err(WasmError::NotText));
    assert_eq!(
        run(LOG, body).0.call("run", "ß"[..].as_bytes().split_at(1).0),
        Err(WasmError::NotText)
    );
}

//! Modules that do not keep the calling convention.

use std::sync::Arc;

use net_wasm::{Limits, WasmError};

use crate::{Node, load, run, start, text};

/// Replaces a part of a good module, and returns why it cannot be loaded or started.
fn fault(from: &str, to: &str) -> WasmError {
    let good = text("", "");
    assert!(good.contains(from));
    let module = load(&good.replace(from, to));
    module
        .and_then(|module| module.start(Arc::new(Node::default()), Limits::default()))
        .err()
        .unwrap()
}

#[test]
fn exports_that_are_missing_or_of_another_type_are_named() {
    let version = r#"(export "aspen_abi_version") (result i32) (i32.const 1)"#;
    assert_eq!(fault(version, ""), WasmError::AbiMismatch { found: None });
    let other = version.replace('1', "2");
    assert_eq!(fault(version, &other), WasmError::AbiMismatch { found: Some(2) });
    let other = r#"(export "aspen_abi_version") (result i64) (i64.const 1)"#;
    assert_eq!(fault(version, other), WasmError::AbiMismatch { found: None });

    let is_missing = |error, expected: &str| match error {
        WasmError::MissingExport { name, .. } => name == expected,
        _ => false,
    };
    assert!(is_missing(fault(r#"(export "aspen_reserve")"#, ""), "aspen_reserve"));
    let other = r#"(export "aspen_reserve") (param i64)"#;
    assert!(is_missing(fault(r#"(export "aspen_reserve") (param i32)"#, other), "aspen_reserve"));
    assert!(is_missing(fault(r#"(export "memory")"#, ""), "memory"));
    assert!(is_missing(
        fault(r#"(memory (export "memory") 1)"#, r#"(func (export "memory"))"#),
        "memory"
    ));
}

#[test]
fn a_call_needs_an_export_of_the_right_type() {
    let module = load(&text(
        "",
        r#"(func (export "odd") (param i32) (result i64) (i64.const 0))
        (func (export "run") (param i32 i32) (result i64) (i64.const 0))"#,
    ));
    let module = module.unwrap();
    assert_eq!(
        ["run", "odd", "none", "memory"].map(|name| module.has_export(name)),
        [true, false, false, false]
    );
    let (mut instance, _) = start(&module);
    for name in ["odd", "none", "memory"] {
        let error = instance.call(name, b"").unwrap_err();
        assert!(matches!(&error, WasmError::MissingExport { name: found, .. } if found == name));
    }
    assert_eq!(instance.call("run", b"").unwrap(), "");
}

#[test]
fn imports_that_no_host_has_are_named() {
    for (import, named) in [
        (
            r#"(import "env" "fd_write" (func (param i32 i32) (result i32)))"#,
            "fd_write(i32, i32) -> i32",
        ),
        (r#"(import "aspen" "log" (func (param i32 i32)))"#, "aspen.log(i32, i32)"),
        (r#"(import "aspen" "get" (func (param i32) (result i32)))"#, "aspen.get(i32) -> i32"),
        (r#"(import "aspen" "get" (func (param i32 i64) (result i32)))"#, "aspen.get(i32, i64)"),
        (r#"(import "aspen" "get" (func (param i32 i32)))"#, "aspen.get(i32, i32)"),
        (r#"(import "aspen" "table" (table 1 funcref))"#, "aspen.table, which is no function"),
    ] {
        let error = load(&text(import, "")).err().unwrap();
        assert!(matches!(error, WasmError::UnknownImport { .. }), "{error}");
        assert!(error.to_string().contains(named), "{error}");
    }
    // The same function twice, and one without arguments, are possible.
    let import = r#"(import "aspen" "now" (func (result i32)))"#;
    assert!(load(&text(&import.repeat(2), "")).is_ok());
}

#[test]
fn addresses_outside_of_the_memory_are_errors() {
    let bounds = |address, len| Err(WasmError::Bounds { address, len });
    for (address, len) in
        [(65_536, 1), (0, 65_537), (u32::MAX, 1), (u32::MAX, u32::MAX), (1, u32::MAX)]
    {
        let body =
            format!("(call $answer (i32.const {}) (i32.const {}))", address as i32, len as i32);
        assert_eq!(run("", &body).0.call("run", b""), bounds(address, len));
        let log = r#"(import "aspen" "log" (func $log (param i32 i32 i32)))"#;
        let body = format!(
            "(call $log (i32.const 1) (i32.const {address}) (i32.const {len})) (i64.const 0)"
        );
        assert_eq!(run(log, &body).0.call("run", b""), bounds(address, len));
        for function in ["result_read", "join"] {
            let import = format!(
                r#"(import "aspen" "{function}" (func $ask (param i32 i32) (result i32)))"#
            );
            let body =
                format!("(drop (call $ask (i32.const {address}) (i32.const {len}))) (i64.const 0)");
            assert_eq!(run(&import, &body).0.call("run", b""), bounds(address, len));
        }
    }
    // The end of the memory is inside.
    let body = "(call $answer (i32.const 65536) (i32.const 0))";
    assert_eq!(run("", body).0.call("run", b"").unwrap(), "");
}

#[test]
fn nonsense_from_reserve_is_an_error() {
    let run = r#"(func (export "run") (param i32 i32) (result i64) (i64.const 0))"#;
    let call = |address: i32| {
        let reserve = format!("(i32.const {address}))");
        let module = load(&text("", run).replace("(i32.const 1024))", &reserve));
        start(&module.unwrap()).0.call("run", b"abc")
    };
    assert_eq!(call(0), Err(WasmError::OutOfMemory { limit: Limits::default().memory_bytes }));
    assert_eq!(call(65_534), Err(WasmError::Bounds { address: 65_534, len: 3 }));
    assert_eq!(call(-1), Err(WasmError::Bounds { address: u32::MAX, len: 3 }));
}

#[test]
fn bytes_that_are_no_module_are_rejected() {
    for bytes in [&b""[..], b"\0asm", b"\0asm\x01\0\0\0\xff", b"(module (func)", b"\x7fELF"] {
        assert!(crate::ENGINE.load_trusted(bytes).is_err());
    }
}

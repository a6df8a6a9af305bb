//! Arbitrary bytes as a plugin's manifest and module, and as the addresses that a module names to its host.

#![no_main]

use std::sync::{Arc, LazyLock};

use aspen_plugin_api::Manifest;
use aspen_plugin_module::inspect;
use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use net_wasm::{Engine, EngineOptions, Host, Level, Limits, Module, Reply};

/// Passes the numbers of its input on: to functions of the host, and as the place of its answer.
const MODULE: &[u8] = br#"(module
    (import "aspen" "log" (func $log (param i32 i32 i32)))
    (import "aspen" "echo" (func $echo (param i32 i32 i32 i32) (result i32)))
    (import "aspen" "result_read" (func $read (param i32 i32) (result i32)))
    (memory (export "memory") 2)
    (func (export "aspen_abi_version") (result i32) i32.const 1)
    (func (export "aspen_reserve") (param i32) (result i32) i32.const 64)
    (func (export "call") (param $at i32) (param i32) (result i64)
        (call $log (i32.load (local.get $at)) (i32.load offset=4 (local.get $at))
            (i32.load offset=8 (local.get $at)))
        (drop (call $echo (i32.load offset=12 (local.get $at)) (i32.load offset=16 (local.get $at))
            (i32.load offset=20 (local.get $at)) (i32.load offset=24 (local.get $at))))
        (drop (call $read (i32.load offset=28 (local.get $at)) (i32.load offset=32 (local.get $at))))
        (i64.load offset=36 (local.get $at))))"#;

static LOADED: LazyLock<Module> = LazyLock::new(|| {
    Engine::new(EngineOptions::default())
        .and_then(|engine| engine.load_trusted(MODULE))
        .expect("the module is right")
});

struct Echo;

impl Host for Echo {
    fn log(&self, _: Level, _: &str) {}

    fn call(&self, _: &str, arguments: &[Bytes]) -> Reply {
        Reply::Found(arguments.concat().into())
    }
}

fuzz_target!(|input: &[u8]| {
    if let Some((manifest, _)) =
        std::str::from_utf8(input).ok().and_then(|text| Manifest::parse(text).ok())
    {
        let _ = (manifest.problems(), manifest.reserved_prefixes(), manifest.rights());
    }
    let _ = inspect(input);
    let mut instance =
        LOADED.start(Arc::new(Echo), Limits::default()).expect("there is space for one");
    let _ = instance.call("call", input);
});

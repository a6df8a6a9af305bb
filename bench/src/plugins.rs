//! Plugins: a call inside a node, and a new instance.

use std::io::Cursor;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aspen_api::service::{Origin, Registry, Services};
use aspen_api::testing::OpenGuard;
use aspen_kv::{MemoryStore, Store};
use aspen_part::testing::site;
use aspen_plugin_api::requests::{CallPlugin, GetPluginStates, InstallPlugin, State};
use aspen_plugin_api::{InstalledManifest, Manifest, module_hash, variant};
use bytes::Bytes;
use net_blobs::KeepOptions;
use net_wasm::{Engine, EngineOptions, Host, Level, Limits, Module};
use tokio::runtime::Runtime;

use crate::measure::{Latencies, Outcome, Plan, Series};

const MANIFEST: &str = include_str!("../../examples/plugins/echo-plugin/plugin.json");

/// The example that repeats what it is asked.
fn echo() -> Bytes {
    let location = "guests/wasm32-unknown-unknown/release/echo_plugin.wasm";
    let program = std::env::current_exe().unwrap();
    let found: Option<PathBuf> =
        program.ancestors().map(|folder| folder.join(location)).find(|path| path.exists());
    let path = found.expect("run examples/plugins/build first");
    std::fs::read(path).unwrap().into()
}

struct Quiet;

impl Host for Quiet {
    fn log(&self, _: Level, _: &str) {}
}

/// A request of 1 KiB.
fn request() -> CallPlugin {
    let payload = serde_json::json!({ "text": "x".repeat(980), "number": 1 });
    let call = variant("echo", Some(payload)).unwrap();
    CallPlugin { plugin: "echo-plugin".parse().unwrap(), call }
}

/// The services of a node that runs the plugin.
async fn node(module: &Bytes, folder: PathBuf) -> Services {
    let site = site(Store(Arc::new(MemoryStore::new())), folder).await.unwrap();
    let blob = site.blobs.put(Cursor::new(module.clone()), &KeepOptions::named("echo")).await;
    let blob = blob.unwrap().hash.to_string();
    let part = aspen_plugins::part(&site, aspen_plugins::Settings::default()).unwrap();
    let registry = Registry::new(Arc::new(OpenGuard));
    let registry = part.services.into_iter().try_fold(registry, Registry::with_shared);
    let registry = Arc::new(registry.unwrap());
    registry.start().await.unwrap();
    let services = Services::new(registry, Origin::Process);
    let manifest = Manifest::parse(MANIFEST).unwrap().0;
    let hash = module_hash(module);
    let installed = InstalledManifest {
        manifest,
        wasm_hash: hash,
        blob,
        enabled: true,
        guest_name: None,
        signature: None,
    };
    let manifest = serde_json::to_string(&installed).unwrap();
    let install =
        InstallPlugin { manifest, is_forced: false, is_approved: false, is_check_only: false };
    services.call(None, install).await.unwrap();
    loop {
        let states = services.call(None, GetPluginStates {}).await.unwrap();
        if states.plugins.first().is_some_and(|plugin| plugin.state == State::Ready) {
            return services;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn load(module: &[u8]) -> Module {
    Engine::new(EngineOptions::default()).unwrap().load_trusted(module).unwrap()
}

/// A node has one thread for all tasks.
fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

pub(crate) fn call(plan: &Plan) -> Outcome {
    let runtime = runtime();
    let folder = tempfile::tempdir().unwrap();
    let module = echo();
    let services = runtime.block_on(node(&module, folder.path().to_owned()));
    let mut instance = load(&module).start(Arc::new(Quiet), Limits::default()).unwrap();
    let json = request().call.into_json().unwrap();
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let mut calls = Latencies::default();
        let end = Instant::now() + plan.round_time;
        let services = services.clone();
        let calls = runtime.block_on(async {
            let work = async move {
                while Instant::now() < end {
                    let request = request();
                    let start = Instant::now();
                    services.call(None, request).await.unwrap();
                    calls.record(start);
                }
                calls
            };
            tokio::spawn(work).await.unwrap()
        });
        let mut calls = calls;
        let mut bare = Latencies::default();
        for _ in 0..10_000 {
            let start = Instant::now();
            instance.call("handle_request", &json).unwrap();
            bare.record(start);
        }
        n += calls.len() as u64;
        ours.push(calls.percentile_us(0.5));
        base.push(bare.percentile_us(0.5));
    }
    let base_name = "the module alone, on its thread";
    Outcome { ours, base, base_name, unit: "us", n, notes: Vec::new() }
}

pub(crate) fn instance(plan: &Plan) -> Outcome {
    const STARTS: u32 = 10_000;
    let small = br#"(module (memory (export "memory") 1)
        (func (export "aspen_abi_version") (result i32) i32.const 1)
        (func (export "aspen_reserve") (param i32) (result i32) i32.const 8))"#;
    let echo = load(&echo());
    let small = load(small);
    let time = |module: &Module| {
        let start = Instant::now();
        for _ in 0..STARTS {
            drop(module.start(Arc::new(Quiet), Limits::default()).unwrap());
        }
        start.elapsed().as_secs_f64() * 1e6 / f64::from(STARTS)
    };
    let mut ours = Series::default();
    let mut base = Series::default();
    for _ in 0..plan.rounds {
        ours.push(time(&echo));
        base.push(time(&small));
    }
    let n = u64::from(STARTS) * plan.rounds as u64;
    Outcome { ours, base, base_name: "a module without data", unit: "us", n, notes: Vec::new() }
}

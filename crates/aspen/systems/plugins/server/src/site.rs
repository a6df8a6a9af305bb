//! The settings and state that all plugins of a node share.

use std::path::PathBuf;
use std::sync::{Mutex, RwLock};

use aspen_part::{AnyStore, Site};
use clap::{Args, ValueEnum};
use net_types::lock;
use net_wasm::{Engine, EngineOptions, WasmError};

/// Which plugins a node runs, as far as signatures go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum SignaturePolicy {
    /// All.
    Off,
    /// Those with a valid signature, and those without one.
    #[default]
    Verify,
    /// Only plugins that a trusted author has signed.
    Require,
}

/// How a node runs plugins.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Settings {
    /// Which plugins this node runs: "off" runs all, "verify" rejects invalid signatures, "require" runs only
    /// plugins of trusted authors (aspen plugin key).
    #[arg(
        long,
        env = "ASPEN_PLUGIN_SIGNATURES",
        hide_possible_values = true,
        default_value = "verify"
    )]
    pub plugin_signatures: SignaturePolicy,
    /// WebAssembly jobs that this node runs at the same time, each with up to 128 MiB; 0 for none.
    #[arg(long, env = "ASPEN_WASM_JOB_SLOTS", value_name = "COUNT", default_value_t = 2)]
    #[arg(value_parser = clap::value_parser!(u32).range(..=64))]
    pub wasm_job_slots: u32,
}

/// What all plugins of a node share.
pub(crate) struct Shared {
    /// The node as guest code may use it: its `store` is the guarded one.
    pub(crate) node: Site,
    /// The unguarded store, for the tables of this system alone.
    pub(crate) own_store: AnyStore,
    /// Folder for modules, which no other user can write to.
    pub(crate) folder: PathBuf,
    pub(crate) signatures: SignaturePolicy,
    /// Prefixes of the plugins that hear of events, which so do not hear of each other.
    pub(crate) hearing: RwLock<Vec<String>>,
    engine: Mutex<Option<Engine>>,
}

impl Shared {
    pub(crate) fn new(node: Site, settings: Settings) -> Self {
        let folder = node.folder.join("plugins");
        let signatures = settings.plugin_signatures;
        let hearing = RwLock::default();
        let engine = Mutex::default();
        let own_store = node.store.clone();
        let node = Site { store: node.guarded_store.clone(), ..node };
        Self { node, own_store, folder, signatures, hearing, engine }
    }

    /// The engine, which the first plugin of a node starts.
    pub(crate) fn engine(&self) -> Result<Engine, WasmError> {
        let mut engine = lock(&self.engine);
        if let Some(engine) = &*engine {
            return Ok(engine.clone());
        }
        let cache = Some(self.folder.join("compiled"));
        let started = Engine::new(EngineOptions { cache, ..EngineOptions::default() })?;
        *engine = Some(started.clone());
        Ok(started)
    }
}

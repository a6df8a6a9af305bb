//! Compiles and caches WebAssembly modules, and runs them as daemon programs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use net_blobs::BlobHash;
use net_daemon::{Control, Event, Health, wire};
use net_types::limits::MAX_WASM_MODULE_BYTES;
use net_types::{NodeId, lock};
use net_wasm::{Engine, EngineOptions, Instance, Level, Limits, Module, WasmError};

use crate::node::NodeWorld;
use crate::program::{Crash, Input, Program, Results};
use crate::world::{Fault, World};

/// Maximum number of modules that are ready to start.
const MAX_MODULES: usize = 64;

/// The modules that a node has compiled, and what runs them.
#[derive(Default)]
pub(crate) struct Modules {
    /// Where compiled modules are kept.
    cache: Option<PathBuf>,
    engine: Mutex<Option<Engine>>,
    modules: Mutex<BTreeMap<String, Module>>,
}

impl Modules {
    pub(crate) fn new(cache: Option<PathBuf>) -> Self {
        Self { cache, ..Self::default() }
    }

    /// Starts the daemon whose module is the blob with this hash. `sender` is the node that has sent a new
    /// module. The compiler is shared fairly between senders and the daemons that exist.
    pub(crate) async fn start(
        &self,
        world: &NodeWorld,
        hash: &str,
        sender: Option<NodeId>,
    ) -> Result<Box<dyn Program>, Fault> {
        let owner = sender.map_or_else(|| "daemons".to_owned(), |node| format!("node {node}"));
        let module = self.module(world, hash, owner).await?;
        Ok(Box::new(world.work(move || Sandboxed::start(&module)).await?))
    }

    /// What runs modules. It takes a large part of the address space, which not every machine has, so only
    /// nodes with modules begin it.
    fn engine(&self) -> Result<Engine, Fault> {
        let mut engine = lock(&self.engine);
        if let Some(engine) = &*engine {
            return Ok(engine.clone());
        }
        let options = EngineOptions { cache: self.cache.clone(), ..EngineOptions::default() };
        let new = Engine::new(options).map_err(|error| Fault::Final(error.to_string()))?;
        Ok(engine.insert(new).clone())
    }

    /// The module of a blob. Nodes get it from each other, and compile it once.
    async fn module(&self, world: &NodeWorld, hash: &str, owner: String) -> Result<Module, Fault> {
        if let Some(module) = lock(&self.modules).get(hash) {
            return Ok(module.clone());
        }
        let blob: BlobHash =
            hash.parse().map_err(|_| Fault::Final(format!("there is no program {hash:?}")))?;
        let bytes = world.blobs.get_bytes(blob, MAX_WASM_MODULE_BYTES as u64).await?;
        let engine = self.engine()?;
        // A caller that gives up does not end the compiler: its next attempt finds the module in the cache.
        let load = move || engine.load(&bytes, &owner, &|| false);
        let module = world.work(load).await.map_err(|error| {
            if error.is_of_machine() {
                Fault::Passing(error.to_string())
            } else {
                Fault::Final(error.to_string())
            }
        })?;
        let mut modules = lock(&self.modules);
        if modules.len() >= MAX_MODULES {
            modules.pop_first();
        }
        modules.insert(hash.to_owned(), module.clone());
        Ok(module)
    }
}

/// Lines that a module has written.
#[derive(Default)]
struct Lines(Mutex<Vec<String>>);

/// Maximum number of lines that are kept until they are asked for.
const MAX_LINES: usize = 100;

impl net_wasm::Host for Lines {
    fn is_deterministic(&self) -> bool {
        true
    }

    fn log(&self, _: Level, text: &str) {
        let mut lines = lock(&self.0);
        if lines.len() < MAX_LINES {
            lines.push(text.to_owned());
        }
    }
}

/// A module.
pub(crate) struct Sandboxed {
    instance: Instance,
    lines: Arc<Lines>,
}

impl From<WasmError> for Crash {
    fn from(error: WasmError) -> Self {
        Self(error.to_string())
    }
}

impl From<wire::WireError> for Crash {
    fn from(error: wire::WireError) -> Self {
        Self(error.to_string())
    }
}

impl Sandboxed {
    /// Starts a module. Fails if the module is not a daemon.
    pub(crate) fn start(module: &Module) -> Result<Self, Crash> {
        for export in [wire::PROCESS, wire::SNAPSHOT, wire::RESTORE] {
            if !module.has_export(export) {
                return Err(Crash(format!("the module is no daemon: it does not export {export}")));
            }
        }
        let lines = Arc::new(Lines::default());
        Ok(Self { instance: module.start(lines.clone(), Limits::default())?, lines })
    }
}

impl Program for Sandboxed {
    fn process(&mut self, events: &[Input]) -> Result<Results, Crash> {
        let input: Vec<Event<'_>> = events.iter().map(Input::event).collect();
        let answer = self.instance.call(wire::PROCESS, &wire::encode_events(&input))?;
        let results = wire::decode_results(&answer, events.len())?;
        let result = |one: wire::Outcome<&[u8]>| match one {
            Ok(outputs) => Ok(outputs.into_iter().map(|bytes| answer.slice_ref(bytes)).collect()),
            Err(error) => Err(error.to_string()),
        };
        Ok(results.into_iter().map(result).collect())
    }

    fn snapshot(&mut self) -> Result<Bytes, Crash> {
        let answer = self.instance.call(wire::SNAPSHOT, &[])?;
        Ok(answer.slice_ref(wire::decode_state(&answer)?))
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Crash> {
        Ok(wire::decode_done(&self.instance.call(wire::RESTORE, state)?)?)
    }

    fn control(&mut self, control: Control) {
        // Modules need not listen, and one that fails here does so again with its next event.
        let _ = self.instance.call(wire::CONTROL, &wire::encode_control(control));
    }

    fn health(&mut self) -> Health {
        let status = self.instance.call(wire::HEALTH, &[]).map_err(|error| error.to_string());
        let status = status
            .and_then(|answer| wire::decode_status(&answer).map_err(|error| error.to_string()));
        status.map_or_else(Health::Unhealthy, |status| status.health)
    }

    fn lines(&mut self) -> Vec<String> {
        std::mem::take(&mut lock(&self.lines.0))
    }
}

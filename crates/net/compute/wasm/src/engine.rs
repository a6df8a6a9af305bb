//! [`Engine`]: loads WebAssembly modules, and runs the timer thread that enforces the time limits of calls.
//!
//! Invariants:
//! - [`Engine::load`] never compiles in this process.
//! - The timer thread ends soon after the last engine, module and instance are dropped.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use std::{io, thread};

use net_types::limits::MAX_WASM_MODULE_BYTES;
use net_types::lock;
use wasmtime::{Config, EngineWeak, InstanceAllocationStrategy, PoolingAllocationConfig};

use crate::cache::Cache;
use crate::compile_queue::CompilerPermit;
use crate::compiler::compile;
use crate::limits::{
    MAX_WASM_REJECTED_MODULES, MAX_WASM_TABLE_ELEMENTS, WASM_REJECTION_TIME, WASM_TICK,
};
use crate::{CompilerOptions, EngineOptions, Module, WasmError};

/// Compiles modules and runs them. A process needs one; copies are cheap and share everything.
#[derive(Clone)]
pub struct Engine {
    engine: wasmtime::Engine,
    cache: Option<Arc<Cache>>,
    compiler: CompilerOptions,
    /// Modules that passed a limit of the compiler, the oldest first. Retries would cost as much again.
    rejected: Arc<Mutex<VecDeque<(blake3::Hash, Instant, WasmError)>>>,
}

impl Engine {
    /// Starts an engine, with a thread that watches the time of calls.
    pub fn new(options: EngineOptions) -> Result<Self, WasmError> {
        let fault = |error: wasmtime::Error| WasmError::Engine(format!("{error:#}"));
        let engine = wasmtime::Engine::new(&pooled(options.instances)).map_err(fault)?;
        let cache = options.cache.map(|folder| Cache::open(folder, &engine)).transpose()?;
        let weak = engine.weak();
        let ticker = thread::Builder::new().name("wasm-ticks".into());
        ticker.spawn(move || tick(&weak)).map_err(|error| WasmError::Engine(error.to_string()))?;
        let cache = cache.map(Arc::new);
        let compiler = options.compiler;
        Ok(Self { engine, cache, compiler, rejected: Arc::default() })
    }

    /// Compiles a module, binary or text, in a child process with limits, or takes it from the cache.
    ///
    /// `owner` names who has sent the module: owners share the compiler fairly. The wait and the compiler end
    /// soon after `is_cancelled` returns true. [`WasmError::is_of_machine`] says whether the module is to
    /// blame.
    pub fn load(
        &self,
        bytes: &[u8],
        owner: &str,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Module, WasmError> {
        if let Some(module) = self.known(bytes)? {
            return Ok(module);
        }
        let _permit = CompilerPermit::wait(owner, is_cancelled)?;
        // An earlier holder of the permit may have compiled the same module.
        if let Some(module) = self.known(bytes)? {
            return Ok(module);
        }
        let code = compile(&self.compiler, bytes, is_cancelled).inspect_err(|error| {
            if matches!(error, WasmError::CompileLimit(_)) {
                let mut rejected = lock(&self.rejected);
                if rejected.len() >= MAX_WASM_REJECTED_MODULES {
                    rejected.pop_front();
                }
                rejected.push_back((blake3::hash(bytes), Instant::now(), error.clone()));
            }
        })?;
        self.keep(bytes, &code)
    }

    /// Compiles a module in this process and without limits, or takes it from the cache. Only for modules that
    /// are part of the program, as in tests: a hostile module would take all memory.
    pub fn load_trusted(&self, bytes: &[u8]) -> Result<Module, WasmError> {
        if let Some(module) = self.known(bytes)? {
            return Ok(module);
        }
        let code = self.engine.precompile_module(bytes);
        let code = code.map_err(|error| WasmError::BadModule(format!("{error:#}")))?;
        self.keep(bytes, &Code::trusted(code))
    }

    /// The module or its error, if no compiler is needed to tell.
    fn known(&self, bytes: &[u8]) -> Result<Option<Module>, WasmError> {
        if bytes.len() > MAX_WASM_MODULE_BYTES {
            let found = bytes.len();
            let limit = MAX_WASM_MODULE_BYTES;
            return Err(WasmError::TooLarge { what: "the module", found, limit });
        }
        // The binary format has its layer behind the version: 0 for a module, 1 for a component.
        if matches!(bytes, [0, b'a', b's', b'm', _, _, 1, 0, ..]) {
            return Err(WasmError::BadModule(
                "it is a component, and nodes run only core modules. Build it for wasip1 and not for wasip2. Run \
                 daemons in Python or JavaScript with host_daemons of their SDKs"
                    .to_owned(),
            ));
        }
        let cached = self.cache.as_ref().and_then(|cache| cache.get(bytes));
        if let Some(Ok(module)) = cached.map(|code| code.load(&self.engine)) {
            return Module::new(module).map(Some);
        }
        let hash = blake3::hash(bytes);
        let mut rejected = lock(&self.rejected);
        rejected.retain(|(_, since, _)| since.elapsed() < WASM_REJECTION_TIME);
        let found = rejected.iter().find(|(known, ..)| *known == hash);
        found.map_or(Ok(None), |(.., error)| Err(error.clone()))
    }

    fn keep(&self, bytes: &[u8], code: &Code) -> Result<Module, WasmError> {
        let module = Module::new(code.load(&self.engine)?)?;
        if let Some(cache) = &self.cache {
            cache.put(bytes, code);
        }
        Ok(module)
    }
}

/// The machine code of a module. It runs with all rights of this process.
pub(crate) struct Code(Vec<u8>);

impl Code {
    /// `bytes` must be all that `precompile_module` returned, unchanged.
    pub(crate) fn trusted(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    #[allow(unsafe_code, reason = "the engine loads machine code only so")]
    pub(crate) fn load(&self, engine: &wasmtime::Engine) -> Result<wasmtime::Module, WasmError> {
        // SAFETY: the bytes must be what `precompile_module` returned, unchanged. They come from this process,
        // from the pipe of a compiler that it started and that ended well, or from the cache, which checks its
        // copy in memory with a key that only this user reads.
        unsafe { wasmtime::Module::deserialize(engine, &self.0) }.map_err(|error| {
            let is_of_machine = error.is::<io::Error>() || error.is::<rustix::io::Errno>();
            let kind = if is_of_machine { WasmError::Machine } else { WasmError::BadModule };
            kind(format!("{error:#}"))
        })
    }
}

fn tick(engine: &EngineWeak) {
    while let Some(engine) = engine.upgrade() {
        engine.increment_epoch();
        drop(engine);
        thread::sleep(WASM_TICK);
    }
}

/// The settings that decide about machine code. The compiler and the engine must have the same.
pub(crate) fn settings() -> Config {
    let mut config = Config::new();
    config
        .consume_fuel(true)
        .epoch_interruption(true)
        // Calls are repeated on other machines, whose processors write other bits for "not a number".
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true);
    config
}

fn pooled(instances: u32) -> Config {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(instances).total_memories(instances).total_tables(instances);
    // Go puts every function of a program into its table.
    pool.table_elements(MAX_WASM_TABLE_ELEMENTS);
    let mut config = settings();
    config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool));
    config
}

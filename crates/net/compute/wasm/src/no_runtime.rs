//! Stub types for builds without the `runtime` feature. No value of these types can exist, so only
//! [`Engine::new`] can be called.

use std::convert::Infallible;
use std::process::ExitCode;
use std::sync::Arc;

use bytes::Bytes;

use crate::{EngineOptions, Host, Limits, WasmError};

/// Does nothing: this program has no compiler.
pub fn run_compiler() -> Option<ExitCode> {
    None
}

/// Whether this program can load the modules of others. It cannot.
pub fn is_available() -> bool {
    false
}

/// Compiles modules and runs them. This program has no engine.
#[derive(Clone)]
pub struct Engine(Infallible);

impl Engine {
    /// Fails with [`WasmError::NoRuntime`].
    pub fn new(_: EngineOptions) -> Result<Self, WasmError> {
        Err(WasmError::NoRuntime)
    }

    /// Compiles a module in a child process.
    pub fn load(&self, _: &[u8], _: &str, _: &dyn Fn() -> bool) -> Result<Module, WasmError> {
        match self.0 {}
    }

    /// Compiles a module that is part of the program.
    pub fn load_trusted(&self, _: &[u8]) -> Result<Module, WasmError> {
        match self.0 {}
    }
}

/// A compiled module.
#[derive(Clone)]
pub struct Module(Infallible);

impl Module {
    /// Whether [`Instance::call`] can call an export.
    pub fn has_export(&self, _: &str) -> bool {
        match self.0 {}
    }

    /// Starts an instance.
    pub fn start(&self, _: Arc<dyn Host>, _: Limits) -> Result<Instance, WasmError> {
        match self.0 {}
    }
}

/// A running module with its memory.
pub struct Instance(Infallible);

impl Instance {
    /// Calls an export with bytes, and returns its answer.
    pub fn call(&mut self, _: &str, _: &[u8]) -> Result<Bytes, WasmError> {
        match self.0 {}
    }

    /// The memory that the module has, in bytes.
    pub fn memory_bytes(&self) -> usize {
        match self.0 {}
    }
}

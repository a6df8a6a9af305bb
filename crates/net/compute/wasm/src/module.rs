//! A compiled module whose exports and imports were checked.
//!
//! Invariant: the module follows the calling convention. Only its ABI version is checked later, by an instance.

use std::sync::Arc;

use wasmtime::{ExternType, FuncType, InstancePre};

use crate::imports::link;
use crate::state::State;
use crate::{Host, Instance, Limits, WasmError};

/// A compiled module. Copies are cheap and share the code.
#[derive(Clone)]
pub struct Module {
    linked: InstancePre<State>,
}

pub(crate) const CALL: &str = "(i32, i32) -> i64";
const RESERVE: &str = "(i32) -> i32";

/// A type as text, such as `(i32, i32) -> i64`: for errors, and to compare it.
pub(crate) fn signature(ty: &FuncType) -> String {
    let list = |types: Vec<String>| types.join(", ");
    let params = list(ty.params().map(|ty| ty.to_string()).collect());
    match list(ty.results().map(|ty| ty.to_string()).collect()) {
        results if results.is_empty() => format!("({params})"),
        results => format!("({params}) -> {results}"),
    }
}

fn has_function(module: &wasmtime::Module, name: &str, expected: &str) -> bool {
    let export = module.get_export(name);
    export.is_some_and(|ty| ty.func().is_some_and(|ty| signature(ty) == expected))
}

impl Module {
    pub(crate) fn new(module: wasmtime::Module) -> Result<Self, WasmError> {
        if !has_function(&module, "aspen_abi_version", "() -> i32") {
            return Err(WasmError::AbiMismatch { found: None });
        }
        let missing =
            |name: &str, expected| WasmError::MissingExport { name: name.into(), expected };
        if !has_function(&module, "aspen_reserve", RESERVE) {
            return Err(missing("aspen_reserve", RESERVE));
        }
        if !matches!(module.get_export("memory"), Some(ExternType::Memory(ty)) if !ty.is_shared()) {
            return Err(missing("memory", "a memory"));
        }
        Ok(Self { linked: link(&module)? })
    }

    /// Whether [`Instance::call`] can call an export.
    pub fn has_export(&self, name: &str) -> bool {
        has_function(self.linked.module(), name, CALL)
    }

    /// Starts an instance, with its own memory and host. It takes microseconds.
    pub fn start(&self, host: Arc<dyn Host>, limits: Limits) -> Result<Instance, WasmError> {
        Instance::start(&self.linked, host, limits)
    }
}

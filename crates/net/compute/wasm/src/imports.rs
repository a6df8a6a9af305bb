//! Links the host functions that a WebAssembly module may import.

use bytes::Bytes;
use wasmtime::{Caller, ExternType, InstancePre, Linker, Memory, Val};

use crate::limits::MAX_WASM_DATA_BYTES;
use crate::module::signature;
use crate::state::{State, log_text, range};
use crate::{Level, WasmError, wasi};

const MODULE: &str = "aspen";

/// Connects the imports of a module with the host.
pub(crate) fn link(module: &wasmtime::Module) -> Result<InstancePre<State>, WasmError> {
    let fault = |error: wasmtime::Error| WasmError::BadModule(format!("{error:#}"));
    let mut linker = Linker::new(module.engine());
    // A module may import a function twice.
    linker.allow_shadowing(true);
    linker.func_wrap(MODULE, "log", log).map_err(fault)?;
    linker.func_wrap(MODULE, "result_read", result_read).map_err(fault)?;
    for import in module.imports() {
        let from = import.module();
        let name = import.name();
        let unknown =
            |kind: &str| WasmError::UnknownImport { import: format!("{from}.{name}{kind}") };
        let ExternType::Func(ty) = import.ty() else {
            return Err(unknown(", which is no function"));
        };
        let found = signature(&ty);
        let is_known = match name {
            _ if from == wasi::MODULE => found.ends_with(") -> i32") || found == "(i32)",
            _ if from != MODULE => false,
            "log" => found == "(i32, i32, i32)",
            "result_read" => found == "(i32, i32) -> i32",
            _ => is_pairs(&found),
        };
        if !is_known {
            return Err(unknown(&found));
        }
        if !["log", "result_read"].contains(&name) {
            let function = name.to_owned();
            let answer = if from == MODULE { call } else { wasi::call };
            let call = move |caller: Caller<'_, State>, arguments: &[Val], results: &mut [Val]| {
                results.fill(Val::I32(answer(caller, &function, arguments)?));
                Ok(())
            };
            linker.func_new(from, name, ty, call).map_err(fault)?;
        }
    }
    linker.instantiate_pre(module).map_err(fault)
}

/// Whether a type is pairs of address and length, and the length of a reply.
fn is_pairs(signature: &str) -> bool {
    let Some(params) = signature.strip_suffix(") -> i32") else { return false };
    let params = params.trim_start_matches('(');
    params.is_empty()
        || (params.split(", ").all(|ty| ty == "i32") && params.split(", ").count() % 2 == 0)
}

pub(crate) fn memory(caller: &mut Caller<'_, State>) -> Result<Memory, WasmError> {
    if let Some(memory) = caller.data().memory {
        return Ok(memory);
    }
    // Every module that was loaded has a memory.
    let found = caller.get_export("memory").and_then(wasmtime::Extern::into_memory);
    let memory = found.ok_or(WasmError::Bounds { address: 0, len: 0 })?;
    caller.data_mut().memory = Some(memory);
    Ok(memory)
}

fn log(mut caller: Caller<'_, State>, level: i32, address: i32, len: i32) -> wasmtime::Result<()> {
    let (memory, state) = memory(&mut caller)?.data_and_store_mut(&mut caller);
    let text = log_text(&memory[range(memory, address, len)?])?;
    state.log(Level::of(level), text);
    Ok(())
}

fn result_read(mut caller: Caller<'_, State>, address: i32, len: i32) -> wasmtime::Result<i32> {
    let (memory, state) = memory(&mut caller)?.data_and_store_mut(&mut caller);
    let reply = std::mem::take(&mut state.reply);
    let target_range = range(memory, address, len)?;
    let len = reply.len().min(target_range.len());
    memory[target_range.start..target_range.start + len].copy_from_slice(&reply[..len]);
    Ok(len as i32)
}

fn call(mut caller: Caller<'_, State>, function: &str, pairs: &[Val]) -> wasmtime::Result<i32> {
    let (memory, state) = memory(&mut caller)?.data_and_store_mut(&mut caller);
    let ranges = pairs.chunks_exact(2).map(|pair| {
        let [address, len] = [&pair[0], &pair[1]].map(|value| value.i32().unwrap_or_default());
        range(memory, address, len)
    });
    let ranges = ranges.collect::<Result<Vec<_>, _>>()?;
    let found = ranges.iter().map(ExactSizeIterator::len).sum();
    if found > MAX_WASM_DATA_BYTES {
        let what = "a call to the host";
        return Err(WasmError::TooLarge { what, found, limit: MAX_WASM_DATA_BYTES }.into());
    }
    let arguments: Vec<_> =
        ranges.into_iter().map(|range| Bytes::copy_from_slice(&memory[range])).collect();
    state.reply = state.host.call(function, &arguments).encode();
    Ok(state.reply.len() as i32)
}

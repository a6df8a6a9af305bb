//! A running instance of a WebAssembly module.
//!
//! Invariants:
//! - After a failed call the module's memory is in an unknown state, so the instance rejects further calls.
//! - Time and fuel limits apply per call, and cover all that the module does in the call.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use wasmtime::{
    InstancePre, Memory, PoolConcurrencyLimitError, Store, Trap, TypedFunc, UpdateDeadline,
};

use crate::limits::MAX_WASM_CALL_BYTES;
use crate::module::CALL;
use crate::state::{State, range};
use crate::{Host, Limits, WasmError};

/// A running module with its memory. Dropping it frees the memory.
pub struct Instance {
    store: Store<State>,
    instance: wasmtime::Instance,
    memory: Memory,
    reserve: TypedFunc<i32, i32>,
    limits: Limits,
    has_failed: bool,
}

impl Instance {
    pub(crate) fn start(
        linked: &InstancePre<State>,
        host: Arc<dyn Host>,
        limits: Limits,
    ) -> Result<Self, WasmError> {
        let engine = linked.module().engine();
        let mut store = Store::new(engine, State::new(host, limits.memory_bytes));
        store.limiter(|state| state);
        store.epoch_deadline_callback(|context| {
            if context.data().is_over() {
                Err(Trap::Interrupt.into())
            } else {
                Ok(UpdateDeadline::Continue(1))
            }
        });
        begin(&mut store, &limits);
        let started = linked.instantiate(&mut store);
        let instance = started.map_err(|error| explain(&store, "start", &limits, error))?;
        if let Ok(initialize) = instance.get_typed_func::<(), ()>(&mut store, "_initialize") {
            let done = initialize.call(&mut store, ());
            done.map_err(|error| explain(&store, "_initialize", &limits, error))?;
        }
        let version = instance.get_typed_func::<(), i32>(&mut store, "aspen_abi_version");
        let version = version.and_then(|version| version.call(&mut store, ()));
        let found =
            version.map_err(|error| explain(&store, "aspen_abi_version", &limits, error))?;
        if found != 1 {
            return Err(WasmError::AbiMismatch { found: Some(found) });
        }
        let missing =
            |name: &str, expected| WasmError::MissingExport { name: name.into(), expected };
        let reserve = instance
            .get_typed_func(&mut store, "aspen_reserve")
            .map_err(|_| missing("aspen_reserve", "(i32) -> i32"))?;
        let memory = instance.get_memory(&mut store, "memory");
        let memory = memory.ok_or_else(|| missing("memory", "a memory"))?;
        Ok(Self { store, instance, memory, reserve, limits, has_failed: false })
    }

    /// Calls an export with bytes, and returns its answer.
    ///
    /// After an error the instance takes no further call, unless the error is [`WasmError::MissingExport`] or
    /// [`WasmError::TooLarge`] for the input.
    pub fn call(&mut self, export: &str, input: &[u8]) -> Result<Bytes, WasmError> {
        if self.has_failed {
            return Err(WasmError::Failed);
        }
        check_size("the input", input.len())?;
        let function = self.instance.get_typed_func(&mut self.store, export);
        let missing = |_| WasmError::MissingExport { name: export.into(), expected: CALL };
        let function = function.map_err(missing)?;
        begin(&mut self.store, &self.limits);
        let result = self.exchange(&function, input);
        self.store.data_mut().reply = Vec::new();
        result.map_err(|error| {
            self.has_failed = true;
            explain(&self.store, export, &self.limits, error)
        })
    }

    fn exchange(
        &mut self,
        function: &TypedFunc<(i32, i32), i64>,
        input: &[u8],
    ) -> wasmtime::Result<Bytes> {
        let len = input.len() as i32;
        let address = self.reserve.call(&mut self.store, len)?;
        if address == 0 {
            return Err(WasmError::OutOfMemory { limit: self.limits.memory_bytes }.into());
        }
        let memory = self.memory.data_mut(&mut self.store);
        let target_range = range(memory, address, len)?;
        memory[target_range].copy_from_slice(input);
        let answer = function.call(&mut self.store, (address, len))?;
        let memory = self.memory.data(&self.store);
        let answer = range(memory, (answer >> 32) as i32, answer as i32)?;
        check_size("the result", answer.len())?;
        Ok(Bytes::copy_from_slice(&memory[answer]))
    }

    /// The memory that the module has, in bytes. It never shrinks.
    pub fn memory_bytes(&self) -> usize {
        self.memory.data_size(&self.store)
    }
}

fn check_size(what: &'static str, found: usize) -> Result<(), WasmError> {
    let limit = MAX_WASM_CALL_BYTES;
    if found > limit { Err(WasmError::TooLarge { what, found, limit }) } else { Ok(()) }
}

/// Gives a call its time and fuel.
fn begin(store: &mut Store<State>, limits: &Limits) {
    let state = store.data_mut();
    (state.was_refused, state.last_error) = (false, None);
    // The engine counts fuel, so this cannot fail.
    let _ = store.set_fuel(limits.fuel.unwrap_or(u64::MAX));
    store.data_mut().ends = Instant::now().checked_add(limits.call_time);
    store.set_epoch_deadline(1);
}

/// Says in our words why a call failed.
fn explain(
    store: &Store<State>,
    export: &str,
    limits: &Limits,
    error: wasmtime::Error,
) -> WasmError {
    let state = store.data();
    let export = export.to_owned();
    if let Some(error) = error.downcast_ref::<WasmError>() {
        return error.clone();
    }
    if error.is::<PoolConcurrencyLimitError>() {
        return WasmError::TooManyInstances;
    }
    match error.downcast_ref::<Trap>() {
        Some(Trap::Interrupt) if state.host.is_ended() => return WasmError::Ended { export },
        Some(Trap::Interrupt) => return WasmError::OutOfTime { export, limit: limits.call_time },
        Some(Trap::OutOfFuel) => {
            return WasmError::OutOfFuel { export, limit: limits.fuel.unwrap_or(u64::MAX) };
        }
        // A module that gets no memory gives up, mostly by a panic.
        _ if state.was_refused => return WasmError::OutOfMemory { limit: limits.memory_bytes },
        _ => {}
    }
    let cause = error.root_cause().to_string();
    let reason = match &state.last_error {
        Some(text) => format!("{text} ({cause})"),
        None => cause,
    };
    WasmError::Trap { export, reason }
}

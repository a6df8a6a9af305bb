//! The compiled part of the Python package `aspen`.
//!
//! It lets Python begin the operations of the engine's objects, as futures of asyncio or as blocking calls, and
//! answers calls with functions of Python. The classes that people use are written in Python, in
//! `python/aspen`.
//!
//! Invariants: no thread of the mesh waits for the interpreter's lock (`inbox`); the interpreter ends after
//! all threads that use it (`runtime`).

mod bridge;
mod courier;
mod function;
mod inbox;
mod object;
mod runtime;
mod values;

use pyo3::prelude::*;

/// The compiled part of aspen.
#[pymodule]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_class::<object::Object>()?;
    module.add_class::<function::Function>()?;
    module.add_class::<values::Payloads>()?;
    module.add_function(wrap_pyfunction!(object::engine, module)?)?;
    module.add_function(wrap_pyfunction!(object::buses, module)?)?;
    runtime::end_with_interpreter(module.py())
}

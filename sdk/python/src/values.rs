//! Values on their way between Python and the engine.

use std::sync::Arc;

use bytes::Bytes;
use net_sdk::{Error, Value};
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::{PyOverflowError, PyTypeError};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyBytes, PyFloat, PyInt, PyList, PyString, PyTuple};

use crate::function::Function;
use crate::object::Object;

/// Something of `_types.py`.
fn python<'py>(py: Python<'py>, name: &str) -> PyResult<Bound<'py, PyAny>> {
    static TYPES: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let types = TYPES.get_or_try_init(py, || py.import("aspen._types").map(Bound::unbind))?;
    types.bind(py).getattr(name)
}

/// An error as an exception.
pub(crate) fn exception(py: Python<'_>, error: &Error) -> PyErr {
    let class = python(py, error.kind.class());
    let value = class.and_then(|class| {
        let value = class.call1((&error.message, &error.hint, &error.code))?;
        value.setattr("is_of_engine", true)?;
        Ok(value)
    });
    value.map_or_else(|failed| failed, PyErr::from_value)
}

/// A value of Python for the engine.
pub(crate) fn value_of(value: &Bound<'_, PyAny>) -> PyResult<Value> {
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(Value::Bytes(Bytes::copy_from_slice(bytes.as_bytes())));
    }
    if let Ok(text) = value.cast::<PyString>() {
        return Ok(Value::Text(text.to_cow()?.into_owned()));
    }
    if value.is_none() {
        return Ok(Value::Null);
    }
    if let Ok(value) = value.cast::<PyBool>() {
        return Ok(Value::Bool(value.is_true()));
    }
    if let Ok(number) = value.cast::<PyInt>() {
        let number = number.extract();
        return number
            .map(Value::Int)
            .map_err(|_| PyOverflowError::new_err(format!("{value} has more than 64 bits")));
    }
    if let Ok(number) = value.cast::<PyFloat>() {
        return Ok(Value::Float(number.value()));
    }
    if let Ok(list) = value.cast::<PyList>() {
        return Ok(Value::List(list.iter().map(|item| value_of(&item)).collect::<PyResult<_>>()?));
    }
    if let Ok(list) = value.cast::<PyTuple>() {
        return Ok(Value::List(list.iter().map(|item| value_of(&item)).collect::<PyResult<_>>()?));
    }
    if let Ok(object) = value.cast::<Object>() {
        return Ok(Value::Object(object.get().own(value.py())?));
    }
    if let Ok(payloads) = value.cast::<Payloads>() {
        return Ok(payloads.get().0.clone());
    }
    if let Ok(function) = value.extract::<Py<Function>>() {
        return Ok(Value::Function(Arc::new(Shared(function))));
    }
    // All spans of time are seconds to the engine.
    static SPAN: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    if value.is_instance(SPAN.import(value.py(), "datetime", "timedelta")?)? {
        return Ok(Value::Float(value.call_method0("total_seconds")?.extract()?));
    }
    Err(PyTypeError::new_err(format!("{} cannot be used here", value.get_type().name()?)))
}

/// Values of Python as the bytes that they travel as, for an operation that takes many.
#[pyclass(frozen, module = "aspen._native")]
pub(crate) struct Payloads(Value);

#[pymethods]
impl Payloads {
    /// Text and bytes as they are, everything else by `aspen._json.encode`.
    #[new]
    fn new(values: &Bound<'_, PyAny>) -> PyResult<Self> {
        let values = values.try_iter()?.collect::<PyResult<Vec<_>>>()?;
        // One piece of memory for all of them.
        let mut all = Vec::new();
        let mut ends = Vec::with_capacity(values.len());
        for value in &values {
            if let Ok(bytes) = value.cast::<PyBytes>() {
                all.extend_from_slice(bytes.as_bytes());
            } else {
                all.extend_from_slice(&payload(value)?);
            }
            ends.push(all.len());
        }
        let all = Bytes::from(all);
        let mut start = 0;
        let payload = |end| Value::Bytes(all.slice(std::mem::replace(&mut start, end)..end));
        Ok(Self(Value::List(ends.into_iter().map(payload).collect())))
    }

    /// The same as one buffer for the event bus: each value is its length and its bytes.
    #[staticmethod]
    fn packed(values: &Bound<'_, PyAny>) -> PyResult<Self> {
        let mut all = Vec::new();
        let mut add = |bytes: &[u8]| {
            // The bus rejects a length that does not fit.
            all.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
            all.extend_from_slice(bytes);
        };
        for value in values.try_iter()? {
            let value = value?;
            if let Ok(bytes) = value.cast_exact::<PyBytes>() {
                add(bytes.as_bytes());
            } else if let Ok(text) = value.cast_exact::<PyString>() {
                add(text.encode_utf8()?.as_bytes());
            } else {
                add(&payload(&value)?);
            }
        }
        Ok(Self(Value::Bytes(all.into())))
    }
}

/// The bytes of a value.
fn payload(value: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    static ENCODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let value = ENCODE.import(value.py(), "aspen._json", "encode")?.call1((value,))?;
    match value_of(&value)? {
        Value::Bytes(bytes) => Ok(bytes),
        Value::Text(text) => Ok(text.into()),
        _ => Err(PyTypeError::new_err("a value has no bytes")),
    }
}

/// A function that Python and the engine share.
struct Shared(Py<Function>);

impl net_sdk::Function for Shared {
    fn call(&self, arguments: Vec<Value>) -> net_sdk::Work {
        self.0.get().call(arguments)
    }
}

/// A value of the engine for Python.
pub(crate) fn python_of(py: Python<'_>, value: Value) -> PyResult<Bound<'_, PyAny>> {
    static LOADS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    match value {
        Value::Null => Ok(py.None().into_bound(py)),
        Value::Bool(value) => value.into_bound_py_any(py),
        Value::Int(value) => value.into_bound_py_any(py),
        Value::Float(value) => value.into_bound_py_any(py),
        Value::Text(value) => value.into_bound_py_any(py),
        Value::Bytes(value) => Ok(PyBytes::new(py, &value).into_any()),
        Value::Json(value) => LOADS.import(py, "json", "loads")?.call1((PyBytes::new(py, &value),)),
        Value::List(values) => {
            let values = values.into_iter().map(|value| python_of(py, value));
            Ok(PyList::new(py, values.collect::<PyResult<Vec<_>>>()?)?.into_any())
        }
        Value::Record(name, fields) => {
            let fields = fields.into_iter().map(|field| python_of(py, field));
            let fields = PyTuple::new(py, fields.collect::<PyResult<Vec<_>>>()?)?;
            python(py, name)?.call1(fields)
        }
        Value::Object(object) => Ok(Bound::new(py, Object::new(object))?.into_any()),
        Value::Function(_) => Err(PyTypeError::new_err("the engine returned a function")),
    }
}

//! Objects of the engine, as JavaScript holds them.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use napi::bindgen_prelude::{Array, Function, ToNapiValue, Unknown};
use napi::threadsafe_function::UnknownReturnValue;
use napi::{Env, Result, sys};
use napi_derive::napi;
use net_sdk::{Error, ErrorKind, Value, Work, owned};

use crate::courier::{Courier, Message};
use crate::runtime;
use crate::values::{Make, js_of_result, values_of};

/// The way between JavaScript and the engine.
#[napi]
pub struct Bridge(Arc<Courier>);

/// Opens the way between JavaScript and the engine. See `Courier::start`.
#[napi]
pub fn connect(
    deliver: Function<'_, sys::napi_value, UnknownReturnValue>,
    make: Function<'_, Make, Unknown<'static>>,
) -> Result<Bridge> {
    Ok(Bridge(Courier::start(&deliver, &make)?))
}

#[napi]
impl Bridge {
    /// The object where everything begins.
    #[napi]
    pub fn engine(&self) -> NativeObject {
        NativeObject { object: self.0.engine(), courier: self.0.clone() }
    }

    /// The object that starts event buses.
    #[napi]
    pub fn buses(&self) -> NativeObject {
        NativeObject { object: Arc::new(net_sdk_bus::Buses), courier: self.0.clone() }
    }

    /// Gives up an operation by its number.
    #[napi]
    pub fn cancel(&self, number: u32) {
        self.0.cancel(number);
    }

    /// Answers a call with JSON text.
    #[napi]
    pub fn answer(&self, call: u32, result: String) {
        self.0.answer(call, Ok(Value::Json(result.into())));
    }

    /// Answers a call with an error.
    #[napi]
    pub fn fail(&self, call: u32, class: String, message: String, code: String) {
        self.0.answer(call, Err(Error::new(ErrorKind::of_class(&class), message).with_code(code)));
    }
}

/// Something with operations.
#[napi]
pub struct NativeObject {
    object: Arc<dyn net_sdk::Object>,
    courier: Arc<Courier>,
}

/// The error of an operation that panicked.
fn fault() -> Error {
    Error::new(ErrorKind::Internal, "a fault in aspen-cluster ended this operation")
        .with_hint("Please report it")
}

/// What work has done without waiting.
fn begin(work: &mut Work) -> Poll<std::result::Result<Value, Error>> {
    let mut context = Context::from_waker(Waker::noop());
    let poll = AssertUnwindSafe(|| work.as_mut().poll(&mut context));
    std::panic::catch_unwind(poll).unwrap_or_else(|_| Poll::Ready(Err(fault())))
}

impl NativeObject {
    pub(crate) fn new(object: Arc<dyn net_sdk::Object>, courier: Arc<Courier>) -> Self {
        Self { object, courier }
    }
}

#[napi]
impl NativeObject {
    /// What it is.
    #[napi(getter)]
    pub fn class_name(&self) -> &'static str {
        self.object.class().name
    }

    /// Begins an operation. Returns its result or an error if that is there at once. Otherwise returns
    /// `undefined`, and the result comes as a message with the number of the operation.
    #[napi]
    pub fn call<'env>(
        &self,
        env: &'env Env,
        number: u32,
        operation: String,
        arguments: Array<'env>,
    ) -> Result<Unknown<'env>> {
        let runtime = runtime::handle()?;
        let arguments = match values_of(&self.courier, &self.object, &arguments) {
            Ok(arguments) => arguments,
            Err(error) => {
                let message = format!("{operation}: {}", error.reason);
                let error = Error::new(ErrorKind::InvalidArgument, message);
                return js_of_result(env, &self.courier, Err(error));
            }
        };
        let mut work = self.object.clone().call(&operation, arguments);
        let begun = {
            let _runtime = runtime.enter();
            begin(&mut work)
        };
        if let Poll::Ready(result) = begun {
            let result = result.map(|value| owned(value, &self.object));
            return js_of_result(env, &self.courier, result);
        }
        let courier = self.courier.clone();
        let owner = self.object.clone();
        let task = runtime.spawn(async move {
            let result = AssertUnwindSafe(work).catch_unwind().await;
            let result = result.unwrap_or_else(|_| Err(fault())).map(|value| owned(value, &owner));
            courier.send(Message::Done(number, Box::new(result)));
        });
        self.courier.began(number, task.abort_handle());
        ().into_unknown(env)
    }
}

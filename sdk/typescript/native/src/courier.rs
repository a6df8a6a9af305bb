//! What the threads of the mesh tell JavaScript: results of operations, and calls for its functions.
//!
//! Messages wait in a list, and the event loop takes all that are there in one turn.
//!
//! Invariants: messages arrive in the order in which they were sent; an event loop that has ended gets none,
//! and what waits for its answers fails.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use aspen_sdk::Engine;
use napi::bindgen_prelude::{Function, FunctionRef, Null, ToNapiValue, Unknown};
use napi::threadsafe_function::{
    ThreadsafeFunction, ThreadsafeFunctionCallMode, UnknownReturnValue,
};
use napi::{Env, JsValue, Result, Status, sys};
use net_sdk::{Error, ErrorKind, Object, Value};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::runtime;
use crate::values::{Make, js_of, js_of_result};

/// What JavaScript has to know.
pub(crate) enum Message {
    /// An operation is done.
    Done(u32, Box<std::result::Result<Value, Error>>),
    /// The function with the first number is called. Its answer has the second one.
    Call(u32, u32, Vec<Value>),
    /// No one waits for the answer of a call any more.
    GivenUp(u32),
    /// A function is called no more.
    Released(u32),
}

/// Wakes the event loop, and does not keep it running.
type Wake = ThreadsafeFunction<(), UnknownReturnValue, sys::napi_value, Status, false, true>;

/// The result of a function, on its way to its caller.
type ResultSender = oneshot::Sender<std::result::Result<Value, Error>>;

/// Carries results and calls from the mesh's threads to JavaScript.
pub(crate) struct Courier {
    make: FunctionRef<Make, Unknown<'static>>,
    wake: OnceLock<Wake>,
    messages: Mutex<Vec<Message>>,
    /// The operations under way, by their numbers.
    running: Mutex<HashMap<u32, AbortHandle>>,
    answers: Mutex<HashMap<u32, ResultSender>>,
    /// What serves the functions of JavaScript, by their numbers. It stays as long as that is not closed,
    /// whatever JavaScript forgets.
    servers: Mutex<HashMap<u32, Arc<dyn Object>>>,
    last_call: AtomicU32,
    engine: Arc<Engine>,
}

/// Ends the work for an event loop when it is dropped with it.
struct End(Weak<Courier>);

impl Drop for End {
    fn drop(&mut self) {
        if let Some(courier) = self.0.upgrade() {
            courier.end();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Courier {
    /// Tells `deliver` lists of messages, each as a kind, a number and a value. `make` makes what only
    /// JavaScript can make: records, errors, and values of JSON.
    pub(crate) fn start(
        deliver: &Function<'_, sys::napi_value, UnknownReturnValue>,
        make: &Function<'_, Make, Unknown<'static>>,
    ) -> Result<Arc<Self>> {
        let courier = Arc::new(Self {
            make: make.create_ref()?,
            wake: OnceLock::new(),
            messages: Mutex::default(),
            running: Mutex::default(),
            answers: Mutex::default(),
            servers: Mutex::default(),
            last_call: AtomicU32::new(0),
            engine: Arc::default(),
        });
        let end = End(Arc::downgrade(&courier));
        let wake = deliver.build_threadsafe_function::<()>().weak::<true>();
        let wake = wake.build_callback(move |context| match end.0.upgrade() {
            Some(courier) => courier.batch(&context.env),
            None => Ok(context.env.create_array(0)?.raw()),
        })?;
        // It was empty until now.
        let _ = courier.wake.set(wake);
        Ok(courier)
    }

    /// The function that makes what only JavaScript can make.
    pub(crate) fn make<'env>(
        &self,
        env: &'env Env,
    ) -> Result<Function<'env, Make, Unknown<'static>>> {
        self.make.borrow_back(env)
    }

    pub(crate) fn send(&self, message: Message) {
        let is_first = {
            let mut messages = lock(&self.messages);
            messages.push(message);
            messages.len() == 1
        };
        let Some(wake) = self.wake.get().filter(|_| is_first) else { return };
        if wake.call((), ThreadsafeFunctionCallMode::NonBlocking) != Status::Ok {
            self.end();
        }
    }

    /// Drops all that an event loop that has ended would do.
    fn end(&self) {
        // What is dropped here may come back for more, so the locks are free by then.
        let running = std::mem::take(&mut *lock(&self.running));
        running.values().for_each(AbortHandle::abort);
        let messages = std::mem::take(&mut *lock(&self.messages));
        let answers = std::mem::take(&mut *lock(&self.answers));
        let servers = std::mem::take(&mut *lock(&self.servers));
        drop((messages, answers, servers));
        // Their functions are gone.
        let engine = self.engine.clone();
        if let Ok(runtime) = runtime::handle() {
            runtime.spawn(async move { engine.close_nodes().await });
        }
    }

    /// The object where everything begins.
    pub(crate) fn engine(&self) -> Arc<dyn Object> {
        self.engine.clone()
    }

    /// Keeps what serves a function.
    pub(crate) fn serves(&self, function: u32, server: Arc<dyn Object>) {
        lock(&self.servers).insert(function, server);
    }

    /// Says that a function is called no more.
    pub(crate) fn release(&self, function: u32) {
        let server = lock(&self.servers).remove(&function);
        drop(server);
        self.send(Message::Released(function));
    }

    /// All messages that wait, in one list.
    fn batch(self: &Arc<Self>, env: &Env) -> Result<sys::napi_value> {
        let messages = std::mem::take(&mut *lock(&self.messages));
        let mut batch = env.create_array(0)?;
        let mut end = 0;
        for message in messages {
            let (kind, number, value) = match message {
                Message::Done(number, result) => {
                    if lock(&self.running).remove(&number).is_none() {
                        // It was given up meanwhile. A lock that it got is released with the result.
                        continue;
                    }
                    (0, number, js_of_result(env, self, *result)?)
                }
                Message::Call(function, number, mut arguments) => {
                    arguments.insert(0, Value::Int(function.into()));
                    match js_of(env, self, Value::List(arguments)) {
                        Ok(arguments) => (1, number, arguments),
                        Err(error) => {
                            // A call that JavaScript cannot read must not cost it the others.
                            let message = format!("the request cannot be read: {}", error.reason);
                            let error = Error::new(ErrorKind::InvalidArgument, message);
                            self.answer(number, Err(error));
                            continue;
                        }
                    }
                }
                Message::GivenUp(number) => (2, number, Null.into_unknown(env)?),
                Message::Released(number) => (3, number, Null.into_unknown(env)?),
            };
            batch.set(end, kind)?;
            batch.set(end + 1, number)?;
            batch.set(end + 2, value)?;
            end += 3;
        }
        Ok(batch.raw())
    }

    /// Remembers how to give up an operation that has begun.
    pub(crate) fn began(&self, number: u32, running: AbortHandle) {
        lock(&self.running).insert(number, running);
    }

    /// Gives up an operation.
    pub(crate) fn cancel(&self, number: u32) {
        let running = lock(&self.running).remove(&number);
        let _ = running.map(|running| running.abort());
    }

    /// Calls a function. Returns the number of the call, and what will have its answer.
    pub(crate) fn ask(
        &self,
        function: u32,
        arguments: Vec<Value>,
    ) -> (u32, oneshot::Receiver<std::result::Result<Value, Error>>) {
        let (sender, answer) = oneshot::channel();
        let number = self.last_call.fetch_add(1, Ordering::Relaxed);
        lock(&self.answers).insert(number, sender);
        self.send(Message::Call(function, number, arguments));
        (number, answer)
    }

    /// Answers a call. Without effect if its caller is gone.
    pub(crate) fn answer(&self, number: u32, result: std::result::Result<Value, Error>) {
        let answer = lock(&self.answers).remove(&number);
        // Without a receiver the caller is gone.
        let _ = answer.map(|answer| answer.send(result));
    }

    /// Gives up a call that has no answer yet.
    pub(crate) fn give_up(&self, number: u32) {
        if lock(&self.answers).remove(&number).is_some() {
            self.send(Message::GivenUp(number));
        }
    }
}

//! Operations of any kind with encoded arguments, and queues that get their results.
//!
//! Invariants: each operation that is pending has one result in its queue, or none if it was cancelled; the
//! calls of a function go to the queue with which it was given; a reader that waits ends when the queue is
//! closed.

use std::collections::{HashMap, VecDeque};
use std::ffi::{c_char, c_void};
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use futures_util::FutureExt;
use net_sdk::{Error, ErrorKind, Object, Value, Work};
use tokio::task::AbortHandle;

use crate::encoding::{self, write_int, write_list, write_text};
use crate::handles::{self, Entry, aspen_handle};
use crate::memory::{self, aspen_bytes, slice, text};
use crate::runtime;
use crate::serving::Reply;
use crate::status::{aspen_status, entry, fault, invalid, status_of};

/// Messages that a reader gets at once.
const MOST: usize = 1024;

enum Message {
    /// The result of an operation.
    Result(u64, Result<Value, Error>),
    /// A call of a function, and how to answer it.
    Call(u64, aspen_handle, Vec<Value>),
    /// The caller does not wait for an answer any more.
    GivenUp(aspen_handle),
    /// A function is not used any more.
    Released(u64),
}

impl Message {
    fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Result(number, Ok(value)) => {
                write_list(out, 3);
                write_int(out, 0);
                write_int(out, number.cast_signed());
                encoding::write(out, value);
            }
            Self::Result(number, Err(error)) => {
                write_list(out, 6);
                write_int(out, 1);
                write_int(out, number.cast_signed());
                write_int(out, status_of(error.kind) as i64);
                [error.message, error.hint, error.code]
                    .iter()
                    .for_each(|text| write_text(out, text));
            }
            Self::Call(function, call, arguments) => {
                write_list(out, 4);
                write_int(out, 2);
                write_int(out, function.cast_signed());
                write_int(out, call.cast_signed());
                encoding::write(out, Value::List(arguments));
            }
            Self::GivenUp(call) => {
                write_list(out, 2);
                write_int(out, 3);
                write_int(out, call.cast_signed());
            }
            Self::Released(function) => {
                write_list(out, 2);
                write_int(out, 4);
                write_int(out, function.cast_signed());
            }
        }
    }
}

#[derive(Default)]
struct State {
    messages: VecDeque<Message>,
    running: HashMap<u64, AbortHandle>,
    is_closed: bool,
}

/// Results and calls on their way to the program.
#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

impl Queue {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a message, unless the queue is closed.
    fn push(&self, message: Message) -> bool {
        let mut state = self.state();
        if state.is_closed {
            return false;
        }
        state.messages.push_back(message);
        drop(state);
        self.changed.notify_one();
        true
    }

    /// Ends all readers and operations.
    pub(crate) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        let messages = std::mem::take(&mut state.messages);
        let running = std::mem::take(&mut state.running);
        drop(state);
        self.changed.notify_all();
        running.into_values().for_each(|task| task.abort());
        drop(messages);
    }

    /// Continues an operation on the threads of the mesh.
    fn spawn(self: &Arc<Self>, number: u64, work: Work) -> Result<(), Error> {
        let queue = self.clone();
        let mut state = self.state();
        if state.is_closed {
            return Err(Error::new(ErrorKind::Closed, "the queue is closed"));
        }
        let task = runtime::handle()?.spawn(async move {
            let done = AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|_| Err(fault()));
            let mut state = queue.state();
            // An operation that was cancelled has no result.
            if state.running.remove(&number).is_some() {
                state.messages.push_back(Message::Result(number, done));
                drop(state);
                queue.changed.notify_one();
            }
        });
        // The task looks for itself only after this lock.
        state.running.insert(number, task.abort_handle());
        Ok(())
    }

    fn next(&self, timeout_ms: i64) -> Result<Vec<Message>, Error> {
        let end = runtime::limit(timeout_ms).and_then(|time| Instant::now().checked_add(time));
        let mut state = self.state();
        loop {
            if state.is_closed {
                return Err(Error::new(ErrorKind::Closed, "the queue is closed"));
            }
            if !state.messages.is_empty() {
                let count = state.messages.len().min(MOST);
                return Ok(state.messages.drain(..count).collect());
            }
            state = match end.map(|end| end.saturating_duration_since(Instant::now())) {
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(left) if left.is_zero() => {
                    return Err(Error::new(ErrorKind::TimedOut, "nothing came in time"));
                }
                Some(left) => {
                    self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }
}

/// A function of the program, whose calls go to a queue.
pub(crate) struct Function {
    queue: Arc<Queue>,
    number: u64,
}

impl Function {
    pub(crate) fn new(queue: Arc<Queue>, number: u64) -> Self {
        Self { queue, number }
    }
}

impl Drop for Function {
    fn drop(&mut self) {
        self.queue.push(Message::Released(self.number));
    }
}

/// Tells the program when a call ends without an answer.
struct Asked {
    queue: Arc<Queue>,
    call: aspen_handle,
}

impl Drop for Asked {
    fn drop(&mut self) {
        if handles::remove(self.call).is_some() {
            self.queue.push(Message::GivenUp(self.call));
        }
    }
}

impl net_sdk::Function for Function {
    fn call(&self, arguments: Vec<Value>) -> Work {
        let queue = self.queue.clone();
        let number = self.number;
        Box::pin(async move {
            let (reply, answer) = Reply::new();
            let asked = Asked { queue, call: handles::add(Entry::Call(reply)) };
            if !asked.queue.push(Message::Call(number, asked.call, arguments)) {
                return Err(crate::serving::stopped());
            }
            answer.await.unwrap_or_else(|_| Err(crate::serving::stopped()))
        })
    }
}

/// Makes a queue for `aspen_begin`. End it with `aspen_free`, which cancels what it waits for.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_queue(queue: *mut aspen_handle) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let queue = unsafe { memory::out(queue, "queue") }?;
        *queue = handles::add(Entry::Queue(Arc::default()));
        Ok(aspen_status::ASPEN_OK)
    })
}

fn object_of(handle: aspen_handle) -> Result<Arc<dyn Object>, Error> {
    match handle {
        0 => Ok(Arc::new(aspen_sdk::Engine::default())),
        handle => handles::object(handle),
    }
}

fn encoded(value: Value) -> aspen_bytes {
    let mut data = Vec::new();
    encoding::write(&mut data, value);
    aspen_bytes::new(&data)
}

/// Begins any operation of any object. `arguments` is an encoded list; see "Every operation" at the top.
///
/// Returns `ASPEN_OK` with the encoded result if it is there at once. Otherwise returns `ASPEN_PENDING`, and
/// `queue` gets the result under `number`, which no other pending operation of the queue may have. The object
/// 0 has the operations `start` and `connect`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_begin(
    queue: aspen_handle,
    number: u64,
    object: aspen_handle,
    operation: *const c_char,
    arguments: *const c_void,
    arguments_len: usize,
    result: *mut aspen_bytes,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (result, operation, arguments) = unsafe {
            let result = memory::out(result, "result")?;
            (result, text(operation, "operation")?, slice(arguments, arguments_len, "arguments")?)
        };
        let queue = handles::queue(queue)?;
        if queue.state().running.contains_key(&number) {
            return Err(invalid(format!("the operation {number} is still pending")));
        }
        let arguments = encoding::read_arguments(arguments, Some(&queue))?;
        let mut work = runtime::begin(object_of(object)?, &operation, arguments)?;
        let runtime = runtime::handle()?;
        let _runtime = runtime.enter();
        match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(done) => {
                *result = encoded(done?);
                Ok(aspen_status::ASPEN_OK)
            }
            Poll::Pending => queue.spawn(number, work).map(|()| aspen_status::ASPEN_PENDING),
        }
    })
}

/// Cancels a pending operation. Returns whether it did: if not, the queue has or had its result.
#[unsafe(no_mangle)]
pub extern "C" fn aspen_cancel(queue: aspen_handle, number: u64) -> bool {
    let mut was_cancelled = false;
    entry(|| {
        let task = handles::queue(queue)?.state().running.remove(&number);
        was_cancelled = task.is_some();
        if let Some(task) = task {
            task.abort();
        }
        Ok(aspen_status::ASPEN_OK)
    });
    was_cancelled
}

/// Waits for messages of a queue: results of operations, and calls of functions. `messages` has one or
/// several, one after the other. Waits without end if `timeout_ms` is negative.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_queue_next(
    queue: aspen_handle,
    timeout_ms: i64,
    messages: *mut aspen_bytes,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let messages = unsafe { memory::out(messages, "messages") }?;
        let found = handles::queue(queue)?.next(timeout_ms)?;
        let mut data = Vec::new();
        found.into_iter().for_each(|message| message.write(&mut data));
        *messages = aspen_bytes::new(&data);
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Answers a call of a queue with an encoded value. `aspen_refuse` answers with an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_answer(
    call: aspen_handle,
    result: *const c_void,
    result_len: usize,
) -> aspen_status {
    entry(|| {
        let call = handles::take_call(call)?;
        // SAFETY: see the rules for pointers in the header.
        let value = unsafe { slice(result, result_len, "result") }
            .and_then(|data| encoding::read(data, None));
        let failed = value.as_ref().err().cloned();
        call.send(value);
        failed.map_or(Ok(aspen_status::ASPEN_OK), Err)
    })
}

/// Does any operation of any object, and waits for its encoded result. It is cancelled after `timeout_ms`,
/// unless that is negative. For arguments and objects see `aspen_begin`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_do(
    object: aspen_handle,
    operation: *const c_char,
    arguments: *const c_void,
    arguments_len: usize,
    timeout_ms: i64,
    result: *mut aspen_bytes,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (result, operation, arguments) = unsafe {
            let result = memory::out(result, "result")?;
            (result, text(operation, "operation")?, slice(arguments, arguments_len, "arguments")?)
        };
        let arguments = encoding::read_arguments(arguments, None)?;
        let work = runtime::begin(object_of(object)?, &operation, arguments)?;
        *result = encoded(runtime::wait(work, runtime::limit(timeout_ms))?);
        Ok(aspen_status::ASPEN_OK)
    })
}

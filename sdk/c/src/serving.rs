//! Functions of the program that answer calls.
//!
//! Invariants: they run on threads of their own, never on those of the mesh; each call has one answer; the
//! program hears when a function is not used any more.

use std::ffi::{c_char, c_void};
use std::sync::{Arc, Mutex, PoisonError};

use net_sdk::{Error, ErrorKind, Value, Work};
use tokio::sync::{Semaphore, oneshot};

use crate::handles::{self, Entry, aspen_handle, returned};
use crate::memory::{json, optional_text, out, text};
use crate::runtime;
use crate::status::{aspen_status, c_text, entry, invalid, kind_of};

type CallResult = Result<Value, Error>;

/// Takes the answer of a call.
pub(crate) struct Reply(Mutex<Option<oneshot::Sender<CallResult>>>);

impl Reply {
    pub(crate) fn new() -> (Arc<Self>, oneshot::Receiver<CallResult>) {
        let (sender, answer) = oneshot::channel();
        (Arc::new(Self(Mutex::new(Some(sender)))), answer)
    }

    pub(crate) fn send(&self, answer: CallResult) {
        let sender = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        // Without a receiver the caller is gone.
        let _ = sender.map(|sender| sender.send(answer));
    }
}

/// What a caller gets if its function ended without an answer.
pub(crate) fn stopped() -> Error {
    Error::new(ErrorKind::Internal, "the program that serves this method has stopped it")
}

/// Answers a call: `request` is JSON text, and `caller` the identity of the node that calls. Both are there
/// until the function returns.
///
/// It runs on a thread of its own, and may block. It answers with `aspen_respond` or `aspen_refuse`, also later
/// and on other threads.
pub type aspen_handler = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        call: aspen_handle,
        request: *const c_char,
        caller: *const c_char,
    ),
>;

/// Frees the context of a handler.
pub type aspen_release = Option<unsafe extern "C" fn(context: *mut c_void)>;

/// Maximum number of calls that handlers answer at once, each on a thread; more are refused.
const MAX_RUNNING: usize = 1_024;
static RUNNING: Semaphore = Semaphore::const_new(MAX_RUNNING);

/// What the program gave for its handler.
struct Handler {
    function: aspen_handler,
    release: aspen_release,
    context: *mut c_void,
}

// SAFETY: the header says that handlers are called on several threads.
unsafe impl Send for Handler {}
// SAFETY: as above.
unsafe impl Sync for Handler {}

impl Drop for Handler {
    fn drop(&mut self) {
        let Some(release) = self.release else { return };
        let context = self.context as usize;
        // SAFETY: no handler runs any more, and none will.
        let release = move || unsafe { release(context as *mut c_void) };
        // Without a thread, memory is lost, and nothing else.
        let _ = std::thread::Builder::new().name("aspen-call".to_owned()).spawn(release);
    }
}

/// Removes the handle of a call that has no caller any more.
struct Open(aspen_handle);

impl Drop for Open {
    fn drop(&mut self) {
        handles::remove(self.0);
    }
}

struct Function(Arc<Handler>);

impl net_sdk::Function for Function {
    fn call(&self, arguments: Vec<Value>) -> Work {
        let handler = self.0.clone();
        Box::pin(async move {
            let mut arguments = arguments.into_iter();
            let (Some(Value::Json(request)), Some(Value::Text(caller))) =
                (arguments.next(), arguments.next())
            else {
                return Err(Error::new(ErrorKind::Internal, "the engine made no call of this"));
            };
            let (reply, answer) = Reply::new();
            let call = Open(handles::add(Entry::Call(reply)));
            let number = call.0;
            // The threads of the runtime write files for the node: handlers that wait for that must not fill
            // them.
            let permit = RUNNING.try_acquire().map_err(|_| {
                let message = "the program answers as many calls as it can already";
                Error::new(ErrorKind::Unavailable, message)
            })?;
            let thread = std::thread::Builder::new().name("aspen-call".to_owned());
            let started = thread.spawn(move || {
                let _permit = permit;
                let request = c_text(&String::from_utf8_lossy(&request));
                let caller = c_text(&caller);
                if let Some(function) = handler.function {
                    // SAFETY: the program says what its function does.
                    unsafe { function(handler.context, number, request.as_ptr(), caller.as_ptr()) };
                }
            });
            started.map_err(|error| {
                Error::new(ErrorKind::Unavailable, format!("cannot start a thread: {error}"))
            })?;
            answer.await.unwrap_or_else(|_| Err(stopped()))
        })
    }
}

/// Answers the calls of a method of a service, from all nodes of the mesh, until `service_handle` or the node
/// is closed.
///
/// `release` may be NULL. Otherwise it is called once with `context`, when no call needs that any more, also if
/// this function fails; not if the process ends before.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_serve(
    node: aspen_handle,
    service: *const c_char,
    method: *const c_char,
    handler: aspen_handler,
    context: *mut c_void,
    release: aspen_release,
    service_handle: *mut aspen_handle,
) -> aspen_status {
    // It releases the context whatever fails.
    let handler = Handler { function: handler, release, context };
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (service_handle, service, method) = unsafe {
            (
                out(service_handle, "service_handle")?,
                text(service, "service")?,
                text(method, "method")?,
            )
        };
        if handler.function.is_none() {
            return Err(invalid("handler is NULL"));
        }
        let node = handles::object(node)?;
        let function = Value::Function(Arc::new(Function(Arc::new(handler))));
        let method = Value::List(vec![method.into(), "unary".into(), function]);
        let work = runtime::begin(node, "serve", vec![service.into(), Value::List(vec![method])])?;
        *service_handle = returned(runtime::wait(work, None)?)?;
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Answers a call with JSON text. The call is over then, also if `response` is invalid: its caller gets an
/// error.
///
/// Returns `ASPEN_CLOSED` if the call was answered before, or its caller gave up.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_respond(
    call: aspen_handle,
    response: *const c_char,
) -> aspen_status {
    entry(|| {
        let call = handles::take_call(call)?;
        // SAFETY: see the rules for pointers in the header.
        match unsafe { json(response, "response") } {
            Ok(response) => call.send(Ok(Value::Json(response))),
            Err(error) => {
                call.send(Err(Error::new(
                    ErrorKind::Internal,
                    "the service answered with invalid JSON",
                )));
                return Err(error);
            }
        }
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Answers a call with an error: a status such as `ASPEN_CALL_FAILED`, a stable word for programs or NULL, and
/// what failed and why.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_refuse(
    call: aspen_handle,
    status: i32,
    code: *const c_char,
    message: *const c_char,
) -> aspen_status {
    entry(|| {
        let call = handles::take_call(call)?;
        // SAFETY: see the rules for pointers in the header.
        let (code, message) = unsafe { (optional_text(code, "code"), text(message, "message")) };
        let failed = code.as_ref().err().or(message.as_ref().err()).cloned();
        let message = message.unwrap_or_else(|_| "the service refused the call".to_owned());
        let code = code.ok().flatten().unwrap_or_default();
        call.send(Err(Error::new(kind_of(status), message).with_code(code)));
        failed.map_or(Ok(aspen_status::ASPEN_OK), Err)
    })
}

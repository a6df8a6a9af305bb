//! What functions return, and why they failed.
//!
//! Invariants: every failure sets the last error of its thread; a panic becomes an error.

use std::cell::RefCell;
use std::ffi::{CString, c_char};
use std::panic::{AssertUnwindSafe, catch_unwind};

use net_sdk::{Error, ErrorKind};

/// What a function returns. Failures are negative, and `aspen_last_error` says more about them.
#[repr(i32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum aspen_status {
    /// It is done.
    ASPEN_OK = 0,
    /// A stream has ended.
    ASPEN_END = 1,
    /// An operation continues, and its queue gets the result.
    ASPEN_PENDING = 2,
    /// An argument is invalid: correct it.
    ASPEN_INVALID_ARGUMENT = -1,
    /// What was named does not exist.
    ASPEN_NOT_FOUND = -2,
    /// Another program uses or has changed it.
    ASPEN_CONFLICT = -3,
    /// The program lacks a permission.
    ASPEN_DENIED = -4,
    /// No answer came in time. The work may have been done.
    ASPEN_TIMED_OUT = -5,
    /// The other side cannot be reached, or has too much to do: try again later.
    ASPEN_UNAVAILABLE = -6,
    /// The service answered with an error of its own, which `code` names.
    ASPEN_CALL_FAILED = -7,
    /// The node, the connection or the handle is closed.
    ASPEN_CLOSED = -8,
    /// A fault of this library or of the system below it.
    ASPEN_INTERNAL = -9,
    /// The server stopped or was lost during a call. The call may have run.
    ASPEN_INTERRUPTED = -10,
}
use aspen_status::*;

/// Why a function failed. No text is NULL.
#[repr(C)]
#[derive(Debug)]
pub struct aspen_error {
    /// What the function returned.
    pub status: aspen_status,
    /// What failed, and why.
    pub message: *const c_char,
    /// What a person can do about it, or an empty text.
    pub hint: *const c_char,
    /// A stable word of the service or the cluster, such as `NO_QUORUM`, or an empty text.
    pub code: *const c_char,
}

struct Last {
    status: aspen_status,
    message: CString,
    hint: CString,
    code: CString,
}

thread_local! {
    static LAST: RefCell<Option<Last>> = const { RefCell::new(None) };
}

pub(crate) fn status_of(kind: ErrorKind) -> aspen_status {
    match kind {
        ErrorKind::InvalidArgument => ASPEN_INVALID_ARGUMENT,
        ErrorKind::NotFound => ASPEN_NOT_FOUND,
        ErrorKind::Conflict => ASPEN_CONFLICT,
        ErrorKind::Denied => ASPEN_DENIED,
        ErrorKind::TimedOut => ASPEN_TIMED_OUT,
        ErrorKind::Unavailable => ASPEN_UNAVAILABLE,
        ErrorKind::CallFailed => ASPEN_CALL_FAILED,
        ErrorKind::Closed => ASPEN_CLOSED,
        ErrorKind::Internal => ASPEN_INTERNAL,
        ErrorKind::Interrupted => ASPEN_INTERRUPTED,
    }
}

/// The kind of error that a number of the program stands for.
pub(crate) fn kind_of(status: i32) -> ErrorKind {
    const KINDS: [ErrorKind; 8] = [
        ErrorKind::InvalidArgument,
        ErrorKind::NotFound,
        ErrorKind::Conflict,
        ErrorKind::Denied,
        ErrorKind::TimedOut,
        ErrorKind::Unavailable,
        ErrorKind::Closed,
        ErrorKind::Internal,
    ];
    let kind = KINDS.into_iter().find(|kind| status_of(*kind) as i32 == status);
    kind.unwrap_or(ErrorKind::CallFailed)
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

/// The error of an operation that panicked.
pub(crate) fn fault() -> Error {
    Error::new(ErrorKind::Internal, "a fault in aspen ended this operation")
        .with_hint("Please report it")
}

/// A text without NUL, which would end it early.
pub(crate) fn c_text(text: &str) -> CString {
    CString::new(text.replace('\0', "\\x00")).unwrap_or_default()
}

fn fail(error: &Error) -> aspen_status {
    let status = status_of(error.kind);
    let message = c_text(&error.message);
    let hint = c_text(&error.hint);
    let code = c_text(&error.code);
    let last = Last { status, message, hint, code };
    // A thread that is ending has no last error.
    let _ = LAST.try_with(|slot| slot.replace(Some(last)));
    status
}

/// Runs the body of a function that C calls.
pub(crate) fn entry(body: impl FnOnce() -> Result<aspen_status, Error>) -> aspen_status {
    match catch_unwind(AssertUnwindSafe(body)) {
        Ok(Ok(status)) => status,
        Ok(Err(error)) => fail(&error),
        Err(_) => fail(&fault()),
    }
}

/// Says why the last function that failed on this thread did so. The texts stay until the next failure on
/// this thread.
#[unsafe(no_mangle)]
pub extern "C" fn aspen_last_error() -> aspen_error {
    let found = LAST.try_with(|last| {
        let last = last.borrow();
        let last = last.as_ref()?;
        let message = last.message.as_ptr();
        let hint = last.hint.as_ptr();
        let code = last.code.as_ptr();
        Some(aspen_error { status: last.status, message, hint, code })
    });
    let none = || {
        let empty = c"".as_ptr();
        aspen_error { status: ASPEN_OK, message: empty, hint: empty, code: empty }
    };
    found.ok().flatten().unwrap_or_else(none)
}

//! Memory that the library and the program give each other.
//!
//! Invariants: outputs are zero until a function succeeds; pointers, lengths and texts of the program are
//! checked before they are used; everything that the library returns is from `malloc`, and ends with a NUL
//! that its length leaves out.

use std::ffi::{CStr, c_char, c_void};
use std::ptr;

use bytes::Bytes;
use net_sdk::Error;

use crate::status::invalid;

/// Bytes that the library returns. A NUL follows them, so text can be printed as it is.
#[repr(C)]
#[derive(Debug)]
pub struct aspen_bytes {
    /// The first byte.
    pub data: *mut c_char,
    /// How many there are, without the NUL.
    pub len: usize,
}

impl aspen_bytes {
    pub(crate) fn new(bytes: &[u8]) -> Self {
        // SAFETY: the memory is as large as what is written, or the process ends.
        unsafe {
            let data = libc::malloc(bytes.len() + 1).cast::<u8>();
            if data.is_null() {
                std::process::abort();
            }
            ptr::copy_nonoverlapping(bytes.as_ptr(), data, bytes.len());
            *data.add(bytes.len()) = 0;
            Self { data: data.cast(), len: bytes.len() }
        }
    }
}

/// A text for C, from `malloc`.
pub(crate) fn new_text(text: &str) -> *mut c_char {
    aspen_bytes::new(crate::status::c_text(text).as_bytes()).data
}

/// Frees memory from `malloc`, and forgets where it was.
pub(crate) unsafe fn free_text(text: &mut *mut c_char) {
    // SAFETY: the caller says that it is from `new_text`, or NULL.
    unsafe { libc::free(text.cast::<c_void>()) };
    *text = ptr::null_mut();
}

/// An output that the program may leave out.
pub(crate) unsafe fn optional_out<'a, T>(
    out: *mut T,
    name: &str,
) -> Result<Option<&'a mut T>, Error> {
    if out.is_null() {
        return Ok(None);
    }
    if !out.is_aligned() {
        return Err(invalid(format!("{name} is not aligned")));
    }
    // SAFETY: the program gives memory for it. All types of the header may be zero.
    unsafe {
        out.write_bytes(0, 1);
        Ok(Some(&mut *out))
    }
}

/// An output, which is zero now.
pub(crate) unsafe fn out<'a, T>(out: *mut T, name: &str) -> Result<&'a mut T, Error> {
    // SAFETY: as above.
    unsafe { optional_out(out, name) }?.ok_or_else(|| invalid(format!("{name} is NULL")))
}

/// A text that the program may leave out.
pub(crate) unsafe fn optional_text(
    text: *const c_char,
    name: &str,
) -> Result<Option<String>, Error> {
    if text.is_null() {
        return Ok(None);
    }
    // SAFETY: the program gives a text that ends with NUL.
    let text = unsafe { CStr::from_ptr(text) }.to_str();
    text.map(|text| Some(text.to_owned())).map_err(|_| invalid(format!("{name} is not UTF-8")))
}

/// A text.
pub(crate) unsafe fn text(text: *const c_char, name: &str) -> Result<String, Error> {
    // SAFETY: as above.
    unsafe { optional_text(text, name) }?.ok_or_else(|| invalid(format!("{name} is NULL")))
}

/// Bytes of the program, for as long as its call lasts.
pub(crate) unsafe fn slice<'a>(
    data: *const c_void,
    len: usize,
    name: &str,
) -> Result<&'a [u8], Error> {
    if len == 0 {
        return Ok(&[]);
    }
    if data.is_null() {
        return Err(invalid(format!("{name} is NULL, and its length is {len}")));
    }
    if isize::try_from(len).is_err() {
        return Err(invalid(format!("{name} cannot have {len} bytes")));
    }
    // SAFETY: the program gives so many bytes.
    Ok(unsafe { std::slice::from_raw_parts(data.cast(), len) })
}

/// A copy of bytes of the program.
pub(crate) unsafe fn bytes(data: *const c_void, len: usize, name: &str) -> Result<Bytes, Error> {
    // SAFETY: as above.
    unsafe { slice(data, len, name) }.map(Bytes::copy_from_slice)
}

/// A text of the program that must be JSON.
pub(crate) unsafe fn json(given: *const c_char, name: &str) -> Result<Bytes, Error> {
    // SAFETY: as above.
    let text = unsafe { text(given, name) }?;
    match serde_json::from_str::<serde_json::Value>(&text) {
        Ok(_) => Ok(text.into()),
        Err(error) => Err(invalid(format!("{name} is not JSON: {error}"))),
    }
}

/// Frees bytes that the library returned, and sets the structure to zero. NULL is fine.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_bytes_free(bytes: *mut aspen_bytes) {
    // SAFETY: the program gives what a function returned, or zero.
    if let Some(bytes) = unsafe { bytes.as_mut() } {
        // SAFETY: as above.
        unsafe { libc::free(bytes.data.cast()) };
        (bytes.data, bytes.len) = (ptr::null_mut(), 0);
    }
}

/// Frees a text that the library returned, and sets it to NULL: `aspen_text_free(&text)`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_text_free(text: *mut *mut c_char) {
    // SAFETY: the program gives what a function returned, or NULL.
    if let Some(text) = unsafe { text.as_mut() } {
        // SAFETY: as above.
        unsafe { free_text(text) };
    }
}

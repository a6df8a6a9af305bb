//! The C library `aspen`. Go and other languages with a C interface are built on it, too.
//!
//! `aspen.h` is generated from this crate by `sdk/c/make-header`, so the documentation here is written for
//! people who write C.
//!
//! Invariants: no argument and no order of calls makes the library crash, except pointers to memory that is
//! not there; handles are numbers that are never used twice, so a freed handle is an error; a function of the
//! program is never called on a thread of the mesh or under a lock.
#![allow(non_camel_case_types, reason = "the names are those of C")]
#![allow(
    clippy::missing_safety_doc,
    reason = "the rules for pointers are written once, at the top of the header"
)]

// The header has the functions in this order.
mod status;

mod memory;

mod handles;

mod node;

mod serving;

mod cluster;

mod json;

mod queue;

mod encoding;
mod runtime;

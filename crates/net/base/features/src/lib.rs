//! Fixes the features of outside packages, so that all crates share one build of them. It has no code.
//!
//! Cargo compiles a package again for each set of features that the selected crates ask for. Without this
//! crate, `cargo test`, `cargo test -p net-rpc` and `cargo build` would each compile `syn`, and with it every
//! macro and everything above it. `net-types` depends on this crate, and so does every other crate.

use arrayvec as _;
use bitflags as _;
use blake2 as _;
use bytes as _;
use derive_more as _;
use digest as _;
use futures as _;
use futures_channel as _;
use futures_core as _;
use futures_sink as _;
use futures_util as _;
use generic_array as _;
use getrandom as _;
use hashbrown as _;
use jiff as _;
use libc as _;
use log as _;
use memchr as _;
use num_traits as _;
use once_cell as _;
use portable_atomic as _;
use rustix as _;
use serde as _;
use serde_core as _;
use sha2 as _;
use signature as _;
use slab as _;
use smallvec as _;
use subtle as _;
use tracing_core as _;
use typenum as _;
use zerocopy as _;
use zeroize as _;

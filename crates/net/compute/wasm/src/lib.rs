//! Runs sandboxed WebAssembly modules with limits of time and memory.
//!
//! An [`Engine`] compiles modules, a [`Module`] starts instances, and an [`Instance`] takes calls: bytes in,
//! bytes out. What a module may ask of the node is up to a [`Host`]. The crate knows nothing of daemons or
//! plugins.
//!
//! ```
//! use std::sync::Arc;
//!
//! use net_wasm::{Engine, EngineOptions, Host, Level, Limits};
//!
//! struct Quiet;
//!
//! impl Host for Quiet {
//!     fn log(&self, _: Level, _: &str) {}
//! }
//!
//! let engine = Engine::new(EngineOptions::default())?;
//! let module = engine.load_trusted(br#"(module
//!     (memory (export "memory") 1)
//!     (func (export "aspen_abi_version") (result i32) i32.const 1)
//!     (func (export "aspen_reserve") (param i32) (result i32) i32.const 8)
//!     (func (export "echo") (param i32 i32) (result i64)
//!         local.get 0 i64.extend_i32_u i64.const 32 i64.shl
//!         local.get 1 i64.extend_i32_u i64.or))"#)?;
//! let mut instance = module.start(Arc::new(Quiet), Limits::default())?;
//! assert_eq!(instance.call("echo", b"hello")?, "hello");
//! # Ok::<(), net_wasm::WasmError>(())
//! ```
//!
//! # Modules of others
//!
//! [`Engine::load`] compiles in a child process, with limits on time and memory. The child is the same program,
//! so its `main` begins with these lines. Without them, `load` fails with [`WasmError::NoCompiler`].
//!
//! ```text
//! if let Some(code) = net_wasm::run_compiler() {
//!     return code;
//! }
//! ```
//!
//! # Calling convention
//!
//! A module exports `memory`, `aspen_abi_version() -> i32`, which returns 1, and
//! `aspen_reserve(len: i32) -> i32`. For each call the host reserves memory with it, writes the input there and
//! calls an export `(address, len) -> i64`. The result is `(address << 32) | len` of the answer, which the host
//! copies at once.
//!
//! A module may import functions of `aspen`: `log(level, address, len)`, and any function that takes pairs of
//! address and length and returns an `i32`. The latter go to [`Host::call`]; they return the length of a
//! [`Reply`], and `result_read(address, len) -> i32` copies it into the module's memory.
//!
//! It may also import WASI Preview 1 for clocks, random numbers and output, but gets no file and no socket. Its
//! export `_initialize` runs first, if it has one.
//!
//! Invariants: a module reaches nothing else but its [`Host`]; every address and length from it is checked
//! before use; no module causes a panic here. Loading and calling block, so async code does both on a thread
//! for blocking work. With a [deterministic](Host::is_deterministic) host, equal calls of equal modules give
//! equal results on all machines.
//!
//! # Features
//!
//! `runtime` compiles and runs modules. It takes minutes to build, so programs for a first look leave it
//! out. Then [`Engine::new`] fails with [`WasmError::NoRuntime`], and [`is_available`] is false.

#[cfg(feature = "runtime")]
mod cache;
#[cfg(feature = "runtime")]
mod compile_queue;
#[cfg(feature = "runtime")]
mod compiler;
#[cfg(feature = "runtime")]
mod engine;
mod error;
mod host;
#[cfg(feature = "runtime")]
mod imports;
#[cfg(feature = "runtime")]
mod instance;
pub mod limits;
#[cfg(feature = "runtime")]
mod module;
#[cfg(not(feature = "runtime"))]
mod no_runtime;
mod options;
#[cfg(feature = "runtime")]
mod state;
#[cfg(feature = "runtime")]
mod wasi;

#[cfg(feature = "runtime")]
pub use compiler::child::{is_available, run_compiler};
#[cfg(feature = "runtime")]
pub use engine::Engine;
pub use error::WasmError;
pub use host::{Host, Level, Reply};
#[cfg(feature = "runtime")]
pub use instance::Instance;
#[cfg(feature = "runtime")]
pub use module::Module;
#[cfg(not(feature = "runtime"))]
pub use no_runtime::{Engine, Instance, Module, is_available, run_compiler};
pub use options::{CompilerOptions, EngineOptions, Limits};

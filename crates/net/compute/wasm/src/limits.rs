//! Limits of WebAssembly modules.

use core::time::Duration;

/// Maximum number of instances of all modules at one time. Each reserves 4 GiB of addresses, and memory only
/// for what it uses.
pub const MAX_WASM_INSTANCES: u32 = 1_000;
/// Maximum size in bytes of the input and of the result of a call, such as a whole state.
pub const MAX_WASM_CALL_BYTES: usize = 128 << 20;
/// Maximum total size in bytes of all arguments of a call from a module to its host, and of the reply.
pub const MAX_WASM_DATA_BYTES: usize = 16 << 20;
/// Memory of an instance, unless its caller chooses another limit.
pub const WASM_MEMORY_BYTES: usize = 256 << 20;
/// Time of one call, unless its caller chooses another limit.
pub const WASM_CALL_TIME: Duration = Duration::from_secs(1);
/// Time between two checks whether a call takes too long. A call may be late by two of them.
pub const WASM_TICK: Duration = Duration::from_millis(10);
/// Maximum number of messages that an instance logs per second; others are dropped and counted.
pub const WASM_LOGS_PER_SEC: u32 = 100;
/// Maximum number of compiled modules in a cache, each a few times as large as its module. The one that was
/// used least recently goes first.
pub const MAX_WASM_CACHED_MODULES: usize = 256;
/// Maximum total size in bytes of all files of a cache.
pub const MAX_WASM_CACHE_BYTES: u64 = 2 << 30;
/// On a small disk, a cache takes at most one of so many parts: any team with daemons can fill it.
pub const WASM_CACHE_DISK_PARTS: u64 = 50;
/// Maximum number of modules that a process compiles at one time. Each takes a core, and up to
/// [`WASM_COMPILE_MEMORY_BYTES`].
pub const MAX_WASM_COMPILERS: usize = 2;
/// Maximum number of modules that are compiled or wait for it. Each holds a thread and its own bytes. More are
/// refused.
pub const MAX_WASM_WAITING: usize = 128;
/// Maximum number of modules per owner in [`MAX_WASM_WAITING`].
pub const MAX_WASM_WAITING_PER_OWNER: usize = 16;
/// Processor time to compile a small module, unless the engine has another limit.
pub const WASM_COMPILE_TIME: Duration = Duration::from_secs(60);
/// Further processor time for each MiB of a module. Usual modules need a fifth of it.
pub const WASM_COMPILE_TIME_PER_MIB: Duration = Duration::from_secs(10);
/// A compiler that runs for so many times its processor time ends, and the machine is to blame.
pub const WASM_COMPILE_WALL_TIME_FACTOR: u32 = 10;
/// Memory to compile a small module, unless the engine has another limit.
pub const WASM_COMPILE_MEMORY_BYTES: u64 = 512 << 20;
/// Further bytes of memory for each byte of a module: 2.1 GiB in all for the largest one.
pub const WASM_COMPILE_MEMORY_FACTOR: u64 = 32;
/// Bytes of the machine code of a small module. The node holds them twice while it loads the module.
pub const WASM_CODE_BYTES: usize = 32 << 20;
/// Further bytes of machine code for each byte of a module.
pub const WASM_CODE_FACTOR: usize = 16;
/// Maximum size in bytes of the compiler's text about an invalid module; the rest is dropped.
pub const MAX_WASM_ERROR_BYTES: usize = 1 << 10;
/// Maximum number of modules of which an engine remembers that they passed a limit of the compiler; 150 bytes
/// each.
pub const MAX_WASM_REJECTED_MODULES: usize = 1_024;
/// Time for which such a module is rejected without another attempt.
pub const WASM_REJECTION_TIME: Duration = Duration::from_secs(600);
/// Maximum number of buffers or subscriptions in one call of a WASI function.
pub const MAX_WASI_LIST_ITEMS: u32 = 1_024;
/// Maximum number of elements of the table of an instance, with 8 bytes each.
pub const MAX_WASM_TABLE_ELEMENTS: usize = 65_536;

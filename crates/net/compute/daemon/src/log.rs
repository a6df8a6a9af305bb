//! Lets a daemon write lines to its node's log.
//!
//! Invariant: the first call into the module sets the host's logging function, before any code of the daemon
//! runs.

use std::sync::OnceLock;

/// The host's function: level, address and length of the text.
pub(crate) type HostLog = fn(i32, i32, i32);

static HOST: OnceLock<HostLog> = OnceLock::new();

const ERROR: i32 = 1;
const INFO: i32 = 3;

/// Writes a line to the log of the node. Natively it goes to the standard error output.
///
/// The node keeps up to 8 KiB of a text, and drops texts that come too fast.
pub fn log(text: &str) {
    write(INFO, text);
}

fn write(level: i32, text: &str) {
    match HOST.get() {
        Some(host) => host(level, address(text.as_ptr()), text.len() as i32),
        None => {
            use std::io::Write;
            // A daemon does not fail because its log is closed.
            let _ = writeln!(std::io::stderr(), "{text}");
        }
    }
}

/// Logs through the host from here on, panics included: the module stops at a panic and could not tell why.
pub(crate) fn use_host(host: HostLog) {
    if cfg!(target_arch = "wasm32") && HOST.set(host).is_ok() {
        std::panic::set_hook(Box::new(|info| write(ERROR, &info.to_string())));
    }
}

/// An address as it crosses the boundary: the bits of a u32. WebAssembly's addresses have 32 bits.
pub(crate) fn address(at: *const u8) -> i32 {
    at.expose_provenance() as i32
}

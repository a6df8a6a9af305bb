//! Write plugins: sandboxed programs that extend a running Aspen cluster.
//!
//! A plugin answers requests, runs timers and reacts to changes of keys. Every node of the cluster runs it. It
//! keeps its state in the cluster's key-value store, under its own prefixes ([`host`]).
//!
//! ```
//! use aspen_wasm_guest_sdk::testing::TestHost;
//! use aspen_wasm_guest_sdk::{
//!     AspenPlugin, HostError, Request, Response, host, json, register_plugin,
//! };
//!
//! struct Visits;
//!
//! impl AspenPlugin for Visits {
//!     const MANIFEST: &'static str = r#"{
//!         "name": "visits",
//!         "handles": ["custom:count"],
//!         "kv_prefixes": ["visits:"],
//!         "permissions": { "kv_read": true, "kv_write": true }
//!     }"#;
//!
//!     fn handle(request: Request) -> Result<Response, HostError> {
//!         let Request::Custom { payload, .. } = request else { return Err(HostError::unhandled()) };
//!         let key = format!("visits:{}", payload["page"].as_str().unwrap_or("home"));
//!         let count = host::cas_update(&key, |old| {
//!             let count = old.and_then(|old| old.as_str()?.parse::<u64>().ok()).unwrap_or(0);
//!             (count + 1).to_string().into()
//!         })?;
//!         Ok(Response::Custom(json!({ "visits": count })))
//!     }
//! }
//!
//! register_plugin!(Visits);
//!
//! let host = TestHost::<Visits>::start();
//! let answer = host.custom("count", json!({ "page": "about" }));
//! assert_eq!(answer, Ok(Response::Custom(json!({ "visits": "1" }))));
//! ```
//!
//! `cargo aspen-plugin` makes new plugins and builds them; docs/plugins.md explains the rest.
//!
//! Invariants: a plugin reaches nothing but the functions of [`host`]; input from the host never causes a
//! panic; errors of the host are results.

mod data;
mod functions;
mod guest;
pub mod host;
mod plugin;
mod request;
#[cfg(not(target_arch = "wasm32"))]
pub mod testing;
mod topic;

pub use data::Data;
pub use functions::{FUNCTIONS, Function};
#[doc(hidden)]
pub use guest::Guest;
pub use plugin::{AspenPlugin, Event, HostError, Identity};
pub use request::{Entry, Request, Response};
pub use serde_json::{self, Value, json};
pub use topic::{check_pattern, matches};

/// The calling convention that this SDK follows.
pub const ABI_VERSION: i32 = 1;
/// The version of the host's functions: semantic versioning. A plugin names the lowest that it can work with as
/// `min_api_version`.
pub const PLUGIN_API_VERSION: &str = "1.2.0";

/// The section of a module that has its manifest, for programs that do not run the module.
pub const MANIFEST_SECTION: &str = "aspen-manifest";

/// The bytes of a text as an array.
#[doc(hidden)]
pub const fn array<const LEN: usize>(text: &str) -> [u8; LEN] {
    let mut array = [0; LEN];
    let mut at = 0;
    while at < LEN {
        array[at] = text.as_bytes()[at];
        at += 1;
    }
    array
}

/// Makes a module of a plugin: exports the functions that the host calls.
///
/// Call it once in a crate of type `cdylib`. On targets other than WebAssembly it checks the type and exports
/// nothing, so that the crate's tests run natively.
#[macro_export]
macro_rules! register_plugin {
    ($plugin:ty) => {
        #[cfg(not(target_arch = "wasm32"))]
        const _: $crate::Guest<$plugin> = $crate::Guest::new();

        #[cfg(target_arch = "wasm32")]
        const _: () = {
            static GUEST: $crate::Guest<$plugin> = $crate::Guest::new();

            // The name of the section is MANIFEST_SECTION, which must stand here as text.
            const MANIFEST: &str = <$plugin as $crate::AspenPlugin>::MANIFEST;
            #[used]
            #[unsafe(link_section = "aspen-manifest")]
            static SECTION: [u8; MANIFEST.len()] = $crate::array(MANIFEST);

            #[unsafe(no_mangle)]
            extern "C" fn aspen_abi_version() -> i32 {
                $crate::ABI_VERSION
            }

            #[unsafe(no_mangle)]
            extern "C" fn aspen_reserve(len: i32) -> i32 {
                GUEST.reserve(len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn plugin_info(input: i32, len: i32) -> i64 {
                GUEST.info(input, len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn plugin_init(input: i32, len: i32) -> i64 {
                GUEST.init(input, len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn handle_request(input: i32, len: i32) -> i64 {
                GUEST.handle(input, len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn plugin_health(input: i32, len: i32) -> i64 {
                GUEST.health(input, len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn plugin_on_timer(input: i32, len: i32) -> i64 {
                GUEST.on_timer(input, len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn plugin_on_hook_event(input: i32, len: i32) -> i64 {
                GUEST.on_hook_event(input, len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn plugin_shutdown(input: i32, len: i32) -> i64 {
                GUEST.shutdown(input, len)
            }
        };
    };
}

/// Makes the module of a job from a function, for `aspen job run --file MODULE`.
///
/// The function gets the job's data and returns its result. It can [log](host::log_info_msg), and reaches
/// nothing else.
///
/// ```
/// use aspen_wasm_guest_sdk::{HostError, Value, json, register_job};
///
/// fn double(data: Value) -> Result<Value, HostError> {
///     let number = data.as_i64().ok_or_else(|| HostError::new("INVALID", "expected a number"))?;
///     Ok(json!(2 * number))
/// }
///
/// register_job!(double);
/// ```
#[macro_export]
macro_rules! register_job {
    ($job:expr) => {
        #[cfg(not(target_arch = "wasm32"))]
        const _: fn($crate::Value) -> Result<$crate::Value, $crate::HostError> = $job;

        #[cfg(target_arch = "wasm32")]
        const _: () = {
            static GUEST: $crate::Guest<()> = $crate::Guest::new();

            #[unsafe(no_mangle)]
            extern "C" fn aspen_abi_version() -> i32 {
                $crate::ABI_VERSION
            }

            #[unsafe(no_mangle)]
            extern "C" fn aspen_reserve(len: i32) -> i32 {
                GUEST.reserve(len)
            }

            #[unsafe(no_mangle)]
            extern "C" fn run_job(input: i32, len: i32) -> i64 {
                GUEST.run_job(input, len, $job)
            }
        };
    };
}

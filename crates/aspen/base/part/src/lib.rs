//! The interface between a node and its systems, such as locks, plugins or blobs.
//!
//! Each system's crate has a function `part`. It takes the [`Site`] and the system's settings, and returns a
//! [`Part`]. `aspen` lists these functions and knows nothing else about the systems.
//!
//! A part with listeners or web pages is a `WebPart` of `aspen-listener`. That is another crate so that systems
//! without them compile without an HTTP server.

mod era;
mod part;
mod passes;
mod shareable;
mod site;
pub mod testing;
mod undo;

pub use aspen_auth::has_ended;
pub use aspen_table::AnyStore;
pub use era::{ERA, QUIET, released};
pub use net_crypto::write_private;
pub use net_disk::encryption;
pub use part::{InvalidSetting, Part, Tables};
pub use passes::{PassHolder, Passes, has_capacity};
pub use shareable::{About, Attachment, MAX_SUMMARY_BYTES, Shareable, Shareables};
pub use site::{Freezer, Ports, Signer, Site, TokenCheck, TokenPolicy};
pub use undo::{Live, Restorer, SavedRows, Undo, copied_id};

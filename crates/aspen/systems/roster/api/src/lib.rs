//! Programs that publish, subscribe, serve and call with a token, and without the mesh secret.
//!
//! The leader keeps the roster: each running program with its rights, addresses and announcements. A
//! [`Program`] follows the entries of the programs that it may communicate with, and talks to them directly.
//! The leader relays where no direct path exists. Tailscale's coordination server is the model.
//!
//! The roster is only in the leader's memory. Programs fill the roster of a new leader within seconds, and keep
//! their peers meanwhile.
//!
//! Invariants: only the leader says which rights a program has; both ends of a session check them; members
//! never see the announcements of programs as part of their own mesh.

pub mod limits;
mod peers;
mod program;
mod requests;

pub use program::Program;
pub use requests::*;

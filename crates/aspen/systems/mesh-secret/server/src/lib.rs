//! The server side of mesh secret rotation. [`aspen_mesh_secret`] has the requests that change it.
//!
//! Invariants: a member says that it has a secret only once the secret is in its data folder. A non-member with
//! only the old secret cannot learn a new secret, neither here nor from the rows in a backup.

mod file;
mod follow;
mod rows;
mod service;

pub use file::{MESH_KEY_FILE, key_text, read_secrets};
pub use follow::{ensure_followed, secrets_for};
pub use rows::store_own_secrets;
pub use service::{Settings, part};

//! The secret of a cluster's mesh, which changes while all nodes go on working.
//!
//! A change has two steps. After the first one, members accept the new secret and the old one, so that clients
//! with old tickets keep working. The second step ends the old secret, and the sessions of the peers that used
//! it.
//!
//! Invariants: a member says that it has a secret only once the secret is in its data folder. A non-member with
//! only the old secret cannot learn a new secret, neither here nor from the rows in a backup.

mod file;
mod follow;
mod requests;
mod rows;
mod service;

pub use file::{MESH_KEY_FILE, key_text, read_secrets};
pub use follow::ensure_followed;
pub use requests::{
    ChangeMeshSecret, EndOldMeshSecret, GetMeshSecret, MeshSecretState, each_request,
};
pub use rows::store_own_secrets;
pub use service::{Settings, part};

//! The secret of a cluster's mesh, which changes while all nodes go on working.
//!
//! A change has two steps. After the first one, members accept the new secret and the old one, so that clients
//! with old tickets keep working. The second step ends the old secret, and the sessions of the peers that used
//! it.

mod requests;

pub use requests::{
    ChangeMeshSecret, EndOldMeshSecret, GetMeshSecret, MeshSecretState, each_request,
};

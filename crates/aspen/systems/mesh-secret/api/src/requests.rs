//! The requests that change the mesh secret.

use aspen_api::{Kind, MemberId, Needs, family, record, request};

/// Maximum number of members that an answer names.
const MAX_MEMBERS: usize = 1_000;

record! {
    /// The state of the mesh secret on the members.
    pub struct MeshSecretState {
        /// Whether the secret before the present one is accepted too.
        pub accepts_old: bool,
        /// The members that use the present secrets. Empty if the secret never changed.
        pub members: Vec<MemberId> [MAX_MEMBERS],
    }
}

request! {
    /// Asks which members use the present mesh secret.
    pub struct GetMeshSecret {}
    number: family::MESH, 0;
    reply: MeshSecretState;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Creates a new mesh secret. The one before stays accepted. `CONFLICT` while an older one is accepted
    /// too.
    pub struct ChangeMeshSecret {}
    number: family::MESH, 1;
    reply: MeshSecretState;
    kind: |_| Kind::Once;
    needs: |_| Needs::Admin("change the mesh secret");
    audit: |_| "create a new mesh secret".to_owned();

    /// Has members no longer accept the secret before the present one. Members that do not have the present one
    /// are excluded.
    pub struct EndOldMeshSecret {}
    number: family::MESH, 2;
    reply: MeshSecretState;
    kind: |_| Kind::Once;
    needs: |_| Needs::Admin("change the mesh secret");
    audit: |_| "end the old mesh secret".to_owned();
}

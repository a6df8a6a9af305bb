//! An entry of the admin log: a command, and the signature of its author.
//!
//! The signature covers a key that all nodes of the mesh derive from its secret, so that an entry of one mesh
//! means nothing in another.
//!
//! In a cluster a [`Stamp`] follows the entry. Members write it, and it decides nothing.

use bytes::Bytes;
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, VerifyError, digest, verify};
use net_node::MeshNode;
use net_types::EntityId;
use net_wire::schema::{DecodeError, Input, Wire};
use net_wire::{choice, record};

use crate::Order;
use crate::limits::{MAX_ADMIN_TEXT_BYTES, MAX_HOLDER_BYTES, MAX_REMAINING};

/// What signatures are for.
const DOMAIN: &[u8] = b"net-admin-v1";
/// What the ids of entries are for.
const ID_DOMAIN: &[u8] = b"net-admin-id-v1";
/// What the key of the mesh is for.
const MESH_DOMAIN: &[u8] = b"net-admin-mesh-v1";
/// Bytes of an entry's id.
const ID_BYTES: usize = 32;
/// Maximum size of a statement in bytes: its texts, and what surrounds them.
const MAX_STATEMENT_BYTES: usize = 2 * MAX_REMAINING * MAX_ADMIN_TEXT_BYTES + 2_048;

record! {
    /// An event of the log.
    pub struct Entry {
        /// The key that signed it.
        pub signer: EntityId,
        /// The signature.
        pub signature: Bytes [SIGNATURE_BYTES],
        /// A [`Statement`]. The signature covers these bytes, which newer programs may write differently.
        pub statement: Bytes [MAX_STATEMENT_BYTES],
    }

    /// Who has sent an entry, as the member says that has checked the token.
    pub struct Stamp {
        /// The name in the token.
        pub holder: String [MAX_HOLDER_BYTES],
    }

    /// What an author says.
    pub struct Statement {
        /// When, Unix milliseconds, by the author's clock.
        pub at_ms: u64,
        /// A random number, so that equal commands have different ids.
        pub nonce: u64,
        /// Node id of the node that says it, or that the operator's program was connected to.
        pub node: u64,
        /// What.
        pub command: Command,
    }

    /// Something that a node cannot give away.
    pub struct Remaining {
        /// What, such as `daemon resize`.
        pub what: String [MAX_ADMIN_TEXT_BYTES],
        /// Why.
        pub why: String [MAX_ADMIN_TEXT_BYTES],
    }
}

choice! {
    /// What an entry commands or notes. Nodes are named by their ids.
    pub enum Command {
        /// A person with this key is an operator.
        AddOperator {
            /// The person's name.
            name: String [MAX_ADMIN_TEXT_BYTES],
            /// The key.
            key: EntityId,
        } = 1,
        /// A person is no operator any more.
        RemoveOperator {
            /// The person's name.
            name: String [MAX_ADMIN_TEXT_BYTES],
        } = 2,
        /// A node gets nothing new.
        Cordon {
            /// The node.
            node: u64,
        } = 3,
        /// A cordon ends. A maintenance of the node continues.
        Uncordon {
            /// The node.
            node: u64,
        } = 4,
        /// A maintenance begins at once, whatever would stop without the node: also for a node that is away.
        ForceMaintenance {
            /// The node.
            node: u64,
            /// Milliseconds after which others replace its replicas.
            for_ms: u64,
            /// Milliseconds after which the node says what it could not give away.
            drain_ms: u64,
        } = 5,
        /// A maintenance ends. A cordon of the node continues.
        ExitMaintenance {
            /// The node.
            node: u64,
        } = 6,
        /// No node moves or repairs anything.
        Freeze {
            /// The operator's reason.
            reason: String [MAX_ADMIN_TEXT_BYTES],
            /// Milliseconds after which the freeze ends by itself.
            ttl_ms: u64,
        } = 7,
        /// The freeze ends.
        Thaw {} = 8,
        /// A second operator agrees to an entry.
        Sign {
            /// The entry's id.
            entry: Bytes [ID_BYTES],
        } = 9,
        /// A node in maintenance has given away what it can.
        Drained {
            /// The rest.
            remaining: Vec<Remaining> [MAX_REMAINING],
        } = 10,
        /// A node has done something for another node or a program.
        Note {
            /// Node id of that node or program.
            by: u64,
            /// What was done.
            text: String [MAX_ADMIN_TEXT_BYTES],
        } = 11,
        /// An operator has lost their key, and is removed after a day. Everyone in the mesh may report that.
        LoseOperator {
            /// The person's name.
            name: String [MAX_ADMIN_TEXT_BYTES],
        } = 12,
        /// An operator whose key was reported as lost stays.
        KeepOperator {
            /// The person's name.
            name: String [MAX_ADMIN_TEXT_BYTES],
        } = 13,
        /// Asks a node to give its daemons and the leadership of its logs to others. Its replicas stay. The
        /// maintenance begins with an [`Answer`](Self::Answer) without objections.
        EnterMaintenance {
            /// The node.
            node: u64,
            /// Milliseconds after which others replace its replicas.
            for_ms: u64,
            /// Milliseconds after which the node says what it could not give away.
            drain_ms: u64,
        } = 14,
        /// A node agrees to its maintenance, or declines it.
        Answer {
            /// When the log took the request, Unix milliseconds.
            asked_ms: u64,
            /// What would stop or be at risk without the node.
            objections: Vec<Remaining> [MAX_REMAINING],
        } = 15,
        /// A node does something once.
        Order {
            /// What.
            order: Order,
        } = 16,
        /// A node has carried out an order, as far as it could.
        Outcome {
            /// The id of the entry with which the order took effect.
            entry: Bytes [ID_BYTES],
            /// The order.
            order: Order,
            /// What has failed.
            failures: Vec<Remaining> [MAX_REMAINING],
        } = 17,
    }
}

impl Command {
    /// Whether nodes say this of themselves, and operators do not.
    pub(crate) fn is_of_node(&self) -> bool {
        matches!(
            self,
            Self::Drained { .. } | Self::Note { .. } | Self::Answer { .. } | Self::Outcome { .. }
        )
    }
}

/// Names an entry. It is a hash of the author and the content, so that a signature of the id covers these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId(pub [u8; ID_BYTES]);

impl core::fmt::Display for EntryId {
    /// The first digits, which tell the entries of a few minutes apart.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&data_encoding::HEXLOWER.encode(&self.0[..4]))
    }
}

impl core::fmt::Debug for EntryId {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "EntryId({self})")
    }
}

/// What only the nodes of one mesh know: signatures cover it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct MeshKey(pub [u8; 32]);

impl MeshKey {
    /// The key of the mesh that a node is in. Ask for it at each use: a node that has just joined a cluster
    /// learns the mesh's first secret after its start, and before it finds any log.
    pub fn of(node: &MeshNode) -> Self {
        Self(node.derive_key(MESH_DOMAIN, b""))
    }
}

impl Statement {
    /// The entry that `sign` signs, which gets a domain and a message.
    pub(crate) fn seal(
        &self,
        mesh: MeshKey,
        signer: EntityId,
        sign: impl FnOnce(&'static [u8], &[u8]) -> [u8; SIGNATURE_BYTES],
    ) -> Entry {
        let statement = self.to_bytes();
        let signature = sign(DOMAIN, &[&mesh.0, &statement[..]].concat());
        Entry { signer, signature: signature.to_vec().into(), statement }
    }

    /// The entry of an operator.
    pub fn sign(&self, mesh: MeshKey, keys: &EntityKeypair) -> Entry {
        self.seal(mesh, keys.entity_id(), |domain, message| keys.sign(domain, message))
    }
}

impl Entry {
    /// Reads an event of the log. Newer programs may have written more.
    pub(crate) fn read(event: &Bytes) -> Result<(Self, Statement), DecodeError> {
        let entry = Self::from_newer(event.clone())?;
        let statement = Statement::from_newer(entry.statement.clone())?;
        Ok((entry, statement))
    }

    /// The event with this entry and the name of its sender.
    pub(crate) fn stamped(&self, holder: Option<&str>) -> Bytes {
        let mut event = Vec::new();
        self.put(&mut event);
        if let Some(name) = holder {
            Stamp { holder: name[..name.floor_char_boundary(MAX_HOLDER_BYTES)].to_owned() }
                .put(&mut event);
        }
        event.into()
    }

    /// The name of an event's sender.
    pub(crate) fn holder(event: &Bytes) -> Option<String> {
        let mut input = Input::new(event.clone());
        Self::take(&mut input).and_then(|_| Stamp::take(&mut input)).ok().map(|stamp| stamp.holder)
    }

    pub(crate) fn id(&self, mesh: MeshKey) -> EntryId {
        EntryId(digest(ID_DOMAIN, &[&mesh.0, self.signer.as_bytes(), &self.statement]))
    }

    pub(crate) fn verify(&self, mesh: MeshKey) -> Result<(), VerifyError> {
        let signature = self.signature[..].try_into().map_err(|_| VerifyError::Signature)?;
        verify(&self.signer, DOMAIN, &[&mesh.0, &self.statement[..]].concat(), signature)
    }
}

//! The chain by which a client recognises a member that it has never seen: the recovery key signs the cluster's
//! key, and the cluster's key signs each member's key.
//!
//! Certificates do not expire. A higher [`Epoch`] replaces them.

use aspen_api::codec::Wire;
use aspen_api::{Epoch, record};
use bytes::Bytes;
use net_crypto::{EntityKeypair, SIGNATURE_BYTES, verify};
use net_types::EntityId;

const CLUSTER_DOMAIN: &[u8] = b"aspen-cluster-certificate-v1";
const MEMBER_DOMAIN: &[u8] = b"aspen-member-certificate-v1";

record! {
    /// Says that a key speaks for a cluster.
    pub struct ClusterCertificate {
        /// The public half of the recovery key.
        pub root: EntityId,
        /// The key that all members share.
        pub key: EntityId,
        /// See [`Epoch::keys_ms`].
        pub keys_ms: u64,
        /// By `root`, of this record with an empty signature.
        pub signature: Bytes [SIGNATURE_BYTES],
    }

    /// Says that a node is a member of a cluster.
    pub struct MemberCertificate {
        /// The cluster.
        pub cluster: ClusterCertificate,
        /// The node's key.
        pub member: EntityId,
        /// See [`Epoch::era`].
        pub era: u64,
        /// Whether members of earlier eras are to join again by themselves.
        pub keeps_members: bool,
        /// By the cluster's key, of this record with an empty signature.
        pub signature: Bytes [SIGNATURE_BYTES],
    }
}

fn is_signed(key: &EntityId, domain: &'static [u8], statement: &[u8], signature: &[u8]) -> bool {
    signature.try_into().is_ok_and(|signature| verify(key, domain, statement, signature).is_ok())
}

impl ClusterCertificate {
    /// Signs a cluster's key with its root key.
    pub fn sign(root: &EntityKeypair, key: EntityId, keys_ms: u64) -> Self {
        let new = Self { root: root.entity_id(), key, keys_ms, signature: Bytes::new() };
        Self { signature: root.sign(CLUSTER_DOMAIN, &new.to_bytes()).to_vec().into(), ..new }
    }

    /// Whether this root key has signed it.
    pub fn is_from(&self, root: &EntityId) -> bool {
        let statement = Self { signature: Bytes::new(), ..self.clone() }.to_bytes();
        self.root == *root && is_signed(root, CLUSTER_DOMAIN, &statement, &self.signature)
    }

    /// Signs a member's key. `key` is the key that this certificate names.
    pub fn issue(
        self,
        key: &EntityKeypair,
        member: EntityId,
        era: u64,
        keeps_members: bool,
    ) -> MemberCertificate {
        let signature = Bytes::new();
        let new = MemberCertificate { cluster: self, member, era, keeps_members, signature };
        let signature = key.sign(MEMBER_DOMAIN, &new.to_bytes()).to_vec().into();
        MemberCertificate { signature, ..new }
    }
}

impl MemberCertificate {
    /// Whether its chain leads to this root key.
    pub fn is_from(&self, root: &EntityId) -> bool {
        let statement = Self { signature: Bytes::new(), ..self.clone() }.to_bytes();
        self.cluster.is_from(root)
            && is_signed(&self.cluster.key, MEMBER_DOMAIN, &statement, &self.signature)
    }

    /// The epoch of the member's cluster.
    pub fn epoch(&self) -> Epoch {
        Epoch { keys_ms: self.cluster.keys_ms, era: self.era }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_can_neither_change_its_chain_nor_outrank_newer_keys() {
        let [root, key, node] = [1, 2, 3].map(|seed| EntityKeypair::from_seed([seed; 32]));
        let cluster = ClusterCertificate::sign(&root, key.entity_id(), 5);
        let member = cluster.clone().issue(&key, node.entity_id(), u64::MAX, false);
        let root = root.entity_id();
        assert!(member.is_from(&root) && !member.is_from(&key.entity_id()));
        assert!(member.epoch() < Epoch { keys_ms: 6, era: 0 });
        let raised = ClusterCertificate { keys_ms: 6, ..cluster };
        assert!(!raised.issue(&key, node.entity_id(), 0, false).is_from(&root));
        for at in 0..member.to_bytes().len() {
            let mut bytes = member.to_bytes().to_vec();
            bytes[at] ^= 1;
            assert!(!MemberCertificate::from_bytes(bytes.into()).is_ok_and(|it| it.is_from(&root)));
        }
    }
}

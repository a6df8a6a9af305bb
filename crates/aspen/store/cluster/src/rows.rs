//! The tables in which the cluster stores facts about its members, such as their signing keys.

use aspen_api::limits::MAX_MACHINE_NAME_BYTES;
use aspen_api::{Lineage, MemberId, record};
use aspen_table::{AnyTable, Only, Table};
use bytes::Bytes;

/// An empty row for each identity that was expunged.
pub(crate) const EXPUNGED: Table<String, Bytes> =
    Table::raw("expunged_members", "_sys:expunged/{}");
/// The identities of nodes that have left, by their numbers.
pub(crate) const LEFT: Table<String, Bytes> = Table::raw("former_members", "_sys:left/{}");
/// How the state of a member differs, by its identity.
pub(crate) const DIFFERS: Table<String, Bytes> = Table::raw("differing_members", "_sys:differs/{}");
/// The keys that sign tokens: the identities of all nodes that are or were members.
pub(crate) const TOKEN_KEYS: Table<String, KeyOwner> =
    Table::new("token_keys", "_sys:token-key/{}");
/// An empty row, if the cluster requires tokens.
pub(crate) const TOKENS_REQUIRED: Table<Only, Bytes> =
    Table::raw("tokens_required", "_sys:token-rule/required");
/// An empty row for each identity that has been a member with the need for tokens.
pub(crate) const GUARDED_MEMBERS: Table<String, Bytes> =
    Table::raw("guarded_members", "_sys:token-rule/member/{}");
/// The most voters that the cluster has had since an operator last accepted its size, as an odd number.
pub(crate) const EXPECTED_VOTERS: Table<Only, u64> =
    Table::new("expected_voters", "_sys:expected-voters");

record! {
    /// Whose key it is, and who has added it.
    pub struct KeyOwner {
        /// The node's number.
        pub node_id: MemberId,
        /// When the key was added, Unix milliseconds.
        pub added_ms: u64,
        /// The keys behind the caller that has added the node; none for the first node of a cluster.
        pub lineage: Lineage,
        /// The name of the node's machine, once the leader knows it.
        pub machine: Option<String> [MAX_MACHINE_NAME_BYTES],
    }
}

/// The tables of the cluster itself. A node lists them with the tables of its systems.
pub const TABLES: &[&dyn AnyTable] = &[
    &EXPUNGED,
    &LEFT,
    &DIFFERS,
    &TOKEN_KEYS,
    &TOKENS_REQUIRED,
    &GUARDED_MEMBERS,
    &EXPECTED_VOTERS,
    &aspen_table::AUDIT,
];

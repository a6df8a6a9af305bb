//! Secrets, encryption keys and certificates of a cluster, as HashiCorp Vault has them.
//!
//! Everything is a path, and a call reads, writes, deletes or lists it ([`SecretsCall`]). The first segment of
//! the path is a mount, such as `secret/`, whose engine answers. The paths, the JSON and the errors match
//! Vault's HTTP API, so that its clients work unchanged.

mod call;
pub mod limits;

pub use call::{
    AuthorityReply, BackupKeys, CheckToken, GetBackupKeys, GetNodeAuthority, GetSealKey, HostName,
    KeepSealKey, KeptSealKey, KeyAction, Operation, ReadNodeSecret, ReplyHeader, ResealRows,
    ResealedRows, RevokeToken, RotateKeys, RotatedKeys, SealKeyReply, SecretsCall, SecretsReply,
    SetClusterKeys, SignMember, SignNodeCertificate, SignedMember, SystemKeyReply, UseSystemKey,
    each_request,
};

/// The file in a node's data folder with the first root token.
pub const ROOT_TOKEN_FILE: &str = "secrets-root-token";
/// The key of the row that [`SetClusterKeys`] writes.
pub const CLUSTER_KEYS_ROW: &str = "__secrets:cluster-keys";

/// The policy of every token: it may manage itself.
pub const DEFAULT_POLICY: &str = r#"# A token may look itself up, renew and revoke itself.
path "auth/token/lookup-self" { capabilities = ["read"] }
path "auth/token/renew-self" { capabilities = ["update"] }
path "auth/token/revoke-self" { capabilities = ["update"] }

# It may ask what it is allowed.
path "sys/capabilities-self" { capabilities = ["update"] }

# It may wrap answers for others, and unwrap them.
path "sys/wrapping/wrap" { capabilities = ["update"] }
path "sys/wrapping/lookup" { capabilities = ["update"] }
path "sys/wrapping/unwrap" { capabilities = ["update"] }
"#;

//! The requests of the secrets system.

use aspen_api::cluster::Done;
use aspen_api::limits::MAX_CONTINUATION_TOKEN_BYTES;
use aspen_api::{Kind, Needs, SecretText, family, numbers, record, request};
use aspen_auth::{ClusterCertificate, MemberCertificate};
use bytes::Bytes;

use crate::limits::{MAX_JSON_BYTES, MAX_NODE_NAMES, MAX_PATH_BYTES};

numbers! {
    /// An operation on a path. HTTP has a method for each: `GET`, `POST` or `PUT`, `PATCH`, `DELETE`, `LIST`.
    pub enum Operation {
        /// Reads it.
        Read = 1,
        /// Creates or replaces it, or runs it if it is a command, such as `transit/encrypt/orders`.
        Write = 2,
        /// Changes some fields of it.
        Patch = 3,
        /// Deletes it.
        Delete = 4,
        /// Lists the names below it.
        List = 5,
    }

    /// What [`UseSystemKey`] does.
    pub enum KeyAction {
        /// Creates the key unless it exists, and answers with its public key.
        Create = 1,
        /// Answers with the signature of the input.
        Sign = 2,
        /// Deletes the key, whether or not it exists.
        Delete = 3,
    }
}

record! {
    /// The answer to a [`SecretsCall`].
    pub struct SecretsReply {
        /// The HTTP status that Vault would have: 200, 204 without a body, 400, 403, 404, 503 while sealed.
        pub status: u32,
        /// The body as Vault would have it: JSON, or text such as a certificate.
        pub body: SecretText,
        /// The type of the body if it is not JSON.
        pub content_type: Option<String> [100],
        /// Whether the body is bytes in base64.
        pub is_base64: bool,
        /// Whether the caller has shown a valid token, or has logged in.
        pub is_authenticated: bool = false,
        /// Further HTTP headers, which ACME needs.
        pub headers: Vec<ReplyHeader> [8] = Vec::<ReplyHeader>::new(),
    }

    /// An HTTP header of a [`SecretsReply`].
    pub struct ReplyHeader {
        /// In lower case.
        pub name: String [32],
        /// The value.
        pub value: String [2_048],
    }

    /// The answer to [`GetNodeAuthority`].
    pub struct AuthorityReply {
        /// Its certificate in PEM; absent if no node has a certificate of the cluster.
        pub certificate: Option<String> [8_192],
    }

    /// The answer to [`KeepSealKey`].
    pub struct KeptSealKey {
        /// Whether the member has a key file.
        pub has_file: bool,
    }

    /// The answer to [`RotateKeys`].
    pub struct RotatedKeys {
        /// The number of the new key of rows. The first key has the number 1.
        pub generation: u32,
        /// The members whose files have the new seal key.
        pub stored_by: Vec<net_types::NodeId> [aspen_api::limits::MAX_CLUSTER_PEERS],
    }

    /// The answer to [`ResealRows`].
    pub struct ResealedRows {
        /// The rows that have got the newest key.
        pub count: u32,
        /// The rows that no key opens.
        pub damaged_count: u32,
        /// Where the next page begins; absent after the last one.
        pub next: Option<Bytes> [MAX_CONTINUATION_TOKEN_BYTES],
    }

    /// The answer to [`UseSystemKey`].
    pub struct SystemKeyReply {
        /// A public key, a signature, or nothing.
        pub bytes: Bytes [64],
    }

    /// A name in a certificate.
    pub struct HostName {
        /// A DNS name or an IP address.
        pub text: String [253],
    }

    /// The answer to [`GetBackupKeys`].
    pub struct BackupKeys {
        /// The key of archives, in hexadecimal digits; absent if the cluster has no recovery key.
        pub key: Option<SecretText>,
        /// The lines of a seal key file, encrypted for the recovery key.
        pub seal_keys: Bytes [32 << 10],
    }

    /// The answer to [`SignMember`].
    pub struct SignedMember {
        /// Absent if the cluster has no recovery key.
        pub certificate: Option<MemberCertificate>,
    }

    /// The answer to [`GetSealKey`].
    pub struct SealKeyReply {
        /// The key as 64 hexadecimal digits; absent if the member has none.
        pub key: Option<SecretText>,
    }
}

request! {
    /// Does something with a path, such as `secret/data/app/db`. Its own token decides, not that of the
    /// request.
    pub struct SecretsCall {
        /// What to do.
        pub operation: Operation,
        /// The path without `/v1/`.
        pub path: String [MAX_PATH_BYTES],
        /// A token of the secrets system, or a capability token.
        pub token: Option<SecretText>,
        /// JSON with the arguments.
        pub arguments: SecretText,
        /// Store the answer, and return a token that reads it once within so many seconds.
        pub wrap_seconds: Option<u64>,
        /// The IP address and port of an HTTP client. The node believes only its own listeners.
        pub client: Option<String> [64],
    }
    number: family::SECRETS, 0;
    reply: SecretsReply;
    kind: |call| call.kind();
    needs: |_| Needs::Open;

    /// Asks a member for the key that seals the cluster's secrets. `FORBIDDEN` for all but members.
    pub struct GetSealKey {}
    number: family::SECRETS, 1;
    reply: SealKeyReply;
    kind: |_| Kind::Node;
    needs: |_| Needs::Open;

    /// Revokes a capability token, and all tokens that were made with it. This cannot be undone.
    pub struct RevokeToken {
        /// The text of the token.
        pub token: SecretText,
    }
    number: family::SECRETS, 2;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("revoke tokens");
    audit: |it| {
        let token = it.token.expose().parse::<aspen_auth::Token>().ok();
        token.map(|token| format!("revoke the token {:.12}", token.id().to_string()))
    };

    /// Succeeds if a token is valid, and does not count as a use of it. Only the node's own listeners may ask.
    pub struct CheckToken {
        /// The text of the token.
        pub token: SecretText,
    }
    number: family::SECRETS, 3;
    reply: Done;
    kind: |_| Kind::Node;
    needs: |_| Needs::Open;

    /// Reads a secret of the mount `secret` for the node itself, which needs the credentials of an outside
    /// server. The answer is a JSON object with its fields. Only the node's own systems may ask.
    pub struct ReadNodeSecret {
        /// The path in the mount.
        pub path: String [MAX_PATH_BYTES],
    }
    number: family::SECRETS, 4;
    reply: SecretText;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("read secrets for the node");

    /// Gives a TLS certificate for the node's ports, followed by its private key, in PEM. Only the node itself
    /// may ask.
    pub struct SignNodeCertificate {
        /// How clients reach the node.
        pub names: Vec<HostName> [MAX_NODE_NAMES],
    }
    number: family::SECRETS, 5;
    reply: SecretText;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("sign certificates of nodes");

    /// Asks for the authority of these certificates.
    pub struct GetNodeAuthority {}
    number: family::SECRETS, 6;
    reply: AuthorityReply;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Has a member add a seal key to its file, before the cluster uses it. `FORBIDDEN` for all but members.
    pub struct KeepSealKey {
        /// The key as 64 hexadecimal digits.
        pub key: SecretText,
    }
    number: family::SECRETS, 7;
    reply: KeptSealKey;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("store seal keys");

    /// Replaces the key of rows, and the seal key. Rows keep their old keys until [`ResealRows`]. `CONFLICT`
    /// unless most members with a key file can store the new seal key.
    pub struct RotateKeys {
        /// Whether the seal key stays.
        pub keeps_seal_key: bool,
    }
    number: family::SECRETS, 8;
    reply: RotatedKeys;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("replace the keys of secrets");
    audit: |it| format!("replace the {} of secrets", if it.keeps_seal_key { "key of rows" } else { "keys" });

    /// Seals a page of rows with the newest key.
    pub struct ResealRows {
        /// From the answer before; absent for the first page.
        pub after: Option<Bytes> [MAX_CONTINUATION_TOKEN_BYTES],
    }
    number: family::SECRETS, 9;
    reply: ResealedRows;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("replace the keys of secrets");
    next: |_, page| page.next.clone().map(|next| Self { after: Some(next) });

    /// Uses an Ed25519 key of Transit that belongs to a system, and that no token reaches. Only the node's own
    /// systems may ask.
    pub struct UseSystemKey {
        /// The key's name, which begins with that of the system.
        pub name: String [MAX_PATH_BYTES],
        /// What to do.
        pub action: KeyAction,
        /// The bytes to sign.
        pub input: Bytes [aspen_api::limits::MAX_VALUE_BYTES],
    }
    number: family::SECRETS, 10;
    reply: SystemKeyReply;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("use the keys of systems");

    /// Stores the keys that a holder of the recovery key has made. `FORBIDDEN` for another recovery key, and
    /// `CONFLICT` if the cluster has later keys.
    pub struct SetClusterKeys {
        /// The certificate of `signing_key`.
        pub certificate: ClusterCertificate,
        /// The seed of the key that signs members, in hexadecimal digits.
        pub signing_key: SecretText,
        /// The key of archives, in hexadecimal digits.
        pub backup_key: SecretText,
        /// Whether the recovery key is a new one.
        pub replaces_root: bool,
        /// Whether the nodes' TLS certificates get a new authority too.
        pub replaces_authority: bool,
    }
    number: family::SECRETS, 20;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("replace the keys of the cluster");
    audit: |it| format!("set {}", if it.replaces_root { "a new recovery key" } else { "new cluster keys" });

    /// Asks for the keys that a backup needs.
    pub struct GetBackupKeys {}
    number: family::SECRETS, 21;
    reply: BackupKeys;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("work with backups");

    /// Gives the node its certificate as a member. Only the node itself may ask.
    pub struct SignMember {
        /// As in [`MemberCertificate`].
        pub era: u64,
        /// As in [`MemberCertificate`].
        pub keeps_members: bool,
    }
    number: family::SECRETS, 22;
    reply: SignedMember;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("sign certificates of nodes");
}

/// Commands, after their mount, that may be repeated: a second answer is as good as the first.
const REPEATABLE: [&str; 10] = [
    "encrypt", "decrypt", "rewrap", "datakey", "sign", "verify", "hmac", "delete", "undelete",
    "destroy",
];

impl SecretsCall {
    /// Whether a client may ask again after it got no answer. Another call may create a version or a token.
    fn kind(&self) -> Kind {
        let command = self.path.split('/').nth(1).unwrap_or_default();
        match self.operation {
            Operation::Read | Operation::List => Kind::Local,
            Operation::Write if REPEATABLE.contains(&command) => Kind::Local,
            Operation::Write | Operation::Patch | Operation::Delete => Kind::Once,
        }
    }
}

const _: () = assert!(MAX_JSON_BYTES <= aspen_api::limits::MAX_TEXT_ANSWER_BYTES);

#[cfg(test)]
mod tests {
    use aspen_api::Request;
    use aspen_api::codec::Wire;

    use super::*;

    fn text(text: &str) -> SecretText {
        SecretText::new(text.to_owned())
    }

    #[test]
    fn requests_and_answers_are_pinned() {
        let call = SecretsCall {
            operation: Operation::List,
            path: "a/b".to_owned(),
            token: Some(text("t")),
            arguments: text("{}"),
            wrap_seconds: Some(60),
            client: Some("c".to_owned()),
        };
        let bytes = b"\x05\x03a/b\x01\x01t\x02{}\x01\x3c\x01\x01c";
        assert_eq!(call.to_bytes(), &bytes[..]);
        assert_eq!(SecretsCall::from_bytes(bytes[..].into()), Ok(call));
        let reply = SecretsReply {
            status: 404,
            body: text("b"),
            content_type: Some("c".to_owned()),
            is_base64: true,
            is_authenticated: false,
            headers: Vec::new(),
        };
        assert_eq!(reply.to_bytes(), &b"\x94\x03\x01b\x01\x01c\x01"[..]);
        assert_eq!(SealKeyReply { key: Some(text("k")) }.to_bytes(), &b"\x01\x01k"[..]);
        assert_eq!(RevokeToken { token: text("t") }.to_bytes(), &b"\x01t"[..]);
        let numbers = [SecretsCall::NUMBER, GetSealKey::NUMBER, RevokeToken::NUMBER];
        assert_eq!(numbers.map(|number| number.to_string()), ["600.0", "600.1", "600.2"]);
    }
}

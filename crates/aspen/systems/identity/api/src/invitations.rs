//! How a node joins: an administrator creates an invitation, the node trades it for the ticket, and then asks
//! to be a member. The node itself answers these requests, since they change the members.
//!
//! Invariants: an invitation gives the mesh's secret to one key; no row has the secret of an invitation.

use aspen_api::cluster::Done;
use aspen_api::{Kind, Lineage, MemberId, Needs, SecretText, family, record, request};
use aspen_table::{Column, Table};
use net_types::{EntityId, PeerAddr};

use crate::limits::MAX_HOLDER_BYTES;
use crate::settings::SettingList;

/// The kind of an invitation's text: `aspen-invite-TICKET-SECRET`. Its ticket is for guests, and has the keys
/// of the members.
pub const INVITE: &str = "invite";
/// The domain of [`RedeemInvitation::signature`].
pub const REDEEM_DOMAIN: &[u8] = b"aspen-invitation-v1";

/// The invitations whose nodes are no members yet, by the hashes of their secrets.
pub const INVITATIONS: Table<String, Invitation> =
    Table::<String, Invitation>::new("invitations", "_sys:invitation/{}")
        .columns(&[
            Column::text("inviter", |_, row| row.inviter.clone()),
            Column::date("expires_ms", |_, row| Some(row.expires_ms)),
            Column::optional_text("used_by", |_, row| row.used_by.map(|key| key.to_string())),
        ])
        .credentials("invitation", |id, row| (format!("{id:.8} of {}", row.inviter), row.lineage));
/// The nodes that have used an invitation, by their keys, each with the key of its invitation. The cluster
/// chooses the roles of these nodes.
pub const INVITED: Table<String, InvitedNode> = Table::new("invited_nodes", "_sys:invited/{}");

record! {
    /// An invitation.
    pub struct Invitation {
        /// Who has created it.
        pub inviter: String [MAX_HOLDER_BYTES],
        /// What it ends with.
        pub lineage: Lineage,
        /// When it ends, in Unix milliseconds.
        pub expires_ms: u64,
        /// The key of the node that has used it.
        pub used_by: Option<EntityId>,
        /// Whether it makes only an agent: its creator has said so, or an agent has used it.
        pub is_for_agent: bool = false,
    }

    /// A node that has used an invitation.
    pub struct InvitedNode {
        /// The key of that invitation's row.
        pub invitation: String [64],
    }

    /// The answer to [`RedeemInvitation`].
    pub struct RedeemedInvitation {
        /// The ticket for members.
        pub ticket: SecretText,
        /// The settings of the cluster.
        pub settings: SettingList,
    }

    /// The answer to [`CreateInvitation`].
    pub struct CreatedInvitation {
        /// The text for `aspen join`, or for `aspen login` if a person is invited.
        pub text: SecretText,
        /// When it ends, in Unix milliseconds.
        pub expires_ms: u64,
    }
}

request! {
    /// Creates an invitation for one node. `FEATURE_DISABLED` unless the cluster requires tokens.
    pub struct CreateInvitation {
        /// How long it can be used, in seconds; at most a day.
        pub ttl_seconds: u64,
        /// Whether only an agent can use it.
        pub is_for_agent: bool = false,
    }
    number: family::INVITATION, 0;
    reply: CreatedInvitation;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("invite nodes");
    audit: |_| "invite a node".to_owned();

    /// Trades an invitation for the cluster's ticket. The same node may repeat that until it is a member.
    /// `UNAUTHORIZED` if the invitation has ended, or another node has used it.
    pub struct RedeemInvitation {
        /// The last part of the invitation.
        pub secret: SecretText,
        /// The key of the node.
        pub key: EntityId,
        /// The node's signature of the secret.
        pub signature: Vec<u8> [64],
        /// Whether the node is to be an agent. Its key can then never become a server by this invitation.
        pub is_agent: bool = false,
    }
    number: family::INVITATION, 1;
    reply: RedeemedInvitation;
    kind: |_| Kind::Write;
    needs: |_| Needs::Open;

    /// Makes the caller a learner, or an agent if it has used its invitation as one. `UNAUTHORIZED` unless it
    /// is a member, or has just used an invitation.
    pub struct EnterCluster {
        /// The node's number.
        pub node_id: MemberId,
        /// Its identity, which must be that of the session, and its addresses.
        pub addr: PeerAddr,
    }
    number: family::INVITATION, 2;
    reply: Done;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Open;
}

//! Limits of names, tokens and invitations that clients know too.

use std::time::Duration;

/// Maximum number of tokens that nodes have issued and that are still valid. One answer lists them, with up to
/// 4 KiB each.
pub const MAX_ISSUED_TOKENS: usize = 3_000;
/// Maximum number of people and programs. One answer lists them, with up to 4 KiB each.
pub const MAX_NAMES: usize = 3_000;
/// Maximum size in bytes of the holder of a delegated token, with a name for each hand.
pub const MAX_HOLDER_BYTES: usize = 512;
/// Time in which an invitation can be used unless its creator says otherwise, and the time that a node then has
/// to become a member.
pub const INVITATION_LIFE: Duration = Duration::from_secs(3_600);
/// Maximum lifetime of an invitation.
pub const MAX_INVITATION_LIFE: Duration = Duration::from_secs(86_400);
/// Health warns of a token for so long before its end, or for a third of a shorter life.
pub const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 86_400);
/// Maximum number of settings of a cluster. One row has them all, with up to 2 KiB each.
pub const MAX_SETTINGS: usize = 64;
/// Maximum size in bytes of the value of a setting.
pub const MAX_SETTING_BYTES: usize = 2_048;
/// Maximum number of names of a cluster. Each login and each certificate has them all.
pub const MAX_CLUSTER_NAMES: usize = 8;
/// Maximum number of roles, the built-in roles included. One answer lists them, with up to 4 KiB each.
pub const MAX_ROLES: usize = 1_000;
/// Maximum size in bytes of the capabilities of a role or a name.
pub const MAX_RIGHTS_BYTES: usize = 4_000;
/// Time in which a person can accept an invitation.
pub const PERSON_INVITATION_LIFE: Duration = Duration::from_secs(7 * 86_400);
/// Maximum life of the token of an application's user.
pub const MAX_USER_TOKEN_LIFE: Duration = Duration::from_secs(3_600);
/// Maximum number of grants to channels for one user. The roster sends them to each peer of that user.
pub const MAX_CHANNEL_GRANTS: usize = 96;
/// Maximum number of rules that give roles to groups. One row has them all, with up to 300 bytes each.
pub const MAX_GROUP_ROLES: usize = 256;
/// Maximum size in bytes of a URL of single sign-on.
pub const MAX_URL_BYTES: usize = 4_096;
/// Time in which a person must finish a login at the identity provider.
pub const SIGN_ON_TIME: Duration = Duration::from_secs(600);

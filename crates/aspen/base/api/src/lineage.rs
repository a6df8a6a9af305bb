//! The signing keys that a credential depends on. Revoking one of them revokes the credential.
//!
//! A system stores its caller's lineage with each credential that it issues, and checks the lineage at each
//! use. So the revocation also covers a credential that is written after it.

use net_types::{EntityId, UnixMillis};

use crate::limits::MAX_SPONSORS;
use crate::record;

record! {
    /// A key whose token has created a credential, directly or through other credentials.
    pub struct Sponsor {
        /// The key.
        pub key: EntityId,
        /// When the token has created the first of these credentials, in Unix milliseconds of the cluster's
        /// clock. [`Sponsor::BOUND`] if the credential cannot outlive the key.
        pub since_ms: u64,
    }

    /// The sponsors of a credential. It ends when one of their keys is revoked, unless the revocation
    /// keeps the time of that sponsor.
    #[derive(Default)]
    pub struct Lineage {
        /// The sponsors.
        pub sponsors: Vec<Sponsor> [MAX_SPONSORS],
    }
}

impl Sponsor {
    /// The time of an unrecorded token. No revocation keeps it: a signer chooses its dates.
    pub const BOUND: u64 = u64::MAX;

    /// Whether a revocation of its key ends the credential, if it keeps what was created before a time.
    pub fn ends(&self, keep_before_ms: u64) -> bool {
        self.since_ms >= keep_before_ms
    }
}

impl Lineage {
    /// Whether a key is among its sponsors.
    pub fn has(&self, key: EntityId) -> bool {
        self.sponsors.iter().any(|sponsor| sponsor.key == key)
    }

    /// The same lineage for a credential that also ends with `key`, whenever it was created.
    #[must_use]
    pub fn bound_to(mut self, key: EntityId) -> Self {
        self.sponsors.push(Sponsor { key, since_ms: Sponsor::BOUND });
        self
    }

    /// The lineage of a credential that the holder of this one creates now. Earlier times stay, so what is kept
    /// by a revocation can still create credentials afterwards.
    #[must_use]
    pub fn derive(mut self, now: UnixMillis) -> Self {
        for sponsor in &mut self.sponsors {
            sponsor.since_ms = sponsor.since_ms.min(now.0);
        }
        self
    }
}

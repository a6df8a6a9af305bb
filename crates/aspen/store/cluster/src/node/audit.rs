//! Writes the lines of the cluster's audit.

use std::sync::atomic::Ordering;

use aspen_api::kv::{Lifetime, WriteOperation};
use aspen_api::service::{BoxFuture, Caller, Origin};
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_table::{AUDIT, AuditLine, Hex};

use super::ClusterNode;
use crate::limits::AUDIT_LIFE;

impl ClusterNode {
    /// Writes a line before a change that a caller has asked for. The future that it returns takes the line
    /// back.
    pub async fn note_change(
        &self,
        caller: &Caller,
        what: String,
    ) -> Result<BoxFuture<'static, ()>, ApiError> {
        let by = match (&caller.token, caller.origin) {
            // A node that needs no token does not fail for an invalid one.
            (Some(token), origin) => {
                let verified = self.verify_token(origin, token.0.clone()).await;
                verified.map(|token| token.holder).unwrap_or_default()
            }
            (None, Origin::Process) => "(the cluster)".to_owned(),
            (None, Origin::Mesh(_) | Origin::Door(_)) => String::new(),
        };
        let line = AuditLine::new(self.wall().0, by, what);
        // Lines of one revision differ by their node, their time and their count.
        let count = self.0.audit_lines.fetch_add(1, Ordering::Relaxed);
        let number = (count << 32) + (self.member_id().0 ^ line.at_ms) % (1 << 32);
        let key = (Hex(self.applied().map_or(0, |entry| entry.index)), Hex(number));
        let lifetime = Lifetime::Ttl { ttl_ms: AUDIT_LIFE.as_millis() as u64 };
        let (row, value) = (AUDIT.key(&key)?, AUDIT.encode(&line)?);
        let store = self.store();
        match store.write(vec![WriteOperation::Set { key: row, value, lifetime }]).await {
            // New members and deletions are the ways out of full disks and of a full share.
            Err(error) if error.code == ErrorCode::DiskFull => {
                tracing::warn!(?line, "the store has no room for this line of the audit");
            }
            written => drop(written?),
        }
        let delete = AUDIT.delete(&key)?;
        Ok(Box::pin(async move { drop(store.write(vec![delete]).await) }))
    }
}

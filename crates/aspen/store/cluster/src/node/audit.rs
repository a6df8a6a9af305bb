//! Writes the lines of the cluster's audit.

use std::sync::atomic::Ordering;
use std::time::Duration;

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
        let deletes = match self.write_audit(vec![(by.clone(), what.clone())], AUDIT_LIFE).await {
            // New members and deletions are the ways out of full disks and of a full share.
            Err(error) if error.code == ErrorCode::DiskFull => {
                tracing::warn!(?by, ?what, "the store has no room for this line of the audit");
                Vec::new()
            }
            written => written?,
        };
        let store = self.store();
        Ok(Box::pin(async move { drop(store.write(deletes).await) }))
    }

    /// Writes lines, each with who has done what. Returns the writes that take them back.
    pub(super) async fn write_audit(
        &self,
        lines: Vec<(String, String)>,
        life: Duration,
    ) -> Result<Vec<WriteOperation>, ApiError> {
        let (revision, now_ms) = (self.applied().map_or(0, |entry| entry.index), self.wall().0);
        let (mut sets, mut deletes) = (Vec::new(), Vec::new());
        for (by, what) in lines {
            // Lines of one revision differ by their node, their time and their count.
            let count = self.0.audit_lines.fetch_add(1, Ordering::Relaxed);
            let key =
                (Hex(revision), Hex((count << 32) + (self.member_id().0 ^ now_ms) % (1 << 32)));
            let value = AUDIT.encode(&AuditLine::new(now_ms, by, what))?;
            let lifetime = Lifetime::Ttl { ttl_ms: life.as_millis() as u64 };
            sets.push(WriteOperation::Set { key: AUDIT.key(&key)?, value, lifetime });
            deletes.push(AUDIT.delete(&key)?);
        }
        self.store().write(sets).await.map(|_| deletes)
    }
}

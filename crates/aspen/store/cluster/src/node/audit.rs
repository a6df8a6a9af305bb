//! Writes the cluster's audit log.
//!
//! Invariant: a change has an audit line before it starts, and the line says "done" only after the change
//! succeeds.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_api::kv::{Lifetime, WriteOperation};
use aspen_api::service::{Caller, OpenLine, Origin};
use aspen_api::{ApiError, KeyValueStore};
use aspen_table::{AUDIT, AuditEffect, AuditLine, Hex};

use super::ClusterNode;
use crate::limits::AUDIT_LIFE;

/// Time for which an answer waits for the end of its line.
const CLOSE_TIME: Duration = Duration::from_secs(2);

fn set(key: &(Hex, Hex), line: &AuditLine, life: Duration) -> Result<WriteOperation, ApiError> {
    let lifetime = Lifetime::Ttl { ttl_ms: life.as_millis() as u64 };
    Ok(WriteOperation::Set { key: AUDIT.key(key)?, value: AUDIT.encode(line)?, lifetime })
}

impl ClusterNode {
    /// Writes a line before a change that a caller has asked for.
    #[net_task::boxed]
    pub async fn note_change(&self, caller: &Caller, what: String) -> Result<OpenLine, ApiError> {
        let by = match (&caller.token, caller.origin) {
            // A node that needs no token does not fail for an invalid one.
            (Some(token), origin) => {
                let verified = self.verify_token(origin, token.0.clone()).await;
                verified.map(|token| token.holder).unwrap_or_default()
            }
            (None, Origin::Process) => "(the cluster)".to_owned(),
            (None, Origin::Mesh(_) | Origin::Listener(_)) => String::new(),
        };
        let key = self.audit_key();
        let line = AuditLine::new(self.wall().0, by, what);
        let store = self.store();
        match store.write(vec![set(&key, &line, AUDIT_LIFE)?]).await {
            // New members and deletions are the ways out of full disks and of a full quota.
            Err(error) if error.code.is_out_of_space() => {
                tracing::warn!(?line, "the store has no space for this line of the audit");
            }
            written => drop(written?),
        }
        let done = set(&key, &AuditLine { effect: AuditEffect::Done, ..line }, AUDIT_LIFE)?;
        let failed = AUDIT.delete(&key)?;
        Ok(OpenLine(Box::new(move |is_done| {
            let end = if is_done { done } else { failed };
            Box::pin(
                async move { drop(tokio::time::timeout(CLOSE_TIME, store.write(vec![end])).await) },
            )
        })))
    }

    /// Writes lines about the past, each with who has done what, and whether it has succeeded.
    pub(super) async fn write_audit(
        &self,
        lines: Vec<(String, String, bool)>,
        life: Duration,
    ) -> Result<(), ApiError> {
        let ended = |(by, what, is_done)| {
            let effect = if is_done { AuditEffect::Done } else { AuditEffect::Failed };
            AuditLine { effect, ..AuditLine::new(self.wall().0, by, what) }
        };
        let sets = lines.into_iter().map(|line| set(&self.audit_key(), &ended(line), life));
        self.store().write(sets.collect::<Result<_, _>>()?).await.map(drop)
    }

    /// Lines of one revision differ by their node, their time and their count.
    fn audit_key(&self) -> (Hex, Hex) {
        let count = self.0.audit_lines.fetch_add(1, Ordering::Relaxed);
        let number = (count << 32) + (self.member_id().0 ^ self.wall().0) % (1 << 32);
        (Hex(self.applied().map_or(0, |entry| entry.index)), Hex(number))
    }
}

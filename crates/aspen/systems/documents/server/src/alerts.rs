//! Tells operators of refused changes and of limits that come near: in the log, metrics, health and `doc ls`.
//!
//! Invariant: however often clients are refused, a member logs and stores at most [`MAX_WARNINGS`] refusals in
//! each [`WARNING_INTERVAL`].

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;

use aspen_api::kv::Lifetime;
use aspen_api::{ApiError, ErrorCode};
use aspen_documents::limits::MAX_REFUSAL_BYTES;
use aspen_documents::{Document, DocumentId, Refusal, RefusalCause};
use net_types::lock;
use prometheus::{IntCounterVec, Opts};
use tokio::time::Instant;

use crate::library::Library;
use crate::limits::*;
use crate::rows::{DocumentRow, REFUSALS};

const LIFETIME_MS: u64 = ALERT_LIFETIME.as_millis() as u64;

pub(crate) struct Alerts {
    pub(crate) refusals: IntCounterVec,
    /// The start of the current interval, and the subjects of its warnings.
    recent: Mutex<(Instant, HashSet<String>)>,
    /// The time of the last change of each nearly full document.
    nearly_full: Mutex<HashMap<String, u64>>,
}

pub(crate) fn cause_of(error: &ApiError) -> RefusalCause {
    match error.code {
        ErrorCode::TooLarge => RefusalCause::TooLarge,
        ErrorCode::AtCapacity | ErrorCode::QuotaExceeded => RefusalCause::Capacity,
        _ => RefusalCause::Invalid,
    }
}

impl Alerts {
    pub(crate) fn new() -> Self {
        let help = "Times that the node began to refuse an editor's changes of a document.";
        let options = Opts::new("aspen_documents_refusals_total", help);
        let refusals = IntCounterVec::new(options, &["cause"]).expect("the names are valid");
        // An alert on the rate misses the first refusal, unless the series starts at zero.
        for cause in RefusalCause::ALL {
            refusals.with_label_values(&[cause.name()]).reset();
        }
        let recent = Mutex::new((Instant::now(), HashSet::new()));
        Self { refusals, recent, nearly_full: Mutex::default() }
    }

    /// Whether the rate limit allows a warning about this subject.
    fn may_warn(&self, subject: String) -> bool {
        let (since, subjects) = &mut *lock(&self.recent);
        if since.elapsed() >= WARNING_INTERVAL {
            *since = Instant::now();
            subjects.clear();
        }
        subjects.len() < MAX_WARNINGS && subjects.insert(subject)
    }

    /// Counts a refusal, and returns whether it was logged. `document` is empty for a whole connection.
    pub(crate) fn refused(
        &self,
        cause: RefusalCause,
        document: &str,
        team: &Option<String>,
        reason: &str,
    ) -> bool {
        let cause = cause.name();
        self.refusals.with_label_values(&[cause]).inc();
        let is_due = self.may_warn(format!("{cause} {document}"));
        if is_due {
            let team = team.as_deref();
            tracing::warn!(document, cause, team, reason, "refused an editor's changes");
        }
        is_due
    }

    pub(crate) fn forget_sizes(&self) {
        lock(&self.nearly_full).clear();
    }
}

impl Library {
    /// Reports a refusal. `name` is known if the document exists and the editor may read it.
    pub(crate) async fn report(
        &self,
        id: DocumentId,
        name: Option<&str>,
        team: &Option<String>,
        cause: RefusalCause,
        reason: &str,
    ) {
        let reason = &reason[..reason.floor_char_boundary(MAX_REFUSAL_BYTES)];
        if !self.alerts.refused(cause, name.unwrap_or(&id.url()), team, reason) || name.is_none() {
            return;
        }
        let refusal = Refusal { at_ms: self.site.member.wall().0, cause, reason: reason.into() };
        let lifetime = Lifetime::Ttl { ttl_ms: LIFETIME_MS };
        let txn = self.site.transactor().begin();
        txn.set_with_lifetime(&REFUSALS, &id.to_string(), &refusal, lifetime);
        if let Err(error) = txn.commit().await {
            tracing::debug!(%error, "cannot store a refusal; the log has it");
        }
    }

    /// The documents as `doc ls` shows them: with their refusals, and measured against the present limit.
    pub(crate) async fn describe(&self, rows: Vec<DocumentRow>) -> Result<Vec<Document>, ApiError> {
        let ids: Vec<_> = rows.iter().map(|row| row.about.id.to_string()).collect();
        let refusals = REFUSALS.get_many(&self.site.store, &ids, None).await?;
        let described = rows.into_iter().zip(refusals).map(|(row, refusal)| Document {
            used_percent: row.used_percent(self.document_limit),
            refusal: refusal.map(|refusal| refusal.value),
            ..row.about
        });
        Ok(described.collect())
    }

    /// Notes a changed or removed document, and warns when it becomes nearly full.
    pub(crate) fn note_size(&self, name: &str, row: Option<&DocumentRow>) {
        let mut all = lock(&self.alerts.nearly_full);
        let was_known = all.remove(name).is_some();
        let Some(row) = row else { return };
        let percent = row.used_percent(self.document_limit);
        let changed_ms = row.about.updated_at_ms;
        if percent < WARNING_PERCENT || !self.is_recent(changed_ms) {
            return;
        }
        if all.len() >= MAX_FULL_DOCUMENTS {
            all.retain(|_, changed_ms| self.is_recent(*changed_ms));
        }
        if all.len() < MAX_FULL_DOCUMENTS {
            all.insert(name.to_owned(), changed_ms);
        }
        if !was_known && self.alerts.may_warn(format!("full {name}")) {
            tracing::warn!(
                document = name,
                percent,
                "a document is nearly full. Drop its history with `aspen doc compact`, or raise \
                 --document-memory-mib"
            );
        }
    }

    fn is_recent(&self, at_ms: u64) -> bool {
        self.site.member.wall().0.saturating_sub(at_ms) < LIFETIME_MS
    }

    /// A team may use half of what the others leave, so no team is near its quota below this mark.
    fn sync_warning(&self) -> Option<String> {
        let used = self.sync_memory.used();
        (used >= self.sync_limit / 2 * WARNING_PERCENT / 100).then(|| {
            format!(
                "editors use {}% of this node's memory for them, and a team is disconnected at 50% or \
                 earlier. Raise --document-sync-mib, or spread editors over more nodes",
                used * 100 / self.sync_limit
            )
        })
    }

    /// Logs a warning if editors will soon be disconnected.
    pub(crate) fn check_sync_memory(&self) {
        if let Some(text) = self.sync_warning()
            && self.alerts.may_warn("sync".to_owned())
        {
            tracing::warn!("{text}");
        }
    }

    /// The problems for health. Health needs no token, so they name no document.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let count =
            lock(&self.alerts.nearly_full).values().filter(|at| self.is_recent(**at)).count();
        let full = (count > 0 && self.site.member.is_leader()).then(|| {
            format!(
                "documents above {WARNING_PERCENT}% of their limit: {count}. Find them with `aspen doc ls`. \
                 Run `aspen doc compact`, or raise --document-memory-mib"
            )
        });
        full.into_iter().chain(self.sync_warning()).collect()
    }
}

//! The conditions for a change of the store: the call has no ignored argument, and it has a line in the audit
//! log.
//!
//! The rows that an endpoint gets check both before each change. So no endpoint can forget them.

use std::sync::Arc;

use aspen_api::service::BoxFuture;

use crate::audit_trail::AuditTrail;
use crate::{CallArguments, Failure};

/// Runs before each write of a call.
pub(crate) trait WriteGuard: Send + Sync {
    /// Fails unless the call may change something now.
    fn check_write(&self) -> BoxFuture<'_, Result<(), Failure>>;
}

/// The arguments and the audit trail of one call.
pub(crate) struct CallGuard {
    pub(crate) given: CallArguments,
    pub(crate) trail: Arc<AuditTrail>,
}

impl WriteGuard for CallGuard {
    fn check_write(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            self.given.check()?;
            self.trail.begin().await
        })
    }
}

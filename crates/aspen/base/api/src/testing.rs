//! Helpers for tests of services and listeners. Production code does not use these helpers.
//!
//! This module is always compiled. With a Cargo feature for tests, this crate and all its dependents would be
//! compiled twice.

use crate::service::{Caller, Confirmation, Guard, Origin};
use crate::{ApiError, Kind, Level, Needs, RequestFrame, Revision};

/// A guard that authorizes every request, at the highest feature level.
#[derive(Clone, Copy, Debug)]
pub struct OpenGuard;

impl Guard for OpenGuard {
    fn authorize<'r>(
        &self,
        origin: Origin,
        frame: &RequestFrame,
        _: Kind,
        _: &dyn Fn() -> Needs<'r>,
    ) -> Result<(Caller, Option<Confirmation>), ApiError> {
        Ok((
            Caller {
                origin,
                request_id: frame.request_id.some(),
                reach: None,
                rights: None,
                team: None,
                is_service: false,
                token: frame.token.clone().map(crate::service::ShownToken),
            },
            None,
        ))
    }

    fn admit(&self, _: Kind) -> Result<(), ApiError> {
        Ok(())
    }

    fn level(&self) -> Level {
        Level::TOP
    }

    fn applied(&self) -> Revision {
        Revision(0)
    }
}

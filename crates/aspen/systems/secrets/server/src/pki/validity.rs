//! When a certificate begins and ends.
//!
//! A `ttl` that is too long for the role or the mount is shortened, as in Vault. A date is never moved: it is
//! obeyed or rejected.

use rcgen::CertificateParams;
use serde::{Deserialize, Serialize};

use super::certificate::moment_of;
use super::issuers::LateEnd;
use crate::arguments::moment;
use crate::failure::invalid;
use crate::limits::MAX_CERTIFICATE_SECONDS;
use crate::{Call, Failure};

/// A certificate starts so many seconds before it is issued, as clocks differ.
pub(super) const EARLY_SECONDS: u64 = 30;

/// Which `not_after` a caller may pass: the `not_after_bound` of a role.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DateBound {
    /// Any date within `max_ttl`.
    #[default]
    Permit,
    /// No later date than the certificate would have without it.
    TtlLimited,
    /// None.
    Forbid,
}

/// What limits a certificate, beside its mount. Times are in seconds, and 0 is none.
#[derive(Clone, Copy, Default)]
pub(super) struct Bounds {
    /// Its life if neither the caller, the role nor the mount names one.
    pub(super) default: u64,
    /// The `ttl` of its role.
    pub(super) usual: u64,
    /// The `max_ttl` of its role.
    pub(super) longest: u64,
    /// The `not_after` of its role.
    pub(super) last_s: Option<u64>,
    pub(super) date_bound: DateBound,
    /// When its authority ends.
    pub(super) authority_s: Option<u64>,
    pub(super) late_end: LateEnd,
}

impl Bounds {
    /// The end of a certificate in Unix seconds, from the arguments `ttl` and `not_after`.
    pub(super) fn end(self, call: Call) -> Result<u64, Failure> {
        let now_s = call.now_ms / 1_000;
        let ttl = call.arguments.seconds("ttl")?.filter(|seconds| *seconds > 0);
        let date = call.arguments.date("not_after")?;
        let longest = if self.longest > 0 { self.longest } else { u64::MAX };
        let after = |wanted: u64| {
            let seconds = call.lifetimes.limit(Some(wanted), self.default).min(longest);
            now_s.saturating_add(seconds).min(self.last_s.unwrap_or(u64::MAX))
        };
        let authority_s = self.authority_s.unwrap_or(u64::MAX);
        let latest_s = match (date, self.date_bound) {
            (None, _) | (_, DateBound::Permit) => after(u64::MAX),
            (_, DateBound::TtlLimited) => after(self.usual),
            (_, DateBound::Forbid) => {
                return Err(invalid("the role forbids not_after: pass a ttl"));
            }
        };
        let end_s = match (ttl, date, self.last_s) {
            (Some(_), Some(_), _) => return Err(invalid("pass either ttl or not_after, not both")),
            (Some(ttl), None, _)
                if self.late_end == LateEnd::Truncate && after(ttl) > authority_s =>
            {
                call.arguments.warn(format!(
                    "the certificate ends with its issuer, at {}",
                    shown(authority_s)
                ));
                authority_s
            }
            (Some(ttl), None, _) => after(ttl),
            (None, None, None) => after(self.usual).min(authority_s),
            (None, Some(date), _) | (None, None, Some(date)) if date <= latest_s => date,
            (None, ..) => {
                let last = shown(latest_s);
                return Err(invalid(format!(
                    "not_after is too late: the role and the mount allow {last}"
                )));
            }
        };
        if end_s <= now_s {
            return Err(invalid(format!("the certificate would have expired at {}", shown(end_s))));
        }
        if end_s - now_s > MAX_CERTIFICATE_SECONDS {
            let days = MAX_CERTIFICATE_SECONDS / 86_400;
            return Err(invalid(format!("a certificate is valid for at most {days} days")));
        }
        if end_s <= authority_s {
            Ok(end_s)
        } else {
            Err(invalid(format!(
                "cannot satisfy request, as TTL would result in notAfter of {} that is beyond the expiration of the \
                 CA certificate at {}",
                shown(end_s),
                shown(authority_s)
            )))
        }
    }
}

fn shown(unix_s: u64) -> String {
    moment(unix_s.saturating_mul(1_000))
}

/// Writes the times into a certificate. It begins `early` seconds before now; 0 is the default.
pub(crate) fn set_times(
    params: &mut CertificateParams,
    now_ms: u64,
    early: u64,
    end_s: u64,
) -> Result<(), Failure> {
    let early = if early > 0 { early } else { EARLY_SECONDS };
    params.not_before = moment_of((now_ms / 1_000).saturating_sub(early))?;
    params.not_after = moment_of(end_s)?;
    Ok(())
}

//! Isolates teams from each other within a job type that they share.
//!
//! A token names the types that its team may use, and teams with the same type work together. But one
//! capability opens a [shared](JobType::is_shared) type to every team. There, each team has its own jobs and
//! its own keys.

use std::borrow::Cow;

use aspen_api::{ApiError, ErrorCode, HOOK_JOBS, invalid};
use aspen_jobs::requests::SetJobRules;
use aspen_jobs::{JobOptions, JobType, Team};

use crate::rows::{self, Row};

/// `FORBIDDEN` unless a team may see and change a job.
pub(crate) fn check_owner(team: &Team, row: &Row) -> Result<(), ApiError> {
    let id = &row.job.id;
    if team.may_use(&id.job_type, &row.team) {
        return Ok(());
    }
    let text = format!(
        "the job {id} does not belong to {team}. Use a token with the same --name as the token that \
         submitted it, or ask an administrator"
    );
    Err(ApiError::new(ErrorCode::Forbidden, text))
}

/// An idempotency key, an order key or a limit key, as it is compared with the keys of other jobs of the type.
pub(crate) fn scoped<'k>(job_type: &JobType, team: &Team, key: &'k str) -> Cow<'k, str> {
    if !job_type.is_shared() {
        return key.into();
    }
    // Both a name and a key may contain any separator.
    let team = rows::team_name(team);
    format!("{}:{team} {key}", team.len()).into()
}

/// Checks an idempotency key. A job with a key of a schedule, a pipeline or a hook would replace their job.
pub(crate) fn check_key(team: &Team, key: &str) -> Result<(), ApiError> {
    // Most likely an unset variable, which would make all jobs the same.
    if key.is_empty() {
        return Err(invalid("the idempotency key is empty"));
    }
    // The events of other services begin with `evt_` too, and are good keys.
    let hook = key.strip_prefix("evt_").and_then(|rest| rest.split_once('_'));
    let is_reserved = key.starts_with("schedule/")
        || key.starts_with("ci/")
        || hook.is_some_and(|(id, _)| id.len() == 16 && id.bytes().all(|c| c.is_ascii_hexdigit()));
    if is_reserved && *team != (Team::Administrators {}) {
        let text = format!(
            "the idempotency key {key:?} has the form of those of schedules, pipelines or hooks; put a word of \
             your own before it"
        );
        return Err(ApiError::new(ErrorCode::Forbidden, text));
    }
    Ok(())
}

/// Checks an order key. A job with the key of a schedule would hold up its runs, or have them skipped.
pub fn check_order_key(team: &Team, options: &JobOptions) -> Result<(), ApiError> {
    match options.order_key.as_deref().filter(|key| key.starts_with("schedule/")) {
        Some(key) if *team != (Team::Administrators {}) => {
            let text = format!(
                "the order key {key:?} has the form of those of schedules; put a word of your own before it"
            );
            Err(ApiError::new(ErrorCode::Forbidden, text))
        }
        _ => Ok(()),
    }
}

/// Checks a change of rules. Everybody may read them.
pub(crate) fn check_rules(team: &Team, set: &SetJobRules) -> Result<(), ApiError> {
    let job_type = &set.job_type;
    // A hook has a pause of its own, after which it retries even old events.
    if let (Some(hook), Some(true)) = (job_type.as_str().strip_prefix(HOOK_JOBS), set.is_paused) {
        return Err(invalid(format!(
            "the jobs of the type {job_type} are deliveries of a hook; run: aspen hook pause {hook}"
        )));
    }
    let is_change = set.is_paused.is_some() || set.all.is_some() || set.per_key.is_some();
    if job_type.is_shared() && is_change && *team != (Team::Administrators {}) {
        let text = format!(
            "all teams share the type {job_type}, so ask an administrator to pause, resume or limit it"
        );
        return Err(ApiError::new(ErrorCode::Forbidden, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const ADMIN: Team = Team::Administrators {};

    fn team() -> Team {
        Team::Named { name: "a".to_owned() }
    }

    #[test]
    fn a_team_cannot_take_the_keys_of_the_node() {
        for key in ["schedule/s/1000", "ci/r/1/0", "evt_00000000000000af_7"] {
            assert!(check_key(&team(), key).is_err() && check_key(&ADMIN, key).is_ok());
        }
        assert!(check_key(&team(), "evt_1NG8Du2eZvKYlo2C").is_ok());
    }

    #[test]
    fn only_an_administrator_holds_back_a_shared_type() {
        for (name, is_own) in [("shell", false), ("shell:db", false), ("wasm", false), ("a", true)]
        {
            let read = SetJobRules::of(name.parse().unwrap());
            let pause = SetJobRules { is_paused: Some(true), ..read.clone() };
            assert!(check_rules(&team(), &read).is_ok() && check_rules(&ADMIN, &pause).is_ok());
            assert_eq!(check_rules(&team(), &pause).is_ok(), is_own);
        }
    }
}

//! Temporary grants (*passes*) that let clients use a mesh service, such as blobs, logs or git.
//!
//! A client shows its token in a request. The node then accepts the client's identity for some time. Anyone can
//! create identities, so each team has a quota of slots in the table.
//!
//! Invariants: a team has at most four fifths of the slots that others leave; all that a pass allows was
//! allowed by one token, and ends when that token is revoked or loses a right.

use std::collections::BTreeMap;
use std::sync::Mutex;

use aspen_api::kv::Consistency;
use aspen_api::service::{Caller, Origin, ShownToken};
use aspen_api::{ApiError, ErrorCode, Prefix};
use aspen_auth::{Grant, REVOCATIONS};
use aspen_table::Watch;
use net_types::{QuotaRule, lock};
use tokio::time::Instant;

use crate::Site;

/// Whether a table with `used` of `capacity` slots takes another client. `own` counts the slots of its team;
/// `None` for an administrator.
pub fn has_capacity(own: Option<usize>, used: usize, capacity: usize) -> bool {
    let free = capacity.saturating_sub(used) as u64;
    own.map_or(free, |own| QuotaRule::FourFifths.available(own as u64, free)) > 0
}

/// Who gets a pass.
#[derive(Clone, Debug, Default)]
pub struct PassHolder<'c> {
    team: Option<&'c str>,
    token: Option<(Origin, ShownToken)>,
    name: Option<String>,
    grant: Option<Grant>,
}

impl<'c> PassHolder<'c> {
    /// A caller with the name in its token, for the audit.
    pub async fn named(site: &Site, caller: &'c Caller) -> Result<Self, ApiError> {
        let Some(token) = &caller.token else { return Ok(caller.into()) };
        match (site.check_token)(caller.origin, token.0.clone()).await {
            Ok(token) => {
                Ok(Self { name: Some(token.holder), grant: Some(token.grant), ..caller.into() })
            }
            Err(error) if site.ports.tokens == crate::TokenPolicy::Required => Err(error),
            Err(_) => Ok(caller.into()),
        }
    }
}

impl<'c> From<Option<&'c str>> for PassHolder<'c> {
    /// A client of a team, whose pass is too short to follow its token.
    fn from(team: Option<&'c str>) -> Self {
        Self { team, ..Self::default() }
    }
}

impl<'c> From<&'c Caller> for PassHolder<'c> {
    fn from(caller: &'c Caller) -> Self {
        let token = caller.token.clone().map(|token| (caller.origin, token));
        Self { team: caller.team.as_deref(), token, ..Self::default() }
    }
}

#[derive(Debug)]
struct Pass<V> {
    team: Option<String>,
    token: Option<(Origin, ShownToken)>,
    name: Option<String>,
    grant: Option<Grant>,
    until: Instant,
    value: V,
}

impl<V> Pass<V> {
    /// Whether its token has lost a right since.
    fn exceeds(&self, now: Option<&Grant>) -> bool {
        now.zip(self.grant.as_ref()).is_some_and(|(now, earlier)| now.has_lost(earlier))
    }
}

#[derive(Debug)]
struct State<K, V> {
    passes: BTreeMap<K, Pass<V>>,
    /// The number of passes of each team.
    counts: BTreeMap<String, usize>,
}

impl<K: Ord, V> State<K, V> {
    fn has_capacity(&self, team: Option<&str>, capacity: usize) -> bool {
        let own = team.map(|team| self.counts.get(team).copied().unwrap_or(0));
        has_capacity(own, self.passes.len(), capacity)
    }

    fn drop_ended(&mut self) {
        let now = Instant::now();
        self.passes.retain(|_, pass| pass.until > now);
        self.counts.clear();
        for team in self.passes.values().filter_map(|pass| pass.team.clone()) {
            *self.counts.entry(team).or_default() += 1;
        }
    }
}

/// A bounded table of what clients may do.
#[derive(Debug)]
pub struct Passes<K, V> {
    /// Completes "clients use ..".
    subject: &'static str,
    capacity: usize,
    state: Mutex<State<K, V>>,
}

impl<K: Ord + Clone, V> Passes<K, V> {
    /// A table for `capacity` clients of `subject`, such as "the logs".
    pub fn new(subject: &'static str, capacity: usize) -> Self {
        let state = State { passes: BTreeMap::new(), counts: BTreeMap::new() };
        Self { subject, capacity, state: Mutex::new(state) }
    }

    /// Keeps a client until a time. `renew` makes its value from the former one. It counts for its team;
    /// `AT_CAPACITY` if that team has its quota, or the table is full.
    pub fn admit<'c>(
        &self,
        client: K,
        holder: impl Into<PassHolder<'c>>,
        until: Instant,
        renew: impl FnOnce(Option<V>) -> V,
    ) -> Result<(), ApiError> {
        let PassHolder { team, token, name, grant } = holder.into();
        let mut state = lock(&self.state);
        let is_counted = state.passes.get(&client).is_some_and(|old| old.team.as_deref() == team);
        if !is_counted && !state.has_capacity(team, self.capacity) {
            state.drop_ended();
        }
        if !is_counted && !state.has_capacity(team, self.capacity) {
            let whose = team.map(|team| format!(" of the team {team}")).unwrap_or_default();
            let text = format!(
                "too many clients{whose} use {} of this node. Reuse clients, or try again in {} s",
                self.subject,
                // The passes of others last as long as this one would.
                until.saturating_duration_since(Instant::now()).as_secs_f64().ceil()
            );
            return Err(ApiError::new(ErrorCode::AtCapacity, text));
        }
        // The count of a client's former team stays too high until passes are dropped, and counted again.
        if let Some(team) = team.filter(|_| !is_counted) {
            *state.counts.entry(team.to_owned()).or_default() += 1;
        }
        let old = state
            .passes
            .remove(&client)
            .filter(|old| old.token == token && !old.exceeds(grant.as_ref()));
        let value = renew(old.map(|old| old.value));
        let pass = Pass { team: team.map(str::to_owned), token, name, grant, until, value };
        state.passes.insert(client, pass);
        Ok(())
    }

    /// Ends the passes of tokens that are revoked, for as long as the node runs.
    pub async fn follow_revocations(&self, site: &Site) {
        if site.ports.tokens == crate::TokenPolicy::Ignored {
            return;
        }
        let all = Prefix::new(REVOCATIONS).expect("shorter than a key");
        let watch = Watch::new(site.store.clone(), all.into(), |_, item| item.map(drop));
        let mut watch = watch.consistency(Consistency::Stale);
        loop {
            watch.changed().await;
            for (client, (origin, token)) in self.tokens() {
                let checked = (site.check_token)(origin, token.0.clone()).await;
                let has_ended = |pass: &Pass<V>| match &checked {
                    Ok(now) => pass.exceeds(Some(&now.grant)),
                    Err(error) => error.code == ErrorCode::Unauthorized,
                };
                let shown = Some((origin, token));
                let passes = &mut lock(&self.state).passes;
                if passes.get(&client).is_some_and(|pass| pass.token == shown && has_ended(pass)) {
                    passes.remove(&client);
                }
            }
        }
    }

    fn tokens(&self) -> Vec<(K, (Origin, ShownToken))> {
        let state = lock(&self.state);
        let now = Instant::now();
        let valid = state.passes.iter().filter(|(_, pass)| pass.until > now);
        valid.filter_map(|(client, pass)| Some((client.clone(), pass.token.clone()?))).collect()
    }

    /// The team with which a client was admitted last.
    pub fn team(&self, client: &K) -> Option<String> {
        lock(&self.state).passes.get(client)?.team.clone()
    }

    /// The name in the token with which a client was admitted last.
    pub fn name(&self, client: &K) -> Option<String> {
        lock(&self.state).passes.get(client)?.name.clone()
    }

    /// Reads the value of a client. A pass that has ended stays until its slot is needed, so the value must
    /// say for how long it holds.
    pub fn read<T>(&self, client: &K, read: impl FnOnce(&V) -> T) -> Option<T> {
        lock(&self.state).passes.get(client).map(|pass| read(&pass.value))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_team_leaves_slots_for_others_and_gets_ended_slots_back() {
        let passes = Passes::new("the logs", 100);
        let fill = |from: u32, team, until| {
            let clients = from..from + 200;
            clients.filter(|client| passes.admit(*client, team, until, |_| ()).is_ok()).count()
        };
        assert_eq!(fill(5_000, Some("a"), Instant::now()), 200, "each has ended at once");
        let until = Instant::now() + Duration::from_secs(3_600);
        assert_eq!(fill(0, Some("a"), until), 80);
        assert_eq!(fill(1_000, Some("b"), until), 16);
        assert_eq!(fill(2_000, None, until), 4);
        assert_eq!(fill(0, Some("a"), until), 80, "known clients renew their passes");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_says_how_long_passes_last() {
        let until = Instant::now() + Duration::from_secs(10);
        let refused = Passes::new("the repositories", 0).admit(1, None, until, |_| ());
        assert!(refused.is_err_and(|error| error.message.ends_with("try again in 10 s")));
    }
}

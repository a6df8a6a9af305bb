//! Time-limited grants that let clients use a member's logs and daemons.
//!
//! The histories of daemons are logs too (`daemon/NAME`). Who may use a daemon may read its history; only
//! members write it.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::ApiError;
use aspen_logs::{HISTORIES, Intent, OWN, Opened};
use aspen_part::{PassHolder, Passes, Site};
use net_node::NodeId;
use net_redex::Use;
use tokio::time::Instant;

use crate::limits::{MAX_GRANTS, MAX_LOG_CLIENTS};

/// Time for which a client may use what it asked for. It asks again before that is over, so a token that was
/// revoked ends within this time.
const GRANT: Duration = Duration::from_secs(120);

/// The clients that may use logs and daemons of this member. Clones are handles of the same list.
#[derive(Clone, Debug)]
pub struct Clients(Arc<Passes<NodeId, Grants>>);

impl Default for Clients {
    fn default() -> Self {
        Self(Arc::new(Passes::new("the logs", MAX_LOG_CLIENTS)))
    }
}

/// What a client may do, and until when.
type Grants = Vec<(Intent, Instant)>;

impl Clients {
    /// Lets a node do something. `AT_CAPACITY` while too many others do.
    pub(crate) fn admit<'c>(
        &self,
        node: NodeId,
        holder: impl Into<PassHolder<'c>>,
        wants: Vec<Intent>,
    ) -> Result<Opened, ApiError> {
        let wants: Vec<Intent> = wants.into_iter().map(Intent::in_lower_case).collect();
        let now = Instant::now();
        self.0.admit(node, holder, now + GRANT, |old| {
            let mut grants = old.unwrap_or_default();
            grants.retain(|(known, until)| *until > now && !wants.contains(known));
            grants.extend(wants.into_iter().map(|want| (want, now + GRANT)));
            // The oldest come first.
            grants.drain(..grants.len().saturating_sub(MAX_GRANTS));
            grants
        })?;
        Ok(Opened { ttl_ms: GRANT.as_millis() as u64 })
    }

    /// Ends the access of clients whose tokens are revoked.
    #[net_task::boxed]
    pub async fn follow_revocations(self, site: Site) {
        self.0.follow_revocations(&site).await;
    }

    fn may(&self, node: NodeId, is_enough: impl Fn(&Intent) -> bool) -> bool {
        let now = Instant::now();
        let allows = |(want, until): &(Intent, Instant)| {
            *until > now && (*want == Intent::Operate {} || is_enough(want))
        };
        self.0.read(&node, |grants| grants.iter().any(allows)) == Some(true)
    }

    /// The team of the token that a node has shown last.
    pub fn team(&self, node: NodeId) -> Option<String> {
        self.0.team(&node)
    }

    /// The name in the token that a node has shown last.
    pub fn name(&self, node: NodeId) -> Option<String> {
        self.0.name(&node)
    }

    /// Whether a node may do everything.
    pub fn may_operate(&self, node: NodeId) -> bool {
        self.may(node, |_| false)
    }

    /// Whether a node may ask about the mesh. Each grant includes that.
    pub fn may_ask(&self, node: NodeId) -> bool {
        self.may(node, |_| true)
    }

    /// Whether a node may use a daemon.
    pub fn may_use_daemon(&self, node: NodeId, daemon: &str) -> bool {
        self.may(node, |want| match want {
            Intent::Daemons { prefix } => daemon.as_bytes().starts_with(prefix.as_bytes()),
            _ => false,
        })
    }

    /// Whether a node may look at a daemon.
    pub fn may_read_daemon(&self, node: NodeId, daemon: &str) -> bool {
        self.may(node, |want| match want {
            Intent::Daemons { prefix } | Intent::ReadDaemons { prefix } => {
                daemon.as_bytes().starts_with(prefix.as_bytes())
            }
            _ => false,
        })
    }

    /// Whether a node may do something with a log.
    pub fn may_use_log(&self, node: NodeId, wanted: Use, log: &str) -> bool {
        if let Some(daemon) = log.strip_prefix(HISTORIES) {
            let is_open = wanted == Use::Read && self.may_read_daemon(node, daemon);
            return is_open || self.may_operate(node);
        }
        if wanted == Use::Consume && !self.may_use_log(node, Use::Read, log) {
            return false;
        }
        self.may(node, |want| match (want, wanted) {
            (Intent::Read { prefix }, Use::Read)
            | (Intent::Consume { prefix }, Use::Consume)
            | (Intent::Write { prefix }, Use::Append)
            | (Intent::Remove { prefix }, Use::Remove) => {
                !log.starts_with(OWN) && log.as_bytes().starts_with(prefix.as_bytes())
            }
            _ => false,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::Prefix;

    use super::*;

    fn prefix(text: &str) -> Prefix {
        text.parse().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_grant_is_for_some_names_and_some_time() {
        let clients = Clients::default();
        let node = NodeId(1);
        let may = |wanted, log: &str| clients.may_use_log(node, wanted, log);
        assert!(!may(Use::Read, "clicks"));
        let wants =
            vec![Intent::Read { prefix: prefix("cl") }, Intent::Daemons { prefix: prefix("c") }];
        clients.admit(node, None, wants).unwrap();
        assert!(may(Use::Read, "clicks") && !may(Use::Append, "clicks") && !may(Use::Read, "c"));
        assert!(clients.may_use_daemon(node, "counter") && !clients.may_use_daemon(node, "other"));
        assert!(may(Use::Read, "daemon/counter") && !may(Use::Append, "daemon/counter"));
        assert!(!clients.may_use_log(NodeId(2), Use::Read, "clicks"));
        tokio::time::advance(GRANT).await;
        assert!(!may(Use::Read, "clicks"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_right_to_all_logs_opens_no_histories_and_no_lists() {
        let clients = Clients::default();
        let node = NodeId(1);
        let all = |want: fn(Prefix) -> Intent| want(Prefix::ALL);
        let wants = vec![
            all(|prefix| Intent::Read { prefix }),
            all(|prefix| Intent::Write { prefix }),
            all(|prefix| Intent::Remove { prefix }),
        ];
        clients.admit(node, None, wants).unwrap();
        for log in ["daemon/counter", "sys/names"] {
            for wanted in [Use::Read, Use::Append, Use::Remove] {
                assert!(!clients.may_use_log(node, wanted, log), "{log}");
            }
        }
        clients.admit(node, None, vec![Intent::Operate {}]).unwrap();
        assert!(clients.may_use_log(node, Use::Remove, "daemon/counter"));
        clients.admit(NodeId(2), None, vec![Intent::Read { prefix: prefix("other") }]).unwrap();
        assert!(clients.may_ask(NodeId(2)) && !clients.may_use_log(NodeId(2), Use::Read, "clicks"));
        assert!(!clients.may_ask(NodeId(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn grants_are_bounded() {
        let clients = Clients::default();
        let node = NodeId(1);
        for n in 0..2 * MAX_GRANTS {
            clients
                .admit(node, None, vec![Intent::Read { prefix: prefix(&format!("{n}/")) }])
                .unwrap();
        }
        assert!(!clients.may_use_log(node, Use::Read, "0/"));
        assert!(clients.may_use_log(node, Use::Read, &format!("{}/", 2 * MAX_GRANTS - 1)));
        assert_eq!(clients.0.read(&node, Vec::len), Some(MAX_GRANTS));
    }
}

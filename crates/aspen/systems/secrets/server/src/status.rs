//! Public endpoints: the node's seal status and health.

use aspen_api::SecretText;
use aspen_secrets::{Operation, SecretsReply};
use serde_json::{Value, json};

use crate::failure::{invalid, unsupported};
use crate::unsealer::{Known, Sealed};
use crate::{Arguments, CallArguments, Failure};

/// The version of Vault's API that clients may rely on, and of this program.
const VERSION: &str = concat!("1.15.0+aspen.", env!("CARGO_PKG_VERSION"));

/// Whether a path is one of these.
pub(crate) fn is_status(path: &str) -> bool {
    matches!(path.trim_matches('/'), "sys/health" | "sys/seal-status" | "sys/init" | "sys/leader")
}

/// A node's status.
pub(crate) struct Status {
    /// Why it has no seal key, if it has none.
    pub(crate) sealed: Option<Sealed>,
    pub(crate) is_leader: bool,
    /// Whether it reaches a leader with a majority.
    pub(crate) has_quorum: bool,
    /// Whether its audit log takes lines.
    pub(crate) can_audit: bool,
    pub(crate) now_ms: u64,
}

impl Status {
    pub(crate) fn reply(
        &self,
        operation: Operation,
        path: &str,
        given: &CallArguments,
    ) -> Result<SecretsReply, Failure> {
        let (status, body) = match (path, operation) {
            ("sys/health", Operation::Read) => self.health(given.arguments())?,
            ("sys/init", Operation::Read) => (200, json!({ "initialized": self.is_initialized() })),
            ("sys/init", Operation::Write) => {
                return Err(invalid("the first node with --seal-key-file initializes the secrets"));
            }
            ("sys/leader", Operation::Read) => (200, self.leader()),
            (_, Operation::Read) => (200, self.seal()),
            _ => return Err(unsupported()),
        };
        given.check()?;
        let body = SecretText::new(body.to_string());
        Ok(SecretsReply {
            status,
            body,
            content_type: None,
            is_base64: false,
            is_authenticated: false,
            headers: Vec::new(),
        })
    }

    fn is_initialized(&self) -> bool {
        self.sealed.as_ref().is_none_or(|sealed| sealed.known != Known::Absent)
    }

    fn health(&self, arguments: Arguments) -> Result<(u32, Value), Failure> {
        // No node is ever in these states.
        arguments.accept(&["standbyok", "standbycode", "perfstandbyok", "performancestandbycode"]);
        arguments.accept(&["drsecondarycode", "removedcode"]);
        // A load balancer may want other codes.
        let code = |name: &str, usual: u32| match arguments.number(name)?.map(u32::try_from) {
            None => Ok(usual),
            Some(Ok(code @ 200..600)) => Ok(code),
            Some(_) => Err(invalid(format!("{name} must be an HTTP status from 200 to 599"))),
        };
        let problems = [
            (!self.is_initialized(), code("uninitcode", 501)?, "the cluster has no secrets yet"),
            (self.sealed.is_some(), code("sealedcode", 503)?, "the node is sealed"),
            (!self.has_quorum, code("haunhealthycode", 503)?, "the node reaches no quorum"),
            (!self.can_audit, 503, "the audit log cannot be written"),
        ];
        let problem = problems.into_iter().find(|(is_so, ..)| *is_so);
        let active = code("activecode", 200)?;
        let body = json!({
            "initialized": self.is_initialized(),
            "sealed": self.sealed.is_some(),
            "standby": false,
            "performance_standby": false,
            "ha_connection_healthy": self.has_quorum,
            "replication_performance_mode": "disabled",
            "replication_dr_mode": "disabled",
            "server_time_utc": self.now_ms / 1_000,
            "version": VERSION,
            "cluster_name": "aspen",
            "warnings": problem.map(|(.., text)| [text]),
        });
        Ok((problem.map_or(active, |(_, code, _)| code), body))
    }

    fn leader(&self) -> Value {
        json!({
            "ha_enabled": true,
            "is_self": self.is_leader,
            "leader_address": "",
            "leader_cluster_address": "",
            "performance_standby": false,
        })
    }

    fn seal(&self) -> Value {
        json!({
            "type": "shamir",
            "initialized": self.is_initialized(),
            "sealed": self.sealed.is_some(),
            "t": 1,
            "n": 1,
            "progress": 0,
            "nonce": "",
            "version": VERSION,
            "build_date": "",
            "migration": false,
            "cluster_name": "aspen",
            "recovery_seal": false,
            "storage_type": "raft",
        })
    }
}

//! The trait of a secrets engine, which serves the calls below one mount.

use core::fmt;

use aspen_api::service::BoxFuture;
use aspen_secrets::Operation;
use serde_json::{Map, Value};
use thiserror::Error;

use crate::rows::Tables;
use crate::{Arguments, Rows};

/// A kind of mount, such as KV or Transit. It keeps nothing in memory: any member answers any call.
pub(crate) trait Engine: Send + Sync + 'static {
    /// The type of the mount, such as `kv`.
    fn kind(&self) -> &'static str;

    /// The tables of its mounts. Each key begins with the id of a mount.
    fn tables(&self) -> Tables;

    /// Answers a call. The caller has the right to make it.
    fn call<'c>(&'c self, rows: &'c Rows, call: Call<'c>) -> BoxFuture<'c, Result<Reply, Failure>>;

    /// Whether a write changes something that exists. It needs the capability `update` then, else `create`.
    fn exists<'c>(
        &'c self,
        _rows: &'c Rows,
        _call: Call<'c>,
    ) -> BoxFuture<'c, Result<bool, Failure>> {
        Box::pin(async { Ok(true) })
    }

    /// Prepares the rows of a mount for other options, or says why they cannot change. It may be called again
    /// after a failure.
    fn convert<'c>(
        &'c self,
        _rows: &'c Rows,
        _options: &'c Map<String, Value>,
        _now_ms: u64,
    ) -> BoxFuture<'c, Result<(), Failure>> {
        Box::pin(async { Err(crate::failure::invalid("this secrets engine has no options")) })
    }

    /// What an operator must know about a mount, in words that follow its path.
    fn warning<'c>(
        &'c self,
        _rows: &'c Rows,
        _now_ms: u64,
    ) -> BoxFuture<'c, Result<Option<String>, Failure>> {
        Box::pin(async { Ok(None) })
    }

    /// Whether anyone may use the path without a token, as a list of revoked certificates.
    fn is_public(&self, _operation: Operation, _path: &str) -> bool {
        false
    }
}

/// A call as an engine sees it.
#[derive(Clone, Copy)]
pub(crate) struct Call<'c> {
    /// What to do.
    pub(crate) operation: Operation,
    /// The path below the mount, such as `data/app/db`.
    pub(crate) path: &'c str,
    /// The arguments, in the body of a request or in its query.
    pub(crate) arguments: Arguments<'c>,
    /// The options with which the mount was created, such as `{"version": "2"}`.
    pub(crate) options: &'c Map<String, Value>,
    /// How long certificates and the like may be valid.
    pub(crate) lifetimes: Lifetimes,
    /// Unix time in milliseconds.
    pub(crate) now_ms: u64,
}

/// The limits of a mount on the life of what it issues, in seconds. 0 means the limit of the engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lifetimes {
    /// Unless the caller or a role says otherwise.
    pub(crate) usual: u64,
    /// At most, whatever a caller or a role says.
    pub(crate) longest: u64,
}

impl Lifetimes {
    /// How long something is valid: what the caller or a role asks for, or `default`, within the longest life.
    pub(crate) fn limit(self, wanted: Option<u64>, default: u64) -> u64 {
        let usual = if self.usual > 0 { self.usual } else { default };
        let longest = if self.longest > 0 { self.longest } else { u64::MAX };
        wanted.filter(|seconds| *seconds > 0).unwrap_or(usual).min(longest)
    }
}

/// A successful answer.
#[derive(Clone, PartialEq)]
pub(crate) enum Reply {
    /// Nothing to say: HTTP 204.
    Done,
    /// The field `data` of the answer.
    Data(Value),
    /// The same, with the seconds after which the client should read it again.
    Cacheable(Value, u64),
    /// The same with HTTP 404, as for a version that was deleted.
    Gone(Value),
    /// The same with HTTP 400, as for a batch with an item that failed.
    Rejected(Value),
    /// Text, such as a certificate, with its type.
    Text(&'static str, Vec<u8>),
    /// The answer of another protocol than Vault's.
    Http(HttpReply),
}

/// A whole HTTP response.
#[derive(Clone, PartialEq)]
pub(crate) struct HttpReply {
    pub(crate) status: u16,
    pub(crate) content_type: &'static str,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
}

/// Why a call fails. The text never has the value of a secret.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub(crate) struct Failure {
    /// The HTTP status: 400 for a wrong argument, 404 for a missing path, 500 or 503 if the store fails.
    pub(crate) status: u16,
    /// The error message; empty for a missing path, as Vault has it.
    pub(crate) text: String,
}

// Debug texts end in logs. So they leave out what may be secret.

impl fmt::Debug for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?}", self.operation, self.path)
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Done => "Done",
            Self::Data(_) => "Data(<secret>)",
            Self::Cacheable(..) => "Cacheable(<secret>)",
            Self::Gone(_) => "Gone(<secret>)",
            Self::Rejected(_) => "Rejected(<secret>)",
            Self::Text(..) => "Text(<secret>)",
            Self::Http(_) => "Http(<secret>)",
        })
    }
}

#[cfg(test)]
mod tests;

//! The event sources that a hook can watch.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::{Bounded, DecodeError, Input, Wire};
use aspen_api::{RESERVED_PREFIXES, numbers};
use aspen_jobs::JobType;

use crate::InvalidHook;
use crate::limits::MAX_HOOK_SOURCE_BYTES;

numbers! {
    /// The type of an event.
    pub enum EventType {
        /// A user or a URL has triggered the hook.
        Triggered = 0 as "triggered",
        /// A key was set.
        WriteCommitted = 1 as "write_committed",
        /// A key was deleted, or its lease was revoked.
        DeleteCommitted = 2 as "delete_committed",
        /// A key or its lease has expired.
        TtlExpired = 3 as "ttl_expired",
        /// A node has joined the cluster.
        NodeAdded = 4 as "node_added",
        /// A node was removed.
        NodeRemoved = 5 as "node_removed",
        /// Another node leads.
        LeaderElected = 6 as "leader_elected",
        /// A job has completed.
        JobCompleted = 7 as "job_completed",
        /// A job has failed and has no retries left.
        JobFailed = 8 as "job_failed",
        /// A job was cancelled.
        JobCancelled = 9 as "job_cancelled",
        /// A blob was stored.
        BlobAdded = 10 as "blob_added",
        /// A blob was released.
        BlobDeleted = 11 as "blob_deleted",
        /// An event was appended to a log.
        LogAppended = 12 as "log_appended",
        /// A push or a merge has changed a branch or a tag.
        Pushed = 13 as "pushed",
        /// A patch was opened, or opened again.
        PatchOpened = 14 as "patch_opened",
        /// A patch has another head or base.
        PatchUpdated = 15 as "patch_updated",
        /// A patch was approved.
        PatchApproved = 16 as "patch_approved",
        /// A patch was merged.
        PatchMerged = 17 as "patch_merged",
        /// A patch was closed.
        PatchClosed = 18 as "patch_closed",
        /// An issue was opened, or opened again.
        IssueOpened = 19 as "issue_opened",
        /// An issue was closed.
        IssueClosed = 20 as "issue_closed",
        /// An issue or a patch has a new comment.
        Commented = 21 as "commented",
        /// A run of a pipeline has ended.
        RunFinished = 22 as "run_finished",
    }
}

impl EventType {
    /// The names of some types, for messages.
    pub fn names(types: &[Self]) -> String {
        types.iter().map(|event| event.name()).collect::<Vec<_>>().join(", ")
    }
}

impl FromStr for EventType {
    type Err = InvalidHook;

    fn from_str(text: &str) -> Result<Self, InvalidHook> {
        let found = Self::ALL.iter().copied().find(|known| known.name() == text);
        found.ok_or_else(|| InvalidHook(format!("expected one of {}", Self::names(Self::ALL))))
    }
}

/// One name, or with `*` at the end all names that start so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    start: String,
    is_prefix: bool,
}

impl Pattern {
    fn parse(text: &str) -> Result<Self, InvalidHook> {
        let start = text.strip_suffix('*').unwrap_or(text);
        if text.is_empty() || start.contains('*') {
            return Err(InvalidHook(
                "write a name, or the start of names with one * at its end".into(),
            ));
        }
        Ok(Self { start: start.to_owned(), is_prefix: start != text })
    }

    /// The text without its `*`.
    pub fn start(&self) -> &str {
        &self.start
    }

    /// Whether it ends with `*`.
    pub fn is_prefix(&self) -> bool {
        self.is_prefix
    }

    /// Whether it covers a name.
    pub fn matches(&self, name: impl AsRef<[u8]>) -> bool {
        let rest = name.as_ref().strip_prefix(self.start.as_bytes());
        rest.is_some_and(|rest| self.is_prefix || rest.is_empty())
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.start, if self.is_prefix { "*" } else { "" })
    }
}

/// What a hook watches. It is typed, sent and stored as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// `manual`: nothing. Only triggers start the hook.
    Manual,
    /// `kv:PATTERN`: changes of keys that are not reserved.
    Keys(Pattern),
    /// `members`: the members and the leader.
    Members,
    /// `job:PATTERN`: jobs of these types that finish.
    Jobs(Pattern),
    /// `blob:PATTERN`: blobs that are kept under these names.
    Blobs(Pattern),
    /// `log:NAME`: the events of one log.
    Log(String),
    /// `repo:PATTERN`: pushes, reviews and runs of these repositories.
    Repos(Pattern),
}

impl Source {
    /// The types of its events.
    pub fn events(&self) -> &'static [EventType] {
        use EventType as E;
        match self {
            Self::Manual => &[],
            Self::Keys(_) => &[E::WriteCommitted, E::DeleteCommitted, E::TtlExpired],
            Self::Members => &[E::NodeAdded, E::NodeRemoved, E::LeaderElected],
            Self::Jobs(_) => &[E::JobCompleted, E::JobFailed, E::JobCancelled],
            Self::Blobs(_) => &[E::BlobAdded, E::BlobDeleted],
            Self::Log(_) => &[E::LogAppended],
            Self::Repos(_) => &[
                E::Pushed,
                E::PatchOpened,
                E::PatchUpdated,
                E::PatchApproved,
                E::PatchMerged,
                E::PatchClosed,
                E::IssueOpened,
                E::IssueClosed,
                E::Commented,
                E::RunFinished,
            ],
        }
    }

    fn keys(keys: Pattern) -> Result<Self, InvalidHook> {
        match RESERVED_PREFIXES.iter().find(|reserved| keys.start.starts_with(**reserved)) {
            Some(reserved) => Err(InvalidHook(format!(
                "keys that start with {reserved} belong to a service, and hooks cannot watch them"
            ))),
            None => Ok(Self::Keys(keys)),
        }
    }

    fn repos(names: Pattern) -> Result<Self, InvalidHook> {
        let is_plain =
            |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-' | b'/');
        let is_whole = names.start.split_once('/').is_some_and(|(_, name)| !name.is_empty());
        if names.start.bytes().all(is_plain) && (names.is_prefix || is_whole) {
            Ok(Self::Repos(names))
        } else {
            Err(InvalidHook("write repo:TEAM/NAME, repo:TEAM/* or repo:*".into()))
        }
    }

    fn jobs(types: Pattern) -> Result<Self, InvalidHook> {
        match types.start.parse::<JobType>() {
            Err(error) if !types.start.is_empty() => Err(InvalidHook(error.to_string())),
            _ => Ok(Self::Jobs(types)),
        }
    }
}

impl FromStr for Source {
    type Err = InvalidHook;

    fn from_str(text: &str) -> Result<Self, InvalidHook> {
        if text.len() > MAX_HOOK_SOURCE_BYTES || text.contains(char::is_control) {
            return Err(InvalidHook(format!(
                "a source has at most {MAX_HOOK_SOURCE_BYTES} bytes and no control characters"
            )));
        }
        match text.split_once(':') {
            None if text == "manual" => Ok(Self::Manual),
            None if text == "members" => Ok(Self::Members),
            Some(("kv", keys)) => Self::keys(Pattern::parse(keys)?),
            Some(("job", types)) => Self::jobs(Pattern::parse(types)?),
            Some(("blob", names)) => Ok(Self::Blobs(Pattern::parse(names)?)),
            Some(("repo", names)) => Self::repos(Pattern::parse(names)?),
            Some(("log", name)) if name.is_empty() || name.contains('*') => {
                Err(InvalidHook("a hook watches one log: write log:NAME".into()))
            }
            Some(("log", name)) => Ok(Self::Log(name.to_owned())),
            _ => Err(InvalidHook(
                "expected kv:KEY, job:TYPE, blob:NAME, repo:NAME, log:NAME, members or manual; all names but \
                 that of a log may end with *"
                    .into(),
            )),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Manual => f.write_str("manual"),
            Self::Keys(keys) => write!(f, "kv:{keys}"),
            Self::Members => f.write_str("members"),
            Self::Jobs(types) => write!(f, "job:{types}"),
            Self::Blobs(names) => write!(f, "blob:{names}"),
            Self::Log(name) => write!(f, "log:{name}"),
            Self::Repos(names) => write!(f, "repo:{names}"),
        }
    }
}

impl Wire for Source {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_string().put_bounded(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let text = String::take_bounded(input, "hook source", MAX_HOOK_SOURCE_BYTES)?;
        text.parse().map_err(|_| DecodeError::BadValue("hook source"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_has_one_text() {
        for text in [
            "manual",
            "members",
            "kv:*",
            "kv:a:b/*",
            "kv:a",
            "job:*",
            "job:hook:a",
            "blob:x*",
            "log:a/b",
            "repo:a/b",
            "repo:*",
        ] {
            assert_eq!(
                text.parse::<Source>().map(|source| source.to_string()),
                Ok(text.to_owned())
            );
        }
        for text in [
            "",
            "kv",
            "kv:",
            "kv:a/*/b",
            "kv:_sys:*",
            "kv:a\n",
            "job:a b",
            "log:*",
            "dns:a",
            "repo:a/",
        ] {
            assert!(text.parse::<Source>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_star_covers_longer_names() {
        let matches = |pattern, name| Pattern::parse(pattern).is_ok_and(|it| it.matches(name));
        assert!(
            matches("a", "a") && matches("a*", "a") && matches("a*", "a/b/c") && matches("*", "b")
        );
        assert!(!matches("a", "ab") && !matches("ab*", "a"));
    }
}

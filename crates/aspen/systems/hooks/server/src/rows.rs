//! The tables of hooks.

use aspen_api::limits::MAX_CLUSTER_PEERS;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Lineage, MemberId, Revision, choice, record};
use aspen_hooks::limits::{MAX_HOOK_SCRIPT_BYTES, MAX_HOOK_TEXT_BYTES, MAX_WEBHOOK_HEADERS};
use aspen_hooks::{Header, Hook, HookName};
use aspen_table::{AnyTable, Column, Table};
use bytes::Bytes;
use net_blobs::BlobHash;

use crate::ApiResult;
use crate::limits::MAX_WATCHED_BLOBS;

pub(crate) const HOOKS: Table<HookName, Stored> =
    Table::<HookName, Stored>::new("hooks", "_sys:hook/hook/{}").key_columns(1).columns(&[
        Column::text("name", |name, _| name.to_string()),
        Column::text("source", |_, row| row.hook.source.to_string()),
        Column::text("target", |_, row| row.hook.target.summary()),
        Column::flag("is_paused", |_, row| row.is_paused),
        Column::date("created_ms", |_, row| Some(row.created_ms)),
    ]);
/// Removed hooks whose deliveries and URLs are not removed yet. The values are empty.
pub(crate) const REMOVED: Table<HookName, Bytes> =
    Table::raw("removed_hooks", "_sys:hook/removed/{}");
pub(crate) const CURSORS: Table<HookName, Cursor> =
    Table::new("hook_cursors", "_sys:hook/cursor/{}");
/// By hook and id.
pub(crate) const URLS: Table<(HookName, String), Url> =
    Table::<(HookName, String), Url>::new("hook_urls", "_sys:hook/url/{}/{}")
        .credentials("hook URL", |(hook, id), url| (format!("{id} of {hook}"), url.lineage));
pub(crate) const TABLES: &[&dyn AnyTable] = &[&HOOKS, &REMOVED, &CURSORS, &URLS];

choice! {
    /// A position in a source.
    pub enum SourcePosition {
        /// In the history of the store.
        History {
            /// The last revision that was read; absent means the revision that wrote the cursor.
            revision: Option<Revision>,
        } = 0,
        /// The members as they were last reported.
        Members {
            /// Their numbers.
            members: Vec<MemberId> [MAX_CLUSTER_PEERS],
            /// The leader.
            leader: MemberId,
        } = 1,
        /// The blobs as they were last reported.
        Blobs {
            /// Their hashes, in order.
            hashes: Vec<BlobHash> [MAX_WATCHED_BLOBS],
        } = 2,
        /// In a log.
        Log {
            /// The log's id, or empty before the log exists.
            id: String [32],
            /// The sequence number of the next event.
            next: u64,
        } = 3,
    }
}

record! {
    /// A hook as it is stored.
    pub struct Stored {
        /// What its user has described.
        pub hook: Hook,
        /// The script of its shell jobs.
        pub script: Bytes [MAX_HOOK_SCRIPT_BYTES],
        /// Random. Tells the hook from earlier hooks with its name.
        pub id: u64,
        /// Random. The secret of a webhook derives from it and from the secret of the mesh.
        pub salt: Bytes [32],
        /// When it was added.
        pub created_ms: u64,
        /// Whether its deliveries wait.
        pub is_paused: bool = false,
        /// Further headers of a webhook's requests.
        pub headers: Vec<Header> [MAX_WEBHOOK_HEADERS] = Vec::new(),
        /// The secret before the last rotation.
        pub retired: Option<RetiredSecret> = None,
    }

    /// A secret that still signs requests beside the new secret.
    pub struct RetiredSecret {
        /// What it derives from.
        pub salt: Bytes [32],
        /// Until when it signs.
        pub until_ms: u64,
    }

    /// A URL that triggers a hook.
    pub struct Url {
        /// The hash of its secret.
        pub hash: Bytes [32],
        /// Its end by the wall clock. The row's time to live only cleans up: it does not count outages.
        pub expires_ms: u64,
        /// The keys that it ends with.
        pub lineage: Lineage,
    }

    /// How far a hook has come.
    pub struct Cursor {
        /// Where it continues.
        pub position: SourcePosition,
        /// Events before that position.
        pub event_count: u64,
        /// Gaps before that position.
        pub gap_count: u64,
        /// A description of the last gap.
        pub last_gap: Option<String> [MAX_HOOK_TEXT_BYTES],
        /// The position of the last event after that position that is already submitted.
        pub submitted: Option<String> [MAX_HOOK_TEXT_BYTES] = None,
    }
}

impl Cursor {
    pub(crate) fn at(position: SourcePosition) -> Self {
        Self { position, event_count: 0, gap_count: 0, last_gap: None, submitted: None }
    }
}

pub(crate) fn no_hook(name: &HookName) -> ApiError {
    let text = format!("no hook is called {name}; list the hooks with \"aspen hook ls\"");
    ApiError::new(ErrorCode::NotFound, text)
}

/// A hook that must exist.
pub(crate) async fn find(store: &impl KeyValueStore, name: &HookName) -> ApiResult<Stored> {
    Ok(HOOKS.get(store, name).await?.ok_or_else(|| no_hook(name))?.value)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::codec::Wire;
    use aspen_hooks::{Source, Target};

    use super::*;

    #[test]
    fn rows_keep_their_bytes() {
        let target = Target::Webhook { url: "u".into() };
        let hook =
            Hook { name: "h".parse().unwrap(), source: Source::Manual, events: vec![], target };
        let (is_paused, headers, retired) = Default::default();
        let stored = Stored {
            hook,
            script: "s".into(),
            id: 7,
            salt: "x".into(),
            created_ms: 9,
            is_paused,
            headers,
            retired,
        };
        assert_eq!(stored.to_bytes(), b"\x01h\x06manual\x00\x00\x01u\x01s\x07\x01x\x09"[..]);
        let bytes = |position| Cursor { event_count: 5, ..Cursor::at(position) }.to_bytes();
        assert_eq!(
            bytes(SourcePosition::History { revision: Some(Revision(3)) }),
            [0, 1, 3, 5, 0, 0][..]
        );
        let members = SourcePosition::Members { members: vec![MemberId(4)], leader: MemberId(2) };
        assert_eq!(bytes(members), [1, 1, 4, 2, 5, 0, 0][..]);
        assert_eq!(bytes(SourcePosition::Blobs { hashes: vec![] }), [2, 0, 5, 0, 0][..]);
        assert_eq!(
            bytes(SourcePosition::Log { id: "a".into(), next: 6 }),
            [3, 1, b'a', 6, 5, 0, 0][..]
        );
    }
}

//! Pijul repositories. Each change is a blob, and a log of rows says in which order the channels got them.
//!
//! The installed `pijul` replays that log in a cache. There it checks new changes, and lists channels.
//!
//! Invariants:
//! - A change enters the log only if `pijul` has accepted it in exactly the state that the transaction changes.
//! - A hash keeps its first blob.

mod cache;
mod http;
mod names;
mod outline;
mod password;
mod program;
mod sections;

use std::sync::Arc;

use aspen_api::{ErrorCode, record};
use aspen_forge::limits::MAX_PIJUL_CHANNELS;
use aspen_forge::requests::RepoDetails;
use aspen_forge::{Branch, Holder, PijulHash, Repo, RepoId, RepoName};
use aspen_table::Hex;
use data_encoding::BASE32_NOPAD;
use net_blobs::Part;
use tokio::time::Instant;

use self::cache::Cache;
pub(crate) use self::cache::with_database;
pub(crate) use self::http::page;
pub(crate) use self::password::PasswordRow;
pub(crate) use self::program::find;
use crate::edit::{Edit, retry, too_many_conflicts};
use crate::limits::{FORGE_RETRY_TIME, MAX_EDIT_ATTEMPTS, MAX_PIJUL_LOG_ENTRIES};
use crate::rows::{PIJUL_CHANGES, PIJUL_CHANNELS, PIJUL_LOG, RepoRow};
use crate::{ApiResult, Forge, conflict, invalid, random, too_large};

record! {
    /// The end of a channel, as `pijul` has computed it.
    pub struct ChannelState {
        /// The position of the newest change, from 0.
        pub position: u64,
        /// The hash of all its changes.
        pub state: PijulHash,
    }

    /// A channel has got a change, which may replace earlier ones.
    pub struct LogEntry {
        /// The channel.
        pub channel: Branch,
        /// The change.
        pub change: PijulHash,
        /// The channel afterwards.
        pub after: ChannelState,
        /// Who pushed it.
        pub pusher: Holder,
    }
}

/// The id under which clients remember a channel. It is also the channel's name in a cache, so `pijul` never
/// parses a name that a user chose.
fn channel_id(content: RepoId, channel: &Branch) -> String {
    BASE32_NOPAD.encode(&blake3::hash(format!("{content}/{channel}").as_bytes()).as_bytes()[..16])
}

impl RepoRow {
    /// `INVALID_REQUEST` for a Pijul repository.
    pub(crate) fn ensure_git(&self) -> ApiResult<()> {
        let name = &self.repo.name;
        if self.is_pijul {
            Err(invalid(format!(
                "{name} is a Pijul repository, and this works only with git repositories. Use pijul with the \
                 address from \"aspen repo pijul-url {name}\""
            )))
        } else {
            Ok(())
        }
    }

    fn ensure_pijul(&self) -> ApiResult<()> {
        let name = &self.repo.name;
        if self.is_pijul {
            Ok(())
        } else {
            Err(invalid(format!(
                "{name} is a git repository. Create another one with \"aspen repo create NAME --pijul\""
            )))
        }
    }
}

impl Forge {
    /// A repository, with its channels if it is a Pijul repository. `NOT_FOUND` if there is none with the name.
    #[net_task::boxed]
    pub async fn details(&self, name: &RepoName) -> ApiResult<RepoDetails> {
        let (row, _) = self.row(name, Instant::now() + FORGE_RETRY_TIME).await?;
        let mirror_of = row.source().map(str::to_owned);
        let RepoRow { repo, is_pijul, maintainer, .. } = row;
        let channels = if is_pijul { self.channels(repo.content_id).await? } else { Vec::new() };
        Ok(RepoDetails { repo, is_pijul, channels, maintainer, mirror_of })
    }

    async fn channels(&self, content: RepoId) -> ApiResult<Vec<Branch>> {
        let scan = || PIJUL_CHANNELS.scan().under(&content);
        let keys = retry(|| scan().keys(&self.site.store, MAX_PIJUL_CHANNELS)).await?;
        Ok(keys.into_iter().map(|(_, channel)| channel).collect())
    }
}

/// The channel that a request is about.
struct Channel {
    forge: Arc<Forge>,
    repo: Repo,
    name: Branch,
}

impl Channel {
    fn id(&self) -> String {
        channel_id(self.repo.content_id, &self.name)
    }

    /// Takes the repository's lock. Also returns the state of the channel, if it exists.
    async fn begin(&self, nonce: u64) -> ApiResult<(Edit, Option<ChannelState>)> {
        let edit = Edit::begin(&self.forge, &self.repo.name, nonce).await?;
        if edit.row.repo.content_id != self.repo.content_id {
            return Err(conflict("the repository was just removed or cleared; try again"));
        }
        let state = edit.get(&PIJUL_CHANNELS, (self.repo.content_id, self.name.clone())).await?;
        Ok((edit, state))
    }

    /// The answer of `pijul` to `state` or `changelist`. `None` if the channel does not exist.
    async fn ask(&self, verb: &str, arguments: &str) -> ApiResult<Option<Vec<u8>>> {
        let (edit, Some(state)) = self.begin(random()).await? else { return Ok(None) };
        let cache = Cache::open(&edit, &self.id(), Some(&state)).await?;
        cache.ask(&format!("{verb} {} {arguments}", self.id())).await.map(Some)
    }

    /// Checks a change and adds it. Nothing happens if the channel has it.
    async fn apply(&self, change: &PijulHash, sent: Part, pusher: &Holder) -> ApiResult<()> {
        let id = self.repo.content_id;
        let nonce = random();
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let (mut edit, before) = self.begin(nonce).await?;
            self.check_limits(&edit.row, before.is_none()).await?;
            let known = edit.get(&PIJUL_CHANGES, (id, change.clone())).await?;
            let channel = &self.id();
            let before = before.as_ref();
            let check = || async {
                let cache = Cache::open(&edit, channel, before).await?;
                cache
                    .try_change(before.map(|state| (&channel[..], state)), change, sent, known)
                    .await
            };
            let after = match check().await {
                // The cache was damaged, and is gone now.
                Err(error) if error.code == ErrorCode::InternalError => check().await,
                after => after,
            };
            let Some(after) = after? else { return Ok(()) };
            if known.is_none() {
                edit.set(&PIJUL_CHANGES, &(id, change.clone()), &sent);
                edit.row.repo.bytes += sent.bytes;
            }
            edit.set(&PIJUL_CHANNELS, &(id, self.name.clone()), &after);
            edit.row.last_pack += 1;
            let channel = self.name.clone();
            let change = change.clone();
            let pusher = pusher.clone();
            let key = (id, Hex(edit.row.last_pack));
            edit.set(&PIJUL_LOG, &key, &LogEntry { channel, change, after, pusher });
            edit.row.repo.pushed_ms = Some(self.forge.site.member.wall().0);
            if edit.commit(&mut None).await? {
                return Ok(());
            }
        }
        Err(too_many_conflicts())
    }

    async fn check_limits(&self, row: &RepoRow, is_new: bool) -> ApiResult<()> {
        if row.last_pack >= MAX_PIJUL_LOG_ENTRIES {
            return Err(too_large(format!(
                "the channels of a repository take {MAX_PIJUL_LOG_ENTRIES} changes in all; use another repository"
            )));
        }
        if is_new && self.forge.channels(row.repo.content_id).await?.len() >= MAX_PIJUL_CHANNELS {
            return Err(too_large(format!(
                "a repository has at most {MAX_PIJUL_CHANNELS} channels; push to one of them"
            )));
        }
        Ok(())
    }
}

/// Checks a file as a Pijul change, for fuzzing: no input may panic.
pub fn decode_change(file: &std::fs::File) {
    let deadline = Instant::now() + crate::limits::PIJUL_CHECK_TIME;
    let _ = outline::Outline::read(file, deadline).and_then(|it| it.check(file, deadline));
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::codec::Wire;

    use super::*;

    #[test]
    fn an_entry_keeps_its_bytes() {
        let [change, state] = ["A", "B"].map(|letter| letter.repeat(52) + "C");
        let entry = LogEntry {
            channel: "m".parse().unwrap(),
            change: change.parse().unwrap(),
            after: ChannelState { position: 2, state: state.parse().unwrap() },
            pusher: "x".parse().unwrap(),
        };
        assert_eq!(entry.to_bytes(), format!("\x01m\x35{change}\x02\x35{state}\x01x"));
    }
}

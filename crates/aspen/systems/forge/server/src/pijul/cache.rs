//! The repository in which `pijul` replays the log on this node. It is trusted as long as a cache of git is.
//!
//! Invariants:
//! - Its channels have only changes that the cluster has committed, and the states that the log names.
//! - `pijul` never writes a working copy, whose files and settings a pusher would choose. It would do so for
//!   the current channel, which stays empty, and at the regular end of a session that applies a change.
//! - It is used only under the repository's lock, by work that runs to its end.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use aspen_api::ErrorCode;
use aspen_forge::{PijulHash, Repo};
use aspen_table::Hex;
use data_encoding::BASE32_NOPAD;
use net_blobs::Part;
use tokio::time::Instant;

use super::outline::{Outline, Owner, UNDECLARED};
use super::program::{Call, Output, failed};
use super::{ChannelState, LogEntry, channel_id};
use crate::cache::{Position, remove};
use crate::edit::{Edit, retry};
use crate::limits::{PIJUL_CHECK_TIME, PIJUL_REPLAY_BATCH};
use crate::quarantine::check_disk_space;
use crate::quotas::{Scratch, team_of};
use crate::rows::{self, PIJUL_CHANGES, PIJUL_LOG};
use crate::{ApiResult, file_error, invalid, on_disk};

const DATABASE: &str = ".pijul/pristine/db";
/// The current channel.
const EMPTY: &str = "main";
/// No channel has this name. A session that asks for it fails, and `pijul` drops the session's transaction.
const ROLLBACK: &str = "rollback";

/// A repository with the size of its cache: Pijul's database comes on top of the changes.
pub(crate) fn with_database(cache: &Path, repo: &Repo) -> Repo {
    let database = cache.join(DATABASE).metadata().map_or(0, |file| file.blocks() * 512);
    Repo { bytes: repo.bytes + database, ..repo.clone() }
}

/// A hash as `pijul` writes it. The last byte stands for BLAKE3.
fn text_of(hash: [u8; 32]) -> String {
    BASE32_NOPAD.encode(&[&hash[..], &[1]].concat())
}

/// Reads an answer to `state`.
fn parse_state(answer: &[u8]) -> Option<ChannelState> {
    let mut words = str::from_utf8(answer).ok()?.split_whitespace();
    Some(ChannelState { position: words.next()?.parse().ok()?, state: words.next()?.parse().ok()? })
}

/// A cache that has the whole log, as an edit has read it.
pub(super) struct Cache<'e> {
    edit: &'e Edit,
    program: &'e Path,
    folder: PathBuf,
}

impl<'e> Cache<'e> {
    /// Also compares a channel with the state in its row.
    pub(super) async fn open(
        edit: &'e Edit,
        channel: &str,
        state: Option<&ChannelState>,
    ) -> ApiResult<Self> {
        let folder = edit.forge.folder.join(format!("{}.pijul", edit.row.repo.content_id));
        let cache = Self { edit, program: edit.forge.program.pijul().await?, folder };
        let synced = match (cache.sync(PIJUL_REPLAY_BATCH).await, state) {
            (Ok(()), Some(state)) => cache.compare(channel, state).await,
            (synced, _) => synced,
        };
        match synced {
            Err(error) if error.code == ErrorCode::InternalError => {
                tracing::warn!(repo = %edit.row.repo.name, %error, "the cache of a repository will be built again");
                cache.remove().await?;
                // One by one, as the changes were checked.
                cache.sync(1).await?;
            }
            synced => synced?,
        }
        Ok(cache)
    }

    fn call(&self, arguments: &[&str]) -> Call {
        Call::new(self.program, &self.folder, arguments)
    }

    async fn remove(&self) -> ApiResult<()> {
        let folder = self.folder.clone();
        on_disk(move || remove(&folder)).await
    }

    fn change_file(&self, change: &PijulHash) -> PathBuf {
        let (start, rest) = change.as_str().split_at(2);
        self.folder.join(format!(".pijul/changes/{start}/{rest}.change"))
    }

    /// The position of the cache, which is empty afterwards unless it can be trusted.
    async fn load(&self) -> ApiResult<Position> {
        let row = &self.edit.row;
        let restored = self.edit.forge.site.era().await?;
        let restored = restored.max(self.edit.created()?);
        let known = Position::read(&self.folder).filter(|known| known.is_valid(row, restored));
        if let Some(known) = known.filter(|_| self.folder.join(DATABASE).exists()) {
            return Ok(known);
        }
        self.remove().await?;
        let position = Position::empty(row, self.edit.revision());
        fs::create_dir_all(&self.folder).map_err(file_error)?;
        position.write(&self.folder).map_err(file_error)?;
        self.call(&["init", "--channel", EMPTY]).run().await?.checked()?;
        Ok(position)
    }

    async fn sync(&self, batch: usize) -> ApiResult<()> {
        let Edit { forge, row, .. } = self.edit;
        let mut position = self.load().await?;
        let id = row.repo.content_id;
        while position.last_pack < row.last_pack {
            let size = with_database(&self.folder, &row.repo);
            let _pending = forge.caches.reserve(&self.folder, &size)?;
            // Entries never change, so a long replay needs no old revision.
            let done = (id, Hex(position.last_pack));
            let end = (id, Hex(row.last_pack + 1));
            let scan = || PIJUL_LOG.scan().under(&id).after(&done).before(&end).limit(batch);
            let page = retry(|| scan().page(&forge.site.store)).await?.complete()?;
            let entries: Vec<_> = page.into_iter().map(|row| row.value).collect();
            if entries.is_empty() {
                return Err(crate::conflict(
                    "the repository was just removed or cleared; try again",
                ));
            }
            self.fetch_changes(&entries).await?;
            for entries in entries.chunk_by(|one, next| one.channel == next.channel) {
                self.replay(entries).await?;
                position.last_pack += entries.len() as u64;
                position.write(&self.folder).map_err(file_error)?;
            }
        }
        Ok(())
    }

    async fn fetch_changes(&self, entries: &[LogEntry]) -> ApiResult<()> {
        let Edit { forge, row, .. } = self.edit;
        let key = |entry: &LogEntry| (row.repo.content_id, entry.change.clone());
        let keys: Vec<_> = entries.iter().map(key).collect();
        let blobs = rows::values(&forge.site.store, (&PIJUL_CHANGES, &keys), None).await?;
        for ((_, change), data) in keys.iter().zip(blobs) {
            let data = data.ok_or_else(|| failed("a change has no row"))?;
            let path = self.change_file(change);
            fs::create_dir_all(path.with_file_name("")).map_err(file_error)?;
            self.fetch(data, &File::create(path).map_err(file_error)?).await?;
        }
        Ok(())
    }

    async fn fetch(&self, data: Part, file: &File) -> ApiResult<()> {
        check_disk_space(&self.folder, data.bytes.saturating_mul(2)).map_err(file_error)?;
        self.edit.forge.fetch_blob("change", data.hash, file).await
    }

    /// Applies entries of one channel.
    async fn replay(&self, entries: &[LogEntry]) -> ApiResult<()> {
        let Some((first, last)) = entries.first().zip(entries.last()) else { return Ok(()) };
        let channel = channel_id(self.edit.row.repo.content_id, &first.channel);
        if first.after.position == 0 {
            self.call(&["channel", "new", "--empty", &channel]).run().await?.checked()?;
        }
        let mut arguments = vec!["apply", "--channel", &channel];
        arguments.extend(entries.iter().map(|entry| entry.change.as_str()));
        self.call(&arguments).for_replay().run().await?.checked()?;
        self.compare(&channel, &last.after).await
    }

    async fn compare(&self, channel: &str, expected: &ChannelState) -> ApiResult<()> {
        match parse_state(&self.ask(&format!("state {channel} ")).await?) {
            Some(state) if state == *expected => Ok(()),
            _ => Err(failed("a channel has another state than its log")),
        }
    }

    /// Runs a session: a line, the bytes of a change, and more lines. They are in a file, because a pipe would
    /// end early if the node died, and `pijul` would take that for the regular end.
    async fn session(&self, line: &str, change: Option<(Part, &str)>) -> ApiResult<Output> {
        let mut file = tempfile::tempfile_in(&self.folder).map_err(file_error)?;
        writeln!(file, "{line}").map_err(file_error)?;
        if let Some((data, more)) = change {
            self.fetch(data, &file).await?;
            writeln!(file, "{more}").map_err(file_error)?;
        }
        file.rewind().map_err(file_error)?;
        Call::session(self.program, &self.folder, file).run().await
    }

    /// The answer to a request that only reads. After a failure, the next caller gets a new cache.
    pub(super) async fn ask(&self, request: &str) -> ApiResult<Vec<u8>> {
        let answer = match self.session(request, None).await {
            // Paths are in quotes. A reader must not cause rebuilds with them.
            Ok(Output { error: Some(_), .. }) if request.contains('"') => {
                return Err(invalid(
                    "the channel has no such path, or pijul misreads its spaces; check --path",
                ));
            }
            output => output.and_then(Output::checked),
        };
        if answer.is_err() {
            self.remove().await?;
        }
        answer
    }

    /// The state that a channel, or a new one, would have with a change. `None` if it has the change already.
    /// `known` is the blob that the repository has for the hash. `INVALID_REQUEST` if the check fails.
    pub(super) async fn try_change(
        &self,
        channel: Option<(&str, &ChannelState)>,
        change: &PijulHash,
        sent: Part,
        known: Option<Part>,
    ) -> ApiResult<Option<ChannelState>> {
        let Edit { forge, row, .. } = self.edit;
        // A small change can make the database grow a lot.
        let database = self.folder.join(DATABASE);
        let team = team_of(&row.repo.name);
        let scratch =
            Scratch::new(database.with_file_name(""), &forge.site.disk_quotas, Some(&team));
        let tried = tokio::select! {
            tried = self.check(channel, change, known.unwrap_or(sent)) => tried,
            full = scratch.overflow() => Err(full),
        };
        match &tried {
            Err(error) if error.code != ErrorCode::InvalidRequest => self.remove().await?,
            _ if known.is_some() => {}
            _ => match fs::remove_file(self.change_file(change)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(file_error)?,
            },
        }
        tried
    }

    /// The checks of `outline.rs`.
    async fn inspect(&self, channel: &str, change: &PijulHash, data: Part) -> ApiResult<()> {
        let refused = |why: &str| invalid(format!("the change {change} is rejected: {why}"));
        let file = tempfile::tempfile_in(&self.folder).map_err(file_error)?;
        self.fetch(data, &file).await?;
        let deadline = Instant::now() + PIJUL_CHECK_TIME;
        let read = move || {
            Outline::read(&file, deadline).and_then(|it| it.check(&file, deadline).map(|()| it))
        };
        let outline =
            on_disk(move || Ok(read())).await?.map_err(|error| match error.raw_os_error() {
                Some(_) => file_error(error),
                None => refused(&error.to_string()),
            })?;
        for references in outline.references.chunk_by(|one, next| one.owner == next.owner) {
            let owner = match references[0].owner {
                Owner::Root => continue,
                Owner::This => &outline,
                Owner::Other(hash) => &self.outline_of(hash, deadline).await?,
            };
            if !references.iter().all(|reference| owner.allows(reference)) {
                return Err(refused("it would make a file's name of unchecked bytes"));
            }
        }
        if self.has_all(channel, self.undeclared_creators(outline, deadline).await?).await? {
            Ok(())
        } else {
            Err(refused(UNDECLARED))
        }
    }

    /// Whether a channel has these changes, so that a clone gets them first. In a repository with two roots,
    /// `pijul` may name the other root as a hunk's file, without depending on it.
    async fn has_all(&self, channel: &str, changes: BTreeSet<[u8; 32]>) -> ApiResult<bool> {
        if changes.is_empty() {
            return Ok(true);
        }
        let list = self.ask(&format!("changelist {channel} 0")).await?;
        let list = String::from_utf8_lossy(&list);
        let listed: BTreeSet<_> = list.lines().filter_map(|line| line.split('.').nth(1)).collect();
        Ok(changes.into_iter().all(|hash| listed.contains(&*text_of(hash))))
    }

    /// The changes that have added the files of a change, and on which it depends not even indirectly. A
    /// dependency that edits the same file has passed this check, so the search is usually short.
    async fn undeclared_creators(
        &self,
        outline: Outline,
        deadline: Instant,
    ) -> ApiResult<BTreeSet<[u8; 32]>> {
        let mut missing = &outline.creators - &outline.dependencies;
        let mut seen = outline.dependencies;
        let mut queue: VecDeque<_> = seen.iter().copied().collect();
        while let Some(hash) = queue.pop_front().filter(|_| !missing.is_empty()) {
            let Outline { dependencies, creators, .. } = self.outline_of(hash, deadline).await?;
            for found in dependencies.iter().chain(&creators) {
                missing.remove(found);
            }
            queue.extend(dependencies.into_iter().filter(|hash| seen.insert(*hash)));
        }
        Ok(missing)
    }

    /// The outline of a change that the repository must have.
    async fn outline_of(&self, hash: [u8; 32], deadline: Instant) -> ApiResult<Outline> {
        let change = text_of(hash);
        let key = (
            self.edit.row.repo.content_id,
            change.parse().map_err(|_| invalid("a hash is damaged"))?,
        );
        let path = self.change_file(&key.1);
        let read = move || Outline::read(&File::open(path)?, deadline);
        match on_disk(move || Ok(read())).await? {
            Ok(outline) => Ok(outline),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                Err(invalid("the check takes too long; record several smaller changes"))
            }
            Err(error) => Err(match self.edit.get(&PIJUL_CHANGES, key).await? {
                Some(_) => failed(&format!("cannot read the change {change}: {error}")),
                None => invalid(format!("Dependency missing: push {change} first")),
            }),
        }
    }

    async fn check(
        &self,
        channel: Option<(&str, &ChannelState)>,
        change: &PijulHash,
        data: Part,
    ) -> ApiResult<Option<ChannelState>> {
        let rejected = |why: &str| {
            if why.contains("(os error") {
                failed(why)
            } else if why.contains("panicked at") {
                invalid(format!("pijul crashes on the change {change}; record it again"))
            } else {
                invalid(format!(
                    "pijul rejects the change {change}: {why}. Pull first. If others have built on a change, \
                 record a new one and do not amend it"
                ))
            }
        };
        let (channel, before) = channel.map_or((EMPTY, None), |(id, state)| (id, Some(state)));
        self.inspect(channel, change, data).await?;
        let apply = format!("apply {channel} {change} {}", data.bytes);
        let more = format!("state {channel} \nid {ROLLBACK}");
        let Output { stdout, error } = self.session(&apply, Some((data, &more))).await?;
        let why = error.ok_or_else(|| failed("it did not drop the transaction of a check"))?;
        if why == format!("Change already on channel: {change}") {
            return Ok(None);
        }
        // `pijul` skips such a change without a word.
        if !stdout.is_empty() && parse_state(&stdout).as_ref() == before {
            return Err(invalid(format!(
                "an amended or squashed change has replaced {change}, on this channel or on another one. Pull the \
                 newer change, and push again"
            )));
        }
        let state = parse_state(&stdout).ok_or_else(|| rejected(&why))?;
        // The session does not notice if the contents belong to another change.
        let shown = self.call(&["change", change.as_str()]).run().await?;
        shown.error.map_or(Ok(Some(state)), |why| Err(rejected(&why)))
    }
}

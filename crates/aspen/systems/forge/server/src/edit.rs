//! The transaction that changes a repository: read its row, collect writes, and commit if the row is unchanged.
//!
//! Every change writes the row, so the changes of a repository are serialized across all nodes. On one node
//! they also take a lock, which avoids conflicts.
//!
//! Invariant: a change with a nonce is committed at most once.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, Revision};
use aspen_forge::{NEWS, News, Notice, Oid, RefName, RepoName};
use aspen_table::{Hex, RowKey, Table, Txn};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use crate::cache::{self, Refs};
use crate::limits::{
    FORGE_RETRY_TIME, MAX_EDIT_ATTEMPTS, MAX_EVENTS_PER_TRANSACTION, REMEMBERED_EDITS,
};
use crate::person::Actor;
use crate::quarantine::NewPack;
use crate::rows::{self, PACKS, REFS, REPOS, Receipt, RefRow, RepoRow};
use crate::{
    ApiResult, EVENTS, Event, Forge, Git, not_found, on_disk, to_the_end, too_large, unavailable,
};

/// The turn of a repository on this node. Work that outlives its caller holds a clone.
pub(crate) type Lock = Arc<OwnedMutexGuard<()>>;

/// One change of a repository, before its commit.
pub(crate) struct Edit {
    pub(crate) forge: Arc<Forge>,
    /// The row as it is to be written.
    pub(crate) row: RepoRow,
    /// The refs as they are to be; empty until [`Edit::load_refs`].
    pub(crate) refs: Refs,
    /// The review that the change is about, for its receipt.
    pub(crate) number: u64,
    /// What hooks are told.
    pub(crate) notices: Vec<Notice>,
    lock: Lock,
    read: RepoRow,
    /// Has read the row.
    txn: Txn,
    nonce: u64,
    has_writes: bool,
    events: usize,
    has_refs: bool,
}

/// Whether an error may pass once the cluster has a leader.
fn may_pass(error: &ApiError) -> bool {
    error.code.is_unavailable() || error.code == ErrorCode::InternalError
}

/// Repeats a request, which must be harmless to repeat, while the cluster elects a leader.
pub(crate) async fn retry<T, F>(ask: impl FnMut() -> F) -> ApiResult<T>
where
    F: Future<Output = ApiResult<T>>,
{
    until(Instant::now() + FORGE_RETRY_TIME, ask).await
}

async fn until<T, F>(deadline: Instant, mut ask: impl FnMut() -> F) -> ApiResult<T>
where
    F: Future<Output = ApiResult<T>>,
{
    loop {
        match ask().await {
            Err(error) if may_pass(&error) && Instant::now() < deadline => {}
            answer => return answer,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The error after too many attempts.
pub(crate) fn too_many_conflicts() -> ApiError {
    unavailable(format!(
        "other changes of the repository came first {MAX_EDIT_ATTEMPTS} times; try again"
    ))
}

impl Forge {
    pub(crate) async fn lock(&self, name: &RepoName) -> Lock {
        Arc::new(self.locks.lock(name.clone()).await)
    }

    /// The row of a repository, and a transaction that commits only while the row stays the same.
    pub(crate) async fn row(
        &self,
        name: &RepoName,
        deadline: Instant,
    ) -> ApiResult<(RepoRow, Txn)> {
        let txn = self.site.transactor().begin();
        let key = REPOS.key(name)?;
        // The transaction does not read the rows that it replaces, so it cannot tell whether it frees space.
        // Packs, new reviews and comments have checks of their own.
        txn.allow_on_full_disk();
        until(deadline, || txn.load(vec![key.clone()])).await?;
        let row = txn.get(&REPOS, name).await?.ok_or_else(|| {
            not_found(format!("no repository is called {name}; list them with \"aspen repo ls\""))
        })?;
        Ok((row, txn))
    }
}

impl Edit {
    /// Waits for the repository's lock and reads its row. `nonce` names the request, in all of its attempts.
    pub(crate) async fn begin(forge: &Arc<Forge>, name: &RepoName, nonce: u64) -> ApiResult<Self> {
        // Callers that wait in line while the cluster has no leader give up together.
        let deadline = Instant::now() + FORGE_RETRY_TIME;
        let lock = forge.lock(name).await;
        let (row, txn) = forge.row(name, deadline).await?;
        Ok(Self {
            forge: forge.clone(),
            read: row.clone(),
            row,
            refs: Refs::new(),
            number: 0,
            notices: Vec::new(),
            lock,
            txn,
            nonce,
            has_writes: false,
            events: 0,
            has_refs: false,
        })
    }

    /// The same for a change by a person, which a mirror refuses.
    pub(crate) async fn begin_write(
        forge: &Arc<Forge>,
        name: &RepoName,
        nonce: u64,
    ) -> ApiResult<Self> {
        let edit = Self::begin(forge, name, nonce).await?;
        edit.row.ensure_writable().map(|()| edit)
    }

    /// The review of an earlier attempt of this request, if that was committed.
    pub(crate) fn receipt(&self) -> Option<u64> {
        self.read.receipts.iter().find(|done| done.nonce == self.nonce).map(|done| done.number)
    }

    /// The revision at which the row was read.
    pub(crate) fn revision(&self) -> Revision {
        self.txn.revision().expect("the transaction has read the row")
    }

    pub(crate) fn git(&self) -> Git {
        let folder = self.forge.folder.join(format!("{}.git", self.row.repo.content_id));
        let team = Some(crate::quotas::team_of(&self.row.repo.name).into());
        Git { program: self.forge.program.clone(), folder, quarantine: None, team }
    }

    /// The revision at which the repository was created or restored.
    pub(crate) fn created(&self) -> ApiResult<Revision> {
        Ok(self.txn.row(&REPOS, &self.read.repo.name)?.map(|row| row.created).unwrap_or_default())
    }

    /// Brings the cache to the state that was read. All work with git starts here, so this refuses Pijul
    /// repositories.
    pub(crate) async fn sync(&self) -> ApiResult<Git> {
        self.row.ensure_git()?;
        let state = (self.read.clone(), self.created()?, self.revision());
        to_the_end(cache::sync(self.forge.clone(), self.git(), state, self.lock.clone())).await?;
        Ok(self.git())
    }

    /// The same, and reads the refs.
    pub(crate) async fn load_refs(&mut self) -> ApiResult<Git> {
        let git = self.sync().await?;
        let cache = git.folder.clone();
        (self.refs, self.has_refs) = (on_disk(move || cache::read_refs(&cache)).await?, true);
        Ok(git)
    }

    pub(crate) fn set<K: RowKey, V>(&mut self, table: &Table<K, V>, key: &K, value: &V) {
        self.txn.set(table, key, value);
        self.has_writes = true;
    }

    pub(crate) fn delete<K: RowKey, V>(&mut self, table: &Table<K, V>, key: &K) {
        self.txn.delete(table, key);
        self.has_writes = true;
    }

    /// A row as it was when the repository was read.
    pub(crate) async fn get<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        key: K,
    ) -> ApiResult<Option<V>> {
        let store = &self.forge.site.store;
        let at = Some(self.revision());
        Ok(rows::values(store, (table, &[key]), at).await?.pop().flatten())
    }

    /// Whether there is anything to commit.
    pub(crate) fn has_writes(&self) -> bool {
        self.has_writes
    }

    /// Tells all caches that they have to change.
    pub(crate) fn outdate_caches(&mut self) {
        self.row.version = self.read.version + 1;
    }

    /// Sets or deletes a ref.
    pub(crate) fn set_ref(&mut self, pusher: &Actor, name: &RefName, oid: Option<Oid>) {
        let key = (self.row.repo.content_id, name.to_string());
        if !name.as_str().starts_with("refs/patches/") {
            let actor = pusher.name.clone();
            let before = self.refs.get(name.as_str()).copied();
            self.notices.push(Notice::Pushed { actor, ref_name: name.clone(), before, after: oid });
        }
        match oid {
            Some(oid) => {
                self.set(&REFS, &key, &RefRow { oid, pusher: pusher.clone() });
                self.refs.insert(name.to_string(), oid);
            }
            None => {
                self.delete(&REFS, &key);
                self.refs.remove(name.as_str());
            }
        }
        self.outdate_caches();
        self.row.repo.pushed_ms = Some(self.forge.site.member.wall().0);
    }

    /// Tells pipelines of a commit. Returns whether the transaction has space for that.
    pub(crate) fn tell(&mut self, event: &Event) -> bool {
        self.events += 1;
        if self.events <= MAX_EVENTS_PER_TRANSACTION {
            let after =
                self.txn.written(&REPOS, &self.row.repo.name).map_or(0, |written| written.0);
            self.set(&EVENTS, &(event.repo_id, Hex(after), Hex(self.events as u64)), event);
        }
        self.events <= MAX_EVENTS_PER_TRANSACTION
    }

    /// Commits the writes, and the row of a new pack, which is then taken. Returns `false` if another change
    /// came first: begin again then. After `TIMEOUT` it is unknown whether the change happened.
    pub(crate) async fn commit(mut self, pack: &mut Option<NewPack>) -> ApiResult<bool> {
        if let Some(pack) = pack {
            self.row.last_pack += 1;
            self.row.repo.bytes += pack.row.bytes;
            self.set(&PACKS, &(self.row.repo.content_id, Hex(self.row.last_pack)), &pack.row);
            self.outdate_caches();
        }
        if self.row.receipts.len() >= REMEMBERED_EDITS {
            self.row.receipts.remove(0);
        }
        self.row.receipts.push(Receipt { nonce: self.nonce, number: self.number });
        if !self.notices.is_empty() {
            let repo = self.row.repo.name.clone();
            let notices = std::mem::take(&mut self.notices);
            News { repo, notices }.write(&self.txn);
        }
        self.txn.set(&REPOS, &self.row.repo.name, &self.row);
        let Some(is_next) = self.transact().await? else { return Ok(false) };
        let mut pack = pack.take();
        if let Some(pack) = &mut pack {
            std::mem::take(&mut pack.hold).end().await;
            self.forge.chores.after_pack(&self.row);
        }
        if is_next && self.has_refs && self.row.version != self.read.version {
            self.advance_cache(pack).await;
        }
        Ok(true)
    }

    /// Deletes the row of the repository, with the writes.
    pub(crate) async fn commit_removal(self) -> ApiResult<bool> {
        self.txn.delete(&REPOS, &self.row.repo.name);
        self.txn.delete(&NEWS, &self.row.repo.name);
        Ok(self.transact().await?.is_some())
    }

    /// `None` if the change did not happen. Otherwise whether this very transaction made it, and not an earlier
    /// attempt of the request.
    async fn transact(&self) -> ApiResult<Option<bool>> {
        let name = &self.row.repo.name;
        let mut attempts = 0;
        let sent = retry(|| {
            attempts += 1;
            self.txn.commit()
        });
        let unknown = |error: ApiError| {
            let text = format!("it is unknown whether the change was stored: {}", error.message);
            ApiError::new(ErrorCode::Timeout, text)
        };
        match sent.await {
            Ok(true) => Ok(Some(true)),
            Ok(_) if attempts == 1 => Ok(None),
            // The answer to an earlier attempt was lost, and that attempt may have changed the row.
            Ok(_) => match self.forge.row(name, Instant::now() + FORGE_RETRY_TIME).await {
                Ok((row, _)) => {
                    Ok(row.receipts.iter().any(|done| done.nonce == self.nonce).then_some(false))
                }
                Err(error) if error.code == ErrorCode::NotFound => Ok(None),
                Err(error) => Err(unknown(error)),
            },
            Err(error) if attempts > 1 || may_pass(&error) => Err(unknown(error)),
            Err(error) if error.code == ErrorCode::TooLarge => Err(too_large(format!(
                "one transaction cannot change so many refs and patches ({}); push fewer",
                error.message
            ))),
            Err(error) => Err(error),
        }
    }

    async fn advance_cache(self, pack: Option<NewPack>) {
        let cache = self.git().folder;
        let Self { forge, row, refs, lock, .. } = self;
        let name = row.repo.name.clone();
        let bytes = pack.as_ref().map_or(0, |pack| pack.row.bytes);
        forge.caches.count(&cache, &row.repo);
        let advanced = on_disk(move || {
            let _lock = lock;
            cache::advance(&cache, (&row, &refs), pack.as_ref().map(|pack| &pack.objects))
        });
        // After an error the next reader fetches what is missing.
        if let Ok(packs) = advanced.await {
            forge.chores.after_change(&name, packs, bytes);
        }
    }
}

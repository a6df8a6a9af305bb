//! Unseals a node: obtains the key that encrypts the cluster's secrets, or creates the cluster's first key.
//!
//! The key of all rows is in the store, sealed with the seal key. A node reads the seal key from its file, or
//! asks another member. If the cluster has no secrets yet, a node with a key file creates them; the row in the
//! store decides if several nodes do so at the same time.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use aspen_api::Revision;
use aspen_api::kv::Consistency;
use aspen_api::service::BoxFuture;
use aspen_part::encryption;
use aspen_table::{AnyStore, Only};
use net_types::Backoff;
use tokio::time::Instant;

use crate::cipher::SecretKey;
use crate::failure::internal;
use crate::key_file::KeyFile;
use crate::keyring::{Keyring, SEAL};
use crate::mounts::Mounts;
use crate::random::{Ticket, hash};
use crate::rows::READS;
use crate::state::{MOUNTS, POLICIES, initial_policies};
use crate::token::{self, ROOT, TOKENS, Token};
use crate::{Failure, Rows};

/// Time after a failure in which calls get the same answer without another attempt.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest pause between attempts in the background.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Time between two checks of the key file.
const FILE_CHECK: Duration = Duration::from_secs(5);
/// Attempts in a row while other nodes create the secrets.
const ATTEMPTS: usize = 3;

/// Asks the other members for the seal key.
pub(crate) trait Members: Send + Sync + 'static {
    /// The first key that a member has and that `is_right`.
    fn ask<'m>(
        &'m self,
        is_right: &'m (dyn Fn(&SecretKey) -> bool + Send + Sync),
    ) -> BoxFuture<'m, Option<SecretKey>>;
}

/// The seal key, and the rows that it opens.
pub(crate) struct Unsealed {
    /// With the revision of its row.
    keyring: Mutex<(Keyring, Revision)>,
    pub(crate) rows: Rows,
}

impl Unsealed {
    pub(crate) fn keyring(&self) -> (Keyring, Revision) {
        net_types::lock(&self.keyring).clone()
    }

    /// The present seal key.
    pub(crate) fn key(&self) -> SecretKey {
        self.keyring().0.seal_key
    }

    /// Uses a keyring, unless a later one is known.
    pub(crate) fn set_keyring(&self, keyring: Keyring, revision: Revision) {
        let mut known = net_types::lock(&self.keyring);
        if known.1 <= revision {
            self.rows.use_keyring(&keyring, revision);
            *known = (keyring, revision);
        }
    }
}

/// What a node without a key knows of the cluster's secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    /// Nothing: the store does not answer.
    Nothing,
    /// There are none.
    Absent,
    /// There are some, and the node lacks their key.
    Present,
}

/// Why a node has no key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sealed {
    pub(crate) known: Known,
    /// What to do.
    pub(crate) text: String,
}

/// Finds or creates the seal key of this node.
pub(crate) struct Unsealer {
    pub(crate) store: AnyStore,
    pub(crate) members: Arc<dyn Members>,
    /// Where the key is kept. A node without a file has it in memory.
    pub(crate) file: Option<KeyFile>,
    /// Where the first root token goes.
    pub(crate) root_token: PathBuf,
    /// The lineage of the first root token. The token lies beside the node's key, so it ends with that key.
    pub(crate) lineage: aspen_api::Lineage,
    /// The first root token. Each attempt offers the same one, since an attempt without an answer may succeed.
    first: OnceLock<Ticket>,
    pub(crate) unsealed: OnceLock<Unsealed>,
    /// The last failure. Who holds the lock tries.
    pub(crate) failed: tokio::sync::Mutex<Option<(Instant, Sealed)>>,
    pub(crate) complaint: Mutex<Option<String>>,
    /// Why the file would not unseal the node after a restart.
    pub(crate) file_fault: Mutex<Option<String>>,
}

impl Unsealer {
    pub(crate) fn new(
        store: AnyStore,
        members: Arc<dyn Members>,
        file: Option<KeyFile>,
        root_token: PathBuf,
    ) -> Self {
        Self {
            store,
            members,
            file,
            root_token,
            lineage: Default::default(),
            first: OnceLock::new(),
            unsealed: OnceLock::new(),
            failed: tokio::sync::Mutex::default(),
            complaint: Mutex::default(),
            file_fault: Mutex::default(),
        }
    }

    /// The key, which is looked for if the node has none. `now_ms` is for what a new cluster gets.
    pub(crate) async fn unseal(&self, now_ms: u64) -> Result<&Unsealed, Sealed> {
        if let Some(unsealed) = self.unsealed.get() {
            return Ok(unsealed);
        }
        let mut failed = self.failed.lock().await;
        if let Some(unsealed) = self.unsealed.get() {
            return Ok(unsealed);
        }
        if let Some((at, why)) = &*failed
            && at.elapsed() < PAUSE
        {
            return Err(why.clone());
        }
        match self.attempt(now_ms).await {
            Ok(unsealed) => {
                *net_types::lock(&self.complaint) = None;
                tracing::info!("secrets are unsealed");
                Ok(self.unsealed.get_or_init(|| unsealed))
            }
            Err(why) => {
                self.complain(&why);
                *failed = Some((Instant::now(), why.clone()));
                Err(why)
            }
        }
    }

    /// Looks for the key until there is one, so that each member can pass it on.
    pub(crate) async fn run(&self, now_ms: impl Fn() -> u64 + Send) {
        let mut backoff = Backoff::new((PAUSE, LONGEST_PAUSE));
        while let Err(why) = self.unseal(now_ms()).await {
            tokio::time::sleep(backoff.pause()).await;
            // The node is ready as soon as the store answers, so it must learn soon after whether it is sealed.
            if why.known == Known::Nothing {
                backoff.reset();
            }
        }
    }

    fn complain(&self, why: &Sealed) {
        // A cluster that uses no secrets is healthy without a key.
        if why.known == Known::Present
            && net_types::lock(&self.complaint).replace(why.text.clone()).is_none()
        {
            tracing::warn!("secrets are sealed: {}", why.text);
        }
    }

    async fn attempt(&self, now_ms: u64) -> Result<Unsealed, Sealed> {
        let broken = |known, text: String| Sealed { known, text };
        for _ in 0..ATTEMPTS {
            let row = SEAL.get_with(&self.store, &Only, READS).await;
            let row = row.map_err(|error| {
                broken(Known::Nothing, format!("the store does not answer: {}", error.message))
            })?;
            if let Some(row) = row {
                let keyring = self.open(&row.value, None).await?;
                let rows = Rows::new(self.store.clone(), keyring.cipher());
                rows.use_keyring(&keyring, row.revision);
                return Ok(Unsealed { keyring: Mutex::new((keyring, row.revision)), rows });
            }
            let Some(file) = &self.file else {
                let text = "the cluster has no secrets yet: start a node with --seal-key-file FILE";
                return Err(broken(Known::Absent, text.to_owned()));
            };
            let key = file.candidate().map_err(|error| broken(Known::Absent, error.to_string()))?;
            let created = self.create(&key, now_ms).await;
            created.map_err(|error| broken(Known::Absent, error.text))?;
        }
        Err(broken(Known::Absent, "the cluster's secrets are being created: try again".to_owned()))
    }

    /// Reads the keyring again if it was replaced.
    pub(crate) async fn refresh(&self, unsealed: &Unsealed) -> Result<(), Sealed> {
        let row = SEAL.get_with(&self.store, &Only, READS).await;
        let row = row.map_err(|error| Sealed { known: Known::Nothing, text: error.message })?;
        if let Some(row) = row.filter(|row| row.revision > unsealed.keyring().1) {
            unsealed.set_keyring(self.open(&row.value, Some(unsealed.key())).await?, row.revision);
        }
        Ok(())
    }

    /// Follows the replacements of the keys, and repairs a file that has lost them. Never returns.
    pub(crate) async fn follow(&self, unsealed: &Unsealed) {
        let mut changes = SEAL.watch(&self.store).consistency(Consistency::Stale);
        loop {
            self.store_keys(&unsealed.keyring().0).await;
            if tokio::time::timeout(FILE_CHECK, changes.changed()).await.is_err() {
                continue;
            }
            let mut backoff = Backoff::new((PAUSE / 20, LONGEST_PAUSE));
            while let Err(why) = self.refresh(unsealed).await {
                self.complain(&why);
                tokio::time::sleep(backoff.pause()).await;
            }
            *net_types::lock(&self.complaint) = None;
        }
    }

    /// Opens the keyring: with a `known` key, a key in the file, or the key of another member.
    async fn open(&self, row: &[u8], known: Option<SecretKey>) -> Result<Keyring, Sealed> {
        let sealed = |text: String| Sealed { known: Known::Present, text };
        let opens = |key: &SecretKey| Keyring::open(key, row);
        let own = match self.file.as_ref().map(KeyFile::keys) {
            Some(Ok(keys)) => keys,
            // A node that serves secrets continues, and reports its file.
            Some(Err(error)) if known.is_none() => return Err(sealed(error.to_string())),
            _ => Vec::new(),
        };
        let has_others = !own.is_empty();
        let key = match own.into_iter().chain(known).find(|key| opens(key).is_some()) {
            Some(key) => Some(key),
            None => self.members.ask(&|key| opens(key).is_some()).await,
        };
        let Some(keyring) = key.as_ref().and_then(opens) else {
            let text = "this node has no seal key, and no member that it can reach has one. Start a node \
                        with --seal-key-file FILE, where FILE is a copy of the cluster's seal key";
            let others = ". The keys in its file are older than the secrets, or of another cluster";
            return Err(sealed([text, if has_others { others } else { "" }].concat()));
        };
        self.store_keys(&keyring).await;
        Ok(keyring)
    }

    /// Adds the seal keys to the file, if the node has one, or notes why it cannot.
    async fn store_keys(&self, keyring: &Keyring) {
        let (Some(file), keys) = (self.file.clone(), keyring.seal_keys()) else { return };
        // The file is often on a network disk, which may hang.
        let stored = net_task::spawn_blocking(move || match file.keep(&keys) {
            Ok(true) => None,
            Ok(false) => Some(format!(
                "{} has the seal key of another cluster and stays unchanged: name another file with \
                 --seal-key-file",
                file.path().display()
            )),
            Err(error) => Some(format!("the seal key is in memory only: {error}")),
        });
        let Ok(fault) = stored.await else { return };
        let before = std::mem::replace(&mut *net_types::lock(&self.file_fault), fault.clone());
        if let Some(why) = fault.filter(|why| before.as_ref() != Some(why)) {
            tracing::warn!("{why}");
        }
    }

    /// Creates the secrets of a new cluster, unless another node has just done so.
    async fn create(&self, seal_key: &SecretKey, now_ms: u64) -> Result<(), Failure> {
        let keyring = Keyring::new(seal_key.clone());
        let sealed = keyring.sealed().ok_or_else(|| internal("the key cannot be sealed"))?;
        let rows = Rows::new(self.store.clone(), keyring.cipher());
        let mut root = Token::new(vec![ROOT.to_owned()], 0, now_ms);
        (root.display_name, root.path) = (ROOT.to_owned(), "auth/token/root".to_owned());
        let ticket = self.first.get_or_init(|| Ticket::new(token::PREFIX));
        (root.hash, root.lineage) = (hash(&ticket.text), self.lineage.clone());
        // One attempt: after a conflict, another node has created the secrets.
        let txn = rows.begin();
        txn.expect_absent(&SEAL, &Only);
        txn.write(SEAL.set(&Only, &sealed));
        txn.set(&MOUNTS, &Only, &Mounts::initial())?;
        txn.set(&POLICIES, &Only, &initial_policies())?;
        root.save(&txn, &ticket.accessor, now_ms)?;
        // Before the rows: after a crash in between, a new token replaces this one.
        let text = zeroize::Zeroizing::new(format!("{}\n", &*ticket.text));
        encryption::write(&self.root_token, text.as_bytes()).map_err(|error| {
            internal(format!("cannot write {}: {error}", self.root_token.display()))
        })?;
        if txn.commit().await? {
            tracing::info!(path = %self.root_token.display(), "secrets are ready; the root token is written");
            return Ok(());
        }
        // An earlier attempt may have succeeded without an answer.
        if !rows.contains(&TOKENS, &ticket.accessor).await?
            && let Err(error) = std::fs::remove_file(&self.root_token)
        {
            tracing::warn!(%error, "cannot remove a root token that was not used");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

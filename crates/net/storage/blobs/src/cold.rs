//! The cold tier: the data of old blobs on an outside S3 server.
//!
//! The holders of a cold blob keep its record and the nodes of its tree. The record has the location and a
//! random key, so it is copied, moved and counted like any other copy. Each upload has a folder of its own:
//!
//! ```text
//! LOCATION/SPACE/BLOB-TIME-DIGITS/PIECE      AES-256-GCM, with a key for each piece
//! ```
//!
//! The encrypted text is the piece and the byte 0, or its zstd frame and the byte 1.
//!
//! Invariants: a node gives up its data only after it has seen all pieces on the server; a server that does not
//! answer never makes a blob count as damaged.

mod collect;
mod task;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use futures_util::future::BoxFuture;
use net_objects::{Objects, ObjectsError, is_s3};
use net_types::lock;
use net_wire::record;
use rand_core::{OsRng, RngCore};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

pub(crate) use self::task::ColdTierTask;
use crate::limits::{MAX_BLOB_NAME_BYTES, MAX_PIECE_BYTES};
use crate::peers::Peers;
use crate::protocol::BlobResult;
use crate::record::Record;
use crate::store::{Store, unix_ms};
use crate::{BlobError, BlobHash, compress, decompress};

/// Time after which a node reads the credentials of a server again.
const CREDENTIALS_TIME: Duration = Duration::from_secs(60);
/// The object by which nodes check a server.
const PROBE: &str = "probe";
/// Time that a server has for a probe, with all retries.
const PROBE_TIME: Duration = Duration::from_secs(10);
/// Time for which a failed probe makes reads fail at once, unless a later probe succeeds.
const OUTAGE_TIME: Duration = Duration::from_secs(30);
/// The last byte of a decrypted object.
const PLAIN: u8 = 0;
const COMPRESSED: u8 = 1;
/// Time for the upload of one blob.
const UPLOAD_MS: u64 = 24 * 3_600 * 1_000;

/// Reads a secret by its path: the values of [`net_objects::VARIABLES`], or why that fails.
pub type Credentials = Arc<
    dyn Fn(String) -> BoxFuture<'static, Result<BTreeMap<String, String>, String>> + Send + Sync,
>;

/// The servers that this node has used, and since when it has their credentials.
pub(crate) type Servers = BTreeMap<ColdLocation, (Instant, Objects)>;

/// The servers whose last probe has failed: when, and why.
pub(crate) type Outages = BTreeMap<ColdLocation, (Instant, BlobError)>;

record! {
    /// Where cold blobs are.
    #[derive(PartialOrd, Ord, Serialize, Deserialize)]
    pub struct ColdLocation {
        /// `s3://BUCKET/PREFIX`.
        pub location: String [MAX_BLOB_NAME_BYTES],
        /// The path of a secret with the credentials. Without it, each node has them in its environment.
        pub credentials: Option<String> [MAX_BLOB_NAME_BYTES],
        /// A random folder in the location, so that no mesh deletes the blobs of another. A node chooses it.
        pub space: String [32],
    }

    /// One upload of a blob.
    #[derive(Serialize, Deserialize)]
    pub struct Cold {
        /// Its server.
        pub cold_store: ColdLocation,
        /// When it began, Unix milliseconds.
        pub created_ms: u64,
        /// The key of its pieces.
        pub key: Bytes [32],
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    OsRng.fill_bytes(&mut bytes);
    bytes
}

impl From<ObjectsError> for BlobError {
    fn from(error: ObjectsError) -> Self {
        match error {
            ObjectsError::Invalid(text) => Self::Invalid(text),
            ObjectsError::Missing(text)
            | ObjectsError::Denied(text)
            | ObjectsError::Failed(text) => Self::Storage(text),
        }
    }
}

impl ColdLocation {
    /// Other nodes send locations, and no path of theirs may reach this node's disk.
    pub(crate) fn validate(&self) -> BlobResult<()> {
        let is_sound = net_wire::schema::Wire::check(self).is_ok()
            && (is_s3(&self.location) || cfg!(test))
            && self.space.bytes().all(|byte| byte.is_ascii_hexdigit());
        let text = "a cold tier is s3://BUCKET/PREFIX, of at most 255 bytes";
        is_sound.then_some(()).ok_or_else(|| BlobError::Invalid(text.to_owned()))
    }
}

impl Cold {
    fn new(cold_store: ColdLocation) -> Self {
        Self { cold_store, created_ms: unix_ms(), key: Bytes::copy_from_slice(&random::<32>()) }
    }

    fn folder(&self, blob: BlobHash) -> String {
        let digits =
            HEXLOWER.encode(&blake3::derive_key("net-blobs 2026 cold folder", &self.key)[..4]);
        format!("{}/{blob}-{}-{digits}", self.cold_store.space, self.created_ms)
    }

    /// A key encrypts only one text, so its nonce is zero.
    fn cipher(&self, piece: BlobHash) -> (LessSafeKey, Nonce) {
        let key =
            blake3::derive_key("net-blobs 2026 cold piece", &[&self.key[..], &piece.0].concat());
        let key = UnboundKey::new(&AES_256_GCM, &key).expect("the key has 32 bytes");
        (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12]))
    }

    fn seal(&self, piece: BlobHash, plain: &[u8]) -> Bytes {
        let (key, nonce) = self.cipher(piece);
        let mut bytes = match compress(plain) {
            Some(frame) => [&frame, &[COMPRESSED][..]].concat(),
            None => [plain, &[PLAIN]].concat(),
        };
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes).expect("a piece is small");
        bytes.into()
    }

    fn open(&self, piece: BlobHash, mut bytes: Vec<u8>) -> Option<Bytes> {
        let (key, nonce) = self.cipher(piece);
        let plain = match key.open_in_place(nonce, Aad::empty(), &mut bytes).ok()?.split_last()? {
            (&PLAIN, plain) => plain.to_vec(),
            (&COMPRESSED, frame) => decompress(frame, MAX_PIECE_BYTES)?,
            _ => return None,
        };
        piece.kind_of(&plain).map(|_| plain.into())
    }
}

impl Store {
    /// The pieces of data of a blob, as far as this node has its tree.
    fn data_pieces(&self, record: &Record) -> BlobResult<BTreeSet<BlobHash>> {
        let pieces = |cold: Option<Cold>| {
            let mut all = BTreeSet::new();
            let missing = self
                .walk(&Record { cold, shard: None, ..record.clone() }, &mut |hash| {
                    Ok(all.insert(*hash) | true)
                })?;
            if missing.is_empty() { Ok(all) } else { Err(BlobError::Incomplete(record.hash)) }
        };
        let any = Cold::new(ColdLocation {
            location: String::new(),
            credentials: None,
            space: String::new(),
        });
        Ok(&pieces(None)? - &pieces(Some(any))?)
    }
}

impl Peers {
    async fn server(&self, cold_store: &ColdLocation) -> BlobResult<Objects> {
        let known = lock(&self.servers).get(cold_store).cloned();
        if let Some((_, objects)) = known.filter(|(since, _)| since.elapsed() < CREDENTIALS_TIME) {
            return Ok(objects);
        }
        cold_store.validate()?;
        let objects = match (&cold_store.credentials, &self.credentials) {
            (None, _) => Objects::from_environment(&cold_store.location)?,
            (Some(path), Some(read)) => {
                let failed = |why| {
                    BlobError::Storage(format!("no credentials for {}: {why}", cold_store.location))
                };
                let values = read(path.clone()).await.map_err(failed)?;
                Objects::at(&cold_store.location, &|name| values.get(name).cloned())?
            }
            (Some(_), None) => {
                let text =
                    "a mesh has no secrets: give each node the credentials in its environment";
                return Err(BlobError::Invalid(text.to_owned()));
            }
        };
        let mut servers = lock(&self.servers);
        servers.retain(|_, (since, _)| since.elapsed() < CREDENTIALS_TIME);
        servers.insert(cold_store.clone(), (Instant::now(), objects.clone()));
        Ok(objects)
    }

    /// Whether a server has the folder of a location. Fails if it cannot be used.
    async fn probe(&self, cold_store: &ColdLocation) -> BlobResult<bool> {
        let server = self.server(cold_store).await?;
        let name = format!("{}/{PROBE}", cold_store.space);
        let found = match timeout(PROBE_TIME, server.get(&name, 0..1)).await {
            Ok(found) => found.map_err(BlobError::from),
            Err(_) => Err(BlobError::Storage(format!("the server of {server} does not answer"))),
        };
        let mut outages = lock(&self.outages);
        outages.retain(|known, (at, _)| known != cold_store && at.elapsed() < OUTAGE_TIME);
        if let Err(error) = &found {
            outages.insert(cold_store.clone(), (Instant::now(), error.clone()));
        }
        Ok(found?.is_some())
    }

    /// Checks that this node can write to a server. Returns the location with its `space`.
    pub(crate) async fn open_location(&self, cold_store: ColdLocation) -> BlobResult<ColdLocation> {
        let known = self
            .store
            .policies()
            .cold_locations()
            .find(|it| it.location == cold_store.location)
            .cloned();
        let space = known.map_or_else(|| HEXLOWER.encode(&random::<8>()), |known| known.space);
        let cold_store = ColdLocation { space, ..cold_store };
        let probe = random::<32>();
        lock(&self.servers).remove(&cold_store);
        self.server(&cold_store)
            .await?
            .put(&format!("{}/{PROBE}", cold_store.space), probe.to_vec().into())
            .await?;
        if crate::gateway::info(self, BlobHash::of(&probe, false)).await?.is_some() {
            return Err(BlobError::Invalid(format!(
                "{} is stored on these nodes; choose an outside server",
                cold_store.location
            )));
        }
        Ok(cold_store)
    }

    /// Whether the server lists all pieces of a blob.
    pub(crate) async fn is_on_server(&self, record: &Record, cold: &Cold) -> BlobResult<bool> {
        let listed = self.server(&cold.cold_store).await?.list(&cold.folder(record.hash)).await?;
        let listed =
            listed.iter().filter_map(|object| object.name.rsplit('/').next()?.parse().ok());
        let listed: BTreeSet<BlobHash> = listed.collect();
        let record = record.clone();
        match self.store.run(move |store| store.data_pieces(&record)).await {
            Err(BlobError::Incomplete(_)) => Ok(false),
            pieces => Ok(pieces?.is_subset(&listed)),
        }
    }

    /// A piece of a blob that is cold on this node. If the server has lost it, the copy no longer counts.
    pub(crate) async fn cold_piece(
        &self,
        blob: BlobHash,
        piece: BlobHash,
    ) -> BlobResult<Option<Bytes>> {
        let record = self.store.run(move |store| store.record(&blob)).await?;
        let Some((record, cold)) = record.and_then(|it| it.cold.clone().map(|cold| (it, cold)))
        else {
            return Ok(None);
        };
        // Each request to a silent server would hold a thread for minutes.
        let outage = lock(&self.outages).get(&cold.cold_store).cloned();
        if let Some((_, error)) = outage.filter(|(at, _)| at.elapsed() < OUTAGE_TIME) {
            return Err(error);
        }
        let server = self.server(&cold.cold_store).await?;
        let name = format!("{}/{piece}", cold.folder(blob));
        let (bytes, is_damaged) = match server.get(&name, 0..2 * MAX_PIECE_BYTES as u64).await? {
            Some(sealed) => {
                let bytes = self.store.run(move |_| Ok(cold.open(piece, sealed))).await?;
                (bytes.clone(), bytes.is_none())
            }
            // A reader may name any piece.
            None => (None, record.is_copy() && !self.is_on_server(&record, &cold).await?),
        };
        if is_damaged {
            tracing::error!(target: "net::blobs", %blob, %server, "the cold tier has lost or changed a piece");
            self.store.run(move |store| store.note_damage(&blob)).await?;
        }
        Ok(bytes)
    }
}

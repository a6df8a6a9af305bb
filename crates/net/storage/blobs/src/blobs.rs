//! [`Blobs`], the client API: stores, names, reads and releases blobs.
//!
//! The client sends all requests to one storage node, which may be the local node. That node finds the other
//! holders.
//!
//! Invariants:
//! - The reader verifies each piece itself, so it need not trust that node.
//! - Only a few pieces are in memory at a time, whatever the size of the blob.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fastcdc::v2020::{Error as CutError, StreamCDC};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_node::{Location, MeshNode, NodeId, RpcError, Status};
use net_types::Progress;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::limits::{MAX_ASKED_PIECES, MAX_BLOB_NAME_BYTES, MAX_PIECE_BYTES};
use crate::protocol::{
    BLOBS, BlobResult, Collect, Get, HOLD, Keep, NodeResults, Release, STORAGE, SetPolicy, Step,
};
use crate::store::unix_ms;
use crate::tree::{Builder, Node, Part};
use crate::{BlobError, BlobHash, BlobInfo, Collected, Policy, Usage};

/// Least and usual bytes of a piece.
const PIECE_BYTES: (usize, usize) = (256 << 10, 1 << 20);
/// Pieces on the way at once.
pub(crate) const PARALLEL: usize = 4;
/// Time that the node has for an answer, which may have to try several others.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two attempts to reach the node.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// How a blob is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeepOptions {
    /// Nodes remove a blob that has no name left.
    pub name: String,
    /// Nodes that must have stored it before the call succeeds. With 0, three nodes or all if there are fewer
    /// are to store it: the call succeeds with a majority of them, and the others get their copies later.
    pub replicas: usize,
}

impl KeepOptions {
    /// Keeps a blob by a name on three nodes, or on all if there are fewer.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), replicas: 0 }
    }
}

/// A blob that is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Its hash.
    pub hash: BlobHash,
    /// All of it as a part, which others can be joined with.
    pub data: Part,
    /// The nodes that have stored it.
    pub nodes: Vec<NodeId>,
}

/// The blobs of the mesh. Cheap to clone.
#[derive(Clone)]
pub struct Blobs {
    node: MeshNode,
    gate: NodeId,
    max_wait: Duration,
    progress: Arc<Progress>,
    is_for_system: bool,
    pub(crate) team: Option<String>,
}

/// Cuts what is read into pieces.
fn cut(mut input: impl Read, pieces: &mpsc::Sender<io::Result<Bytes>>) {
    // A small input is one piece, and needs no buffer for the largest piece.
    let mut start = Vec::new();
    match input.by_ref().take(PIECE_BYTES.0 as u64).read_to_end(&mut start) {
        Ok(0) => return,
        Ok(count) if count == PIECE_BYTES.0 => {}
        read => return drop(pieces.blocking_send(read.map(|_| start.into()))),
    }
    for piece in StreamCDC::new(
        io::Cursor::new(start).chain(input),
        PIECE_BYTES.0,
        PIECE_BYTES.1,
        MAX_PIECE_BYTES,
    ) {
        let piece = match piece {
            Ok(piece) => Ok(piece.data.into()),
            Err(CutError::IoError(error)) => Err(error),
            Err(error) => Err(io::Error::other(error.to_string())),
        };
        let is_over = piece.is_err();
        if pieces.blocking_send(piece).is_err() || is_over {
            return;
        }
    }
}

impl Blobs {
    /// The blobs of the mesh as another node finds them, which stores blobs and is connected with this one.
    pub fn through(node: &MeshNode, gate: NodeId) -> Self {
        Self {
            node: node.clone(),
            gate,
            max_wait: REQUEST_TIMEOUT,
            progress: Arc::default(),
            is_for_system: false,
            team: None,
        }
    }

    /// The blobs of the mesh that a node takes part in, through the first node found that stores some; `None`
    /// if there is none.
    pub fn find(node: &MeshNode) -> Option<Self> {
        let gate = *node.providers(&format!("{STORAGE}.{HOLD}")).first()?;
        Some(Self::through(node, gate))
    }

    /// The same blobs for storing new ones: through another node if this one is low on space and others are
    /// not.
    #[net_task::boxed]
    pub async fn with_free_space(&self) -> Self {
        match self.ask::<_, Usage>("usage", &()).await {
            Ok(own) if own.is_short() => {}
            Ok(_) | Err(_) => return self.clone(),
        }
        let usages = self.usage().await.unwrap_or_default();
        let usages = usages.into_iter().filter_map(|(node, usage)| Some((usage.ok()?, node)));
        let roomy = usages.filter(|(usage, _)| !usage.is_short());
        let most = roomy.max_by_key(|(usage, _)| usage.free_bytes);
        Self { gate: most.map_or(self.gate, |(_, node)| node), ..self.clone() }
    }

    /// Waits for so long until a node has a piece, instead of a minute.
    pub fn with_timeout(self, max_wait: Duration) -> Self {
        Self { max_wait, ..self }
    }

    /// The same blobs for a system of a cluster, which keeps them by its reserved name. Nodes refuse such a
    /// name from other clients, since the system would release a user's file.
    pub fn for_system(&self) -> Self {
        Self { is_for_system: true, ..self.clone() }
    }

    /// The same blobs for a node that stores for a team. What it stores counts for the
    /// team's disk quota. If the caller belongs to a team itself, it counts for a part of that team's
    /// quota.
    pub fn for_team(&self, team: Option<&str>) -> Self {
        Self { team: team.map(str::to_owned), ..self.clone() }
    }

    /// How far [`Blobs::put`], [`Blobs::get_file`] and the like are, from now on.
    pub fn watched(&self) -> (Self, Arc<Progress>) {
        let progress = Arc::<Progress>::default();
        (Self { progress: progress.clone(), ..self.clone() }, progress)
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    fn silent(&self) -> BlobError {
        BlobError::Unreachable(format!("node {} does not answer", self.gate))
    }

    /// Asks the node, again if it cannot be reached. Each question can be repeated.
    pub(crate) async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &str,
        request: &Q,
    ) -> BlobResult<A> {
        let until = Instant::now() + self.max_wait;
        loop {
            let client = self.node.client(BLOBS).at(self.gate);
            let client = client.deadline(until.saturating_duration_since(Instant::now()));
            let answer = client.call::<Q, BlobResult<A>>(method, request);
            let answer = self.node.while_alive(self.gate, answer).await;
            let answer = match answer {
                // The node offers blobs only while it runs, but answers calls a little longer.
                Some(Err(error @ RpcError::ServerError { status: Status::NOT_FOUND, .. })) => {
                    Err(BlobError::Unreachable(error.explanation()))
                }
                Some(answer) => answer.map_err(BlobError::from),
                None => Err(self.silent()),
            };
            match answer {
                Ok(answer) => return answer,
                Err(error) if error.is_transient() && Instant::now() + RETRY_DELAY < until => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Stores a piece, unless the node has it.
    async fn store(&self, child: Part, bytes: Bytes) -> BlobResult<()> {
        if !self.has_piece(child.hash).await? {
            self.put_piece(bytes, child.is_node).await?;
        }
        if !child.is_node {
            self.progress.done.fetch_add(child.bytes, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Sends all that can be read, which nothing keeps yet: nodes may remove it after a day.
    pub async fn send(&self, input: impl Read + Send + 'static) -> Result<Part, BlobError> {
        self.send_boxed(Box::new(input)).await
    }

    #[net_task::boxed]
    async fn send_boxed(&self, input: Box<dyn Read + Send>) -> Result<Part, BlobError> {
        let (tell, mut pieces) = mpsc::channel(1);
        net_task::spawn_blocking(move || cut(input, &tell));
        let mut builder = Builder::default();
        let mut sending = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(sent) = sending.next(), if !sending.is_empty() => sent?,
                piece = pieces.recv(), if sending.len() < PARALLEL => {
                    let Some(piece) = piece else { break };
                    let bytes = piece?;
                    let hash = BlobHash::of(&bytes, false);
                    let child = Part { hash, bytes: bytes.len() as u64, is_node: false };
                    sending.push(self.store(child, bytes));
                    let nodes = builder.add(child);
                    sending.extend(nodes.into_iter().map(|(node, bytes)| self.store(node, bytes)));
                }
            }
        }
        let (root, nodes) = builder.finish();
        sending.extend(nodes.into_iter().map(|(node, bytes)| self.store(node, bytes)));
        let empty = Part { hash: BlobHash::of(&[], false), bytes: 0, is_node: false };
        if root.is_none() {
            sending.push(self.store(empty, Bytes::new()));
        }
        while let Some(sent) = sending.next().await {
            sent?;
        }
        Ok(root.unwrap_or(empty))
    }

    /// Stores the root of a tree, and returns its hash.
    pub(crate) async fn store_node(&self, node: Node) -> BlobResult<BlobHash> {
        let (child, bytes) = node.seal();
        self.store(child, bytes).await?;
        Ok(child.hash)
    }

    /// Stores all that can be read as a blob, and keeps it. Pieces that the node has are not sent again, so a
    /// call that was cut off continues there when it is repeated.
    pub async fn put(
        &self,
        input: impl Read + Send + 'static,
        options: &KeepOptions,
    ) -> Result<Stored, BlobError> {
        self.put_boxed(Box::new(input), options).await
    }

    #[net_task::boxed]
    async fn put_boxed(
        &self,
        input: Box<dyn Read + Send>,
        options: &KeepOptions,
    ) -> Result<Stored, BlobError> {
        check(&options.name)?;
        self.uploading(async { self.keep_part(self.send(input).await?, options).await }).await
    }

    /// Joins parts that are stored already, one after the other. Nothing keeps the result yet. Data is copied
    /// only if the node lacks parts, which it then keeps by `options`.
    #[net_task::boxed]
    pub async fn join(&self, parts: &[Part], options: &KeepOptions) -> Result<Part, BlobError> {
        check(&options.name)?;
        for parts in parts.chunks(MAX_ASKED_PIECES) {
            let roots: Vec<BlobHash> = parts.iter().map(|part| part.hash).collect();
            let known: Vec<bool> = self.ask("have", &roots).await?;
            // Parts that were stored through other nodes may be only there.
            for (root, _) in roots.into_iter().zip(known).filter(|(_, is_known)| !is_known) {
                self.keep(root, options).await?;
            }
        }
        let mut builder = Builder::default();
        let is_empty = parts.iter().all(|part| part.bytes == 0);
        for part in
            parts.iter().filter(|part| part.bytes > 0).chain(parts.first().filter(|_| is_empty))
        {
            for (node, bytes) in builder.add(*part) {
                self.store(node, bytes).await?;
            }
        }
        let (root, nodes) = builder.finish();
        for (node, bytes) in nodes {
            self.store(node, bytes).await?;
        }
        root.ok_or_else(|| BlobError::Invalid("a blob has a part at least".to_owned()))
    }

    /// Keeps what [`Blobs::send`] or [`Blobs::join`] has stored.
    #[net_task::boxed]
    pub async fn keep_part(&self, data: Part, options: &KeepOptions) -> Result<Stored, BlobError> {
        let nodes = self.keep(data.hash, options).await?;
        Ok(Stored { hash: data.hash, data, nodes })
    }

    /// Keeps a blob that is on any node, by one more name. Returns the nodes that have stored it.
    #[net_task::boxed]
    pub async fn keep(
        &self,
        blob: BlobHash,
        options: &KeepOptions,
    ) -> Result<Vec<NodeId>, BlobError> {
        self.keep_as(blob, options, false).await
    }

    pub(crate) async fn keep_as(
        &self,
        blob: BlobHash,
        options: &KeepOptions,
        is_eventual: bool,
    ) -> BlobResult<Vec<NodeId>> {
        check(&options.name)?;
        let keep = Keep {
            is_eventual,
            blob,
            name: options.name.clone(),
            replicas: options.replicas,
            is_for_system: self.is_for_system,
            team: self.team.clone(),
        };
        let client = self.node.client(BLOBS).at(self.gate);
        let mut steps = client.server_stream::<_, BlobResult<Step>>("keep", &keep).await?;
        loop {
            let step = timeout(self.max_wait, steps.next()).await.ok().flatten();
            match step.ok_or_else(|| self.silent())??? {
                Step::Copied(bytes) => {
                    self.progress.copied.fetch_add(bytes, Ordering::Relaxed);
                }
                Step::Held(nodes) => {
                    return Ok(nodes.into_iter().map(NodeId).collect());
                }
            }
        }
    }

    /// Releases a name of a blob, or all. Returns the number of nodes that kept it, and those that do not
    /// answer: they hear of it when they return.
    #[net_task::boxed]
    pub async fn release(
        &self,
        blob: BlobHash,
        name: Option<&str>,
    ) -> Result<(usize, Vec<NodeId>), BlobError> {
        let name = name.map(str::to_owned);
        self.release_all(Release { blob, name, before_ms: None, now_ms: unix_ms() }).await
    }

    /// Releases a name of a blob if it was given before a time, Unix milliseconds. It stays if it is given
    /// again meanwhile.
    pub(crate) async fn release_older(
        &self,
        blob: BlobHash,
        name: &str,
        before_ms: u64,
    ) -> Result<(), BlobError> {
        let name = Some(name.to_owned());
        let before_ms = Some(before_ms);
        let release = Release { blob, name, before_ms, now_ms: 0 };
        match self.release_all(release).await {
            Ok(_) | Err(BlobError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn release_all(&self, release: Release) -> BlobResult<(usize, Vec<NodeId>)> {
        let blob = release.blob;
        let answers: NodeResults<usize> = self.ask("release-all", &release).await?;
        let silent = answers.iter().filter(|(_, answer)| answer.is_err());
        let silent: Vec<NodeId> = silent.map(|(node, _)| NodeId(*node)).collect();
        let released = answers.iter().filter(|(_, answer)| answer.as_ref().is_ok_and(|n| *n > 0));
        match released.count() {
            0 if silent.is_empty() => Err(BlobError::NotFound(blob)),
            0 => {
                let silent: Vec<String> = silent.iter().map(NodeId::to_string).collect();
                let text = "none of the nodes that answer keeps the blob, and these do not answer";
                Err(BlobError::Unreachable(format!("{text}: {}", silent.join(", "))))
            }
            released => Ok((released, silent)),
        }
    }

    /// All blobs that nodes keep, by hash, and the nodes that do not answer: blobs that only they have are
    /// missing.
    #[net_task::boxed]
    pub async fn list(&self) -> Result<(Vec<BlobInfo>, Vec<NodeId>), BlobError> {
        let mut blobs = Vec::new();
        let mut silent = Vec::new();
        let mut after = None;
        loop {
            let part = self.list_page(after).await?;
            blobs.extend(part.blobs);
            silent.extend(part.silent.into_iter().map(NodeId));
            after = part.next;
            if after.is_none() {
                silent.sort_unstable();
                silent.dedup();
                return Ok((blobs, silent));
            }
        }
    }

    /// A blob, if a node that answers keeps it.
    #[net_task::boxed]
    pub async fn info(&self, blob: BlobHash) -> Result<Option<BlobInfo>, BlobError> {
        self.ask("info", &blob).await
    }

    /// The blobs of a list that are lost for certain: all nodes answer, and they have no good copy.
    #[net_task::boxed]
    pub async fn lost(&self, blobs: &[BlobHash]) -> Result<Vec<BlobHash>, BlobError> {
        let mut lost = Vec::new();
        for page in blobs.chunks(crate::protocol::PAGE) {
            lost.extend(self.ask::<_, Vec<BlobHash>>("lost", &page).await?);
        }
        Ok(lost)
    }

    /// Removes pieces that no kept blob needs from all nodes, or only counts them. Pieces that were stored
    /// within `age` stay: they may belong to a blob that is being sent.
    #[net_task::boxed]
    pub async fn collect(
        &self,
        age: Duration,
        is_dry: bool,
    ) -> Result<BTreeMap<NodeId, Result<Collected, BlobError>>, BlobError> {
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let answers: NodeResults<_> = self.ask("collect-all", &Collect { age_ms, is_dry }).await?;
        Ok(answers.into_iter().map(|(node, answer)| (NodeId(node), answer)).collect())
    }

    /// Has each node read all its blobs now, and repair the damaged ones. Returns the number of each node's
    /// pass; [`Blobs::usage`] tells how far they are.
    #[net_task::boxed]
    pub async fn scrub(&self) -> Result<BTreeMap<NodeId, Result<u64, BlobError>>, BlobError> {
        let answers: NodeResults<_> = self.ask("scrub-all", &()).await?;
        Ok(answers.into_iter().map(|(node, answer)| (NodeId(node), answer)).collect())
    }

    /// What each node stores.
    #[net_task::boxed]
    pub async fn usage(&self) -> Result<BTreeMap<NodeId, Result<Usage, BlobError>>, BlobError> {
        let answers: NodeResults<_> = self.ask("usage-all", &()).await?;
        Ok(answers.into_iter().map(|(node, answer)| (NodeId(node), answer)).collect())
    }

    /// The policies, by the prefixes of the names that they apply to.
    #[net_task::boxed]
    pub async fn policies(&self) -> Result<BTreeMap<String, Policy>, BlobError> {
        self.ask("policies", &()).await
    }

    /// Sets or removes the policy of the names with a prefix. Fails if the nodes are too few for its code.
    /// Returns the nodes that do not answer: they hear of it when they return.
    #[net_task::boxed]
    pub async fn set_policy(
        &self,
        prefix: &str,
        policy: Option<Policy>,
    ) -> Result<Vec<NodeId>, BlobError> {
        let request = SetPolicy { prefix: prefix.to_owned(), policy, is_eventual: false };
        let silent: Vec<u64> = self.ask("set-policy", &request).await?;
        Ok(silent.into_iter().map(NodeId).collect())
    }

    /// Has the nodes of a mesh forget a node that is gone for good, so that uploads no longer count it.
    #[net_task::boxed]
    pub async fn forget_node(&self, node: NodeId) -> Result<(), BlobError> {
        self.ask("forget-all", &node.0).await
    }

    /// Where each node that stores blobs runs: its zone and its machine.
    #[net_task::boxed]
    pub async fn locations(&self) -> Result<BTreeMap<NodeId, Location>, BlobError> {
        let all: Vec<(u64, Option<String>, Option<String>)> = self.ask("locations", &()).await?;
        Ok(all
            .into_iter()
            .map(|(node, zone, machine)| (NodeId(node), Location { zone, machine }))
            .collect())
    }

    /// A piece of a blob, whose hash is right, and whether it is a node of the tree.
    #[net_task::boxed]
    pub async fn piece(&self, blob: BlobHash, piece: BlobHash) -> BlobResult<(Bytes, bool)> {
        let get = Get { blob, piece, is_routed: true, shard: None };
        let bytes: Option<Bytes> = self.ask("get", &get).await?;
        let bytes = bytes.ok_or(BlobError::NotFound(blob))?;
        let is_node = piece.kind_of(&bytes).ok_or(BlobError::Malformed(blob))?;
        Ok((bytes, is_node))
    }
}

fn check(name: &str) -> BlobResult<()> {
    match name.len() {
        1..=MAX_BLOB_NAME_BYTES => Ok(()),
        _ => Err(BlobError::Invalid(format!("names have 1 to {MAX_BLOB_NAME_BYTES} bytes"))),
    }
}

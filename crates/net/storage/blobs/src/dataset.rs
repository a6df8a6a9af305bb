//! Lists the mesh's blobs as a dataset, for health checks and for the removal of nodes.
//!
//! Disks know only blobs that still have a copy. To detect a blob without any copy, a program lists the blobs
//! that it refers to with [`Inventory::units`].

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use net_health::{Code, Condition, Dataset, Handover, Holder, Listing, Page, Unit};
use net_node::NodeId;

use crate::census::copies;
use crate::gateway::{USUAL_REPLICAS, list_at, merged};
use crate::peers::Peers;
use crate::protocol::{BlobResult, NodeResults, PAGE};
use crate::record::Record;
use crate::store::{Store, unix_ms};
use crate::{BlobHash, BlobInfo, Reserved};

/// Time after a blob has got a name in which its copies may still be on their way.
const UPLOAD_MS: u64 = 10_000;
/// Bytes that a slow upload copies in a millisecond.
const UPLOAD_BYTES_PER_MS: u64 = 1_000;

/// Tells who holds blobs, while the node stores some. Cheap to clone.
#[derive(Clone)]
pub struct Inventory {
    peers: Weak<Peers>,
    is_skipped: Reserved,
}

impl Inventory {
    pub(crate) fn new(peers: &Arc<Peers>) -> Self {
        Self { peers: Arc::downgrade(peers), is_skipped: Arc::new(|_| false) }
    }

    /// The same without blobs that have only such names, since another dataset lists them.
    #[must_use]
    pub fn skipping(&self, is_skipped: Reserved) -> Self {
        Self { is_skipped, ..self.clone() }
    }

    fn peers(&self) -> Result<Arc<Peers>, String> {
        self.peers.upgrade().ok_or_else(|| "the node is stopping".to_owned())
    }

    /// One unit for each blob, in their order, whether or not a node has it.
    #[net_task::boxed]
    pub async fn units(&self, blobs: &[BlobHash]) -> Result<Page, String> {
        Ok(units(&*self.peers()?, blobs).await)
    }

    /// Units with these names for the blobs that no disk knows. The disks list the others.
    #[net_task::boxed]
    pub async fn missing(&self, named: Vec<(BlobHash, String)>) -> Result<Page, String> {
        let mut page = self.units(&named.iter().map(|it| it.0).collect::<Vec<_>>()).await?;
        let units = std::mem::take(&mut page.units).into_iter().zip(named);
        page.effort = units.len() as u64;
        let missing = units.filter(|(unit, _)| unit.holders.is_empty() && unit.bytes == 0);
        page.units = missing.map(|(unit, (_, name))| Unit { name, ..unit }).collect();
        Ok(page)
    }

    /// Units for the names that keep their blob on no disk, although another name may. Each is called by its
    /// name and its hash, since a release needs the hash.
    #[net_task::boxed]
    pub async fn missing_names(&self, named: Vec<(BlobHash, String)>) -> Result<Page, String> {
        let peers = self.peers()?;
        let blobs = named.iter().map(|it| it.0).collect::<Vec<_>>();
        let (found, silent) = known(&peers, &blobs).await;
        let is_missing = |(blob, name): &(BlobHash, String)| {
            found.get(blob).is_none_or(|blob| !blob.names.contains_key(name))
        };
        let lost = unit(&peers, None, peers.topology().nodes.len());
        let unit = |(blob, name)| Unit { name: format!("{name} {blob}"), ..lost.clone() };
        let units = named.into_iter().filter(is_missing).map(unit).collect();
        Ok(Page { units, silent, effort: blobs.len() as u64, next: None })
    }

    /// What this node has yet to hand over, if it is being removed.
    pub fn handover(&self) -> Handover {
        self.peers.upgrade().map(|peers| peers.handover()).unwrap_or_default()
    }
}

impl Dataset for Inventory {
    fn name(&self) -> &'static str {
        "blobs"
    }

    fn list(&self, after: Option<Vec<u8>>) -> Listing<'_> {
        Box::pin(async move {
            let after = after.map(<[u8; 32]>::try_from).transpose();
            let after = after.map_err(|_| "invalid cursor".to_owned())?.map(BlobHash);
            let peers = self.peers()?;
            let asked = peers.present();
            let listed = list_at(&peers, asked.clone(), after).await;
            let nodes = peers.topology().nodes.len();
            let conditions = peers.reconciler.conditions();
            let unit = |blob: &BlobInfo| {
                let age_ms = blob.named_ms.values().map(|at| unix_ms().abs_diff(*at)).min()?;
                // An upload through a node that is being removed does not rely on that node's copy.
                if age_ms < UPLOAD_MS + blob.bytes / UPLOAD_BYTES_PER_MS
                    && blob.nodes.iter().any(|node| conditions.is_leaving(NodeId(*node)))
                {
                    return None;
                }
                let name = blob.names.keys().find(|name| !(self.is_skipped)(name))?;
                let mut unit = Unit { name: name.clone(), ..unit(&peers, Some(blob), nodes) };
                if age_ms < UPLOAD_MS {
                    unit.wanted = unit.wanted.min(blob.nodes.len() + blob.damaged.len());
                }
                Some(unit)
            };
            let answered = asked.into_iter().filter(|node| !listed.silent.contains(&node.0));
            Ok(Page {
                units: listed.blobs.iter().filter_map(unit).collect(),
                silent: silent(&peers, &answered.collect::<Vec<_>>()),
                effort: 0,
                next: listed.next.map(|next| next.0.to_vec()),
            })
        })
    }
}

fn silent(peers: &Peers, answered: &[NodeId]) -> Vec<u64> {
    let all = peers.nodes().into_iter().chain(peers.absent());
    all.filter(|node| !answered.contains(node)).map(|node| node.0).collect()
}

/// A blob among so many nodes.
fn unit(peers: &Peers, blob: Option<&BlobInfo>, nodes: usize) -> Unit {
    let named = blob.and_then(|blob| blob.names.values().copied().max()).unwrap_or(USUAL_REPLICAS);
    let wanted = copies(named, &peers.reconciler.conditions()).min(nodes);
    let unit = Unit { kind: "blob", wanted, ..Unit::default() };
    let Some(blob) = blob else { return unit };
    // Shards of two codes do not add up. The code with the most shards counts.
    let codes = || blob.shards.iter().map(|(_, shard)| shard.code);
    let code = codes().max_by_key(|code| codes().filter(|other| other == code).count());
    let holder = |node: &u64| match blob.shards.iter().find(|(id, _)| id == node) {
        None => Some(Holder::whole(*node)),
        Some((_, shard)) => {
            (Some(shard.code) == code).then_some(Holder { node: *node, shard: Some(shard.index) })
        }
    };
    let holders = blob.nodes.iter().filter_map(holder).collect();
    let code = code.map(|code| Code { data: code.data as usize, total: code.total() });
    Unit { bytes: blob.bytes, holders, code, ..unit }
}

async fn units(peers: &Peers, blobs: &[BlobHash]) -> Page {
    let (found, silent) = known(peers, blobs).await;
    let nodes = peers.topology().nodes.len();
    let units = blobs.iter().map(|blob| unit(peers, found.get(blob), nodes)).collect();
    Page { units, silent, ..Page::default() }
}

/// Those of some blobs that a node keeps, and the nodes that do not answer.
async fn known(peers: &Peers, blobs: &[BlobHash]) -> (BTreeMap<BlobHash, BlobInfo>, Vec<u64>) {
    let mut all = BTreeMap::new();
    let mut unanswered = Vec::new();
    for blobs in blobs.chunks(PAGE) {
        let answers: NodeResults<Vec<Option<Record>>> = peers.ask_present("known", &blobs).await;
        let answers = answers.into_iter().filter_map(|(node, answer)| Some((node, answer.ok()?)));
        let mut answered = Vec::new();
        let mut records = BTreeMap::new();
        for (node, answer) in answers {
            answered.push(NodeId(node));
            // A blob may be asked for twice.
            records.extend(answer.into_iter().flatten().map(|it| ((node, it.hash), it)));
        }
        let found = merged(records.into_iter().map(|((node, _), record)| (node, record)));
        all.extend(found.into_iter().map(|blob| (blob.hash, blob)));
        unanswered.extend(silent(peers, &answered));
    }
    unanswered.sort_unstable();
    unanswered.dedup();
    (all, unanswered)
}

/// See [`Blobs::lost`](crate::Blobs::lost). Asks other nodes only about blobs that this node lacks.
pub(crate) async fn lost(peers: &Peers, mut blobs: Vec<BlobHash>) -> BlobResult<Vec<BlobHash>> {
    blobs.truncate(PAGE);
    let lacking = move |store: &Store| {
        let is_whole = |record: Record| record.is_copy() && record.shard.is_none();
        blobs.retain(|blob| !store.record(blob).ok().flatten().is_some_and(is_whole));
        Ok(blobs)
    };
    let blobs = peers.store.run(lacking).await?;
    let page = units(peers, &blobs).await;
    let is_lost = |(_, unit): &(BlobHash, &Unit)| unit.condition(&page.silent) == Condition::Lost;
    Ok(blobs.into_iter().zip(&page.units).filter(is_lost).map(|(blob, _)| blob).collect())
}

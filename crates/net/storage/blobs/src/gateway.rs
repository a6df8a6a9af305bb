//! Serves a client's requests that involve several storage nodes. So a short-lived client, such as a command,
//! needs to know only this node.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use net_node::NodeId;
use serde::de::IgnoredAny;
use tokio::time::Instant;

use crate::layout::{Layout, check_fit};
use crate::limits::MAX_BLOB_REPLICAS;
use crate::peers::Peers;
use crate::protocol::{
    BlobResult, Get, Keep, Leave, Listed, NodeResults, PAGE, Release, SetPolicy,
};
use crate::quotas::Charge;
use crate::record::{Name, Record};
use crate::roster::absence;
use crate::store::unix_ms;
use crate::tree::{Node, NodeKind};
use crate::{Access, BlobError, BlobHash, BlobInfo, Catalog, Policy, Shard, Tier, Usage};

/// Replicas of a blob whose owner does not say.
pub(crate) const USUAL_REPLICAS: usize = 3;

/// Time after which a name may have been released again, since nothing referred to the blob yet.
const FRESH: Duration = Duration::from_secs(60);

/// Keeps a blob by a name here and on other nodes. What was asked for exactly must be reached. The name is
/// fresh at the end, however long copying took. Names have no owners, so a name that exists keeps its number
/// of copies unless the caller `may_lower` it.
pub(crate) async fn keep(
    peers: &Peers,
    request: Keep,
    may_lower: bool,
    copied: &AtomicU64,
) -> BlobResult<Vec<u64>> {
    loop {
        let begun = Instant::now();
        let held = keep_once(peers, request.clone(), may_lower, copied).await?;
        if let Some(catalog) = catalog(peers, Some(&request.name)) {
            let Keep { blob, name, .. } = &request;
            catalog.add(*blob, name).await.map_err(unlisted)?;
            // A release may have come between the disks and the catalog.
            if newest_state(peers, *blob, name).await.is_some_and(|state| state.replicas == 0) {
                catalog.remove(*blob, Some(name)).await.map_err(unlisted)?;
            }
        }
        if begun.elapsed() < FRESH {
            return Ok(held);
        }
    }
}

/// The catalog, if it has such a name.
fn catalog<'p>(peers: &'p Peers, name: Option<&str>) -> Option<&'p dyn Catalog> {
    peers.catalog.as_deref().filter(|_| name.is_none_or(|name| !(peers.is_reserved)(name)))
}

fn unlisted(why: String) -> BlobError {
    BlobError::Unreachable(format!("cannot change the list of files: {why}"))
}

async fn keep_once(
    peers: &Peers,
    request: Keep,
    may_lower: bool,
    copied: &AtomicU64,
) -> BlobResult<Vec<u64>> {
    let Keep { blob, name, replicas, is_for_system, is_eventual, team } = request;
    if replicas > MAX_BLOB_REPLICAS {
        return Err(BlobError::Invalid(format!("a blob has 1 to {MAX_BLOB_REPLICAS} replicas")));
    }
    // A name takes space too.
    if let Some(charge) = team.clone().map(Charge::copy) {
        peers.store.run(move |store| store.check_quota(&charge)).await?;
    }
    let get = Get { blob, piece: blob, is_routed: true, shard: None };
    let root = peers.get(get).await?.ok_or(BlobError::NotFound(blob))?;
    let mut bytes = root.len() as u64;
    let mut is_folder = false;
    let is_node = blob.kind_of(&root) == Some(true);
    if is_node {
        let node = Node::decode(root).map_err(|_| BlobError::Malformed(blob))?;
        is_folder = node.kind == NodeKind::Folder;
        // The list of a folder is not part of its size.
        bytes = if is_folder { node.children[1].bytes } else { node.bytes() };
    }
    // Fewer nodes are enough: copies follow when others join. All rows share a system's name, so no caller may
    // lower its number of copies.
    let wanted =
        if replicas == 0 || is_for_system { replicas.max(USUAL_REPLICAS) } else { replicas };
    let newest = newest_state(peers, blob, &name).await;
    let least = newest.filter(|_| !may_lower).map_or(0, |newest| newest.replicas);
    // Newer than an earlier release, whatever the clock of that node said.
    let changed_ms = unix_ms().max(newest.map_or(0, |newest| newest.changed_ms.saturating_add(1)));
    let state = Name { replicas: wanted.max(least), changed_ms };
    let names = BTreeMap::from([(name.clone(), state)]);
    let record = Record { is_folder, team, ..Record::new(blob, bytes, names) };
    let replicas = if is_eventual { 0 } else { replicas };
    let spread = async {
        peers.settle().await;
        peers.find_nodes(replicas).await;
        peers.spread(&record, copied).await
    };
    let is_small =
        !is_node && peers.store.run(move |store| store.checked(store.pieces.has(&blob))).await?;
    let (held, fault) = if is_small {
        // Others can take the only piece while this node waits for its disk.
        let (kept, spread) = tokio::join!(peers.complete(&record, copied), spread);
        // Others keep what they took: the name may stand for an earlier upload of the same bytes too.
        kept?;
        spread
    } else {
        peers.complete(&record, copied).await?;
        spread.await
    };
    // The removal began during the upload, and its handover may have passed this blob.
    let (held, fault) = if peers.is_leaving() && held.contains(&peers.own()) {
        peers.spread(&record, copied).await
    } else {
        (held, fault)
    };
    let need = if replicas > 0 { replicas } else { majority(peers, &record) };
    if need > held.len() {
        let fault = fault.or_else(|| peers.absent().first().copied().map(absence)).or_else(|| {
            let silent = peers.nodes().into_iter().find(|node| peers.is_away(*node))?;
            Some(BlobError::Unreachable(format!(
                "node {silent} does not answer. Start it, and try again"
            )))
        });
        let why = fault.map(|fault| format!(": {fault}")).unwrap_or_default();
        return Err(BlobError::TooFewReplicas { have: held.len(), need, why });
    }
    let nodes: Vec<u64> = held.iter().map(|node| node.0).collect();
    // All uploads may come through a cordoned node, and nothing would move them away later.
    if !held.contains(&peers.own()) && !peers.is_leaving() {
        let layout = Layout::Copies(nodes.len());
        let leave = Leave { record, layout, others: nodes.clone(), into: None };
        if let Err(error) = peers.leave(leave).await {
            tracing::warn!(target: "net::blobs", %blob, %error, "cannot remove an extra copy");
        }
    }
    Ok(nodes)
}

/// The copies that an upload needs if its caller names no number: most of those that the nodes can store,
/// and more than a cluster promises to survive the loss of.
fn majority(peers: &Peers, record: &Record) -> usize {
    let conditions = peers.reconciler.conditions();
    let takes_copies = |node: &NodeId| {
        *node == peers.own() && !conditions.is_leaving(*node) || conditions.takes_work(*node)
    };
    let nodes = peers.nodes().into_iter().chain(peers.absent()).filter(takes_copies).count();
    (record.wanted().min(nodes) / 2 + 1).max(nodes.min(conditions.tolerated_failures + 1))
}

/// The newest state of a blob's name on the nodes that answer.
async fn newest_state(peers: &Peers, blob: BlobHash, name: &str) -> Option<Name> {
    let known: NodeResults<Vec<Option<Record>>> = peers.ask_present("known", &vec![blob]).await;
    let known = known.into_iter().flat_map(|(_, records)| records).flatten().flatten();
    known.filter_map(|mut record| record.names.remove(name)).max_by_key(|name| name.changed_ms)
}

fn reserved(name: &str) -> BlobError {
    BlobError::Invalid(format!(
        "the name {name:?} is for the cluster's own use; choose another name"
    ))
}

/// Refuses a reserved name from a client that does not store its blob for that system.
pub(crate) fn check_keep(peers: &Peers, caller: NodeId, keep: &Keep) -> BlobResult<()> {
    let is_allowed = keep.is_for_system || peers.admit(caller, Access::Member).is_ok();
    if is_allowed || !(peers.is_reserved)(&keep.name) { Ok(()) } else { Err(reserved(&keep.name)) }
}

/// Releases names of a blob on all nodes. Only members release reserved names.
pub(crate) async fn release(
    peers: &Peers,
    caller: NodeId,
    release: Release,
) -> BlobResult<NodeResults<usize>> {
    if peers.admit(caller, Access::Member).is_err() {
        if let Some(name) = release.name.as_ref().filter(|name| (peers.is_reserved)(name)) {
            return Err(reserved(name));
        }
        if release.name.is_none()
            && let Some(blob) = info(peers, release.blob).await?
            && let Some(name) = blob.names.into_keys().find(|name| (peers.is_reserved)(name))
        {
            return Err(BlobError::InUse(name));
        }
    }
    let mut answers: NodeResults<usize> = peers.ask_all("release", &release).await;
    let Some(catalog) = catalog(peers, release.name.as_deref()) else { return Ok(answers) };
    let is_released = answers.iter().any(|(_, count)| count.as_ref().is_ok_and(|count| *count > 0));
    if !is_released {
        answers.extend(peers.absent().into_iter().map(|node| (node.0, Err(absence(node)))));
    }
    // A silent node may be the only holder, and would never hear of the release.
    if is_released || answers.iter().all(|(_, count)| count.is_ok()) {
        let listed =
            catalog.remove(release.blob, release.name.as_deref()).await.map_err(unlisted)?;
        // The name of a lost blob is in the catalog alone.
        answers.extend((!is_released).then_some((peers.own().0, Ok(listed))));
    }
    Ok(answers)
}

/// What each node stores.
pub(crate) async fn usage(peers: &Peers) -> NodeResults<Usage> {
    let mut answers = peers.ask_all("usage", &()).await;
    answers.extend(peers.absent().into_iter().map(|node| (node.0, Err(absence(node)))));
    answers
}

/// The policies of all nodes that answer.
pub(crate) async fn policies(peers: &Peers) -> BTreeMap<String, Policy> {
    peers.settle().await;
    peers.survey().await;
    peers
        .store
        .policies()
        .live()
        .map(|(prefix, policy)| (prefix.to_owned(), policy.clone()))
        .collect()
}

/// Changes a policy on all nodes. Returns those that do not answer.
pub(crate) async fn set_policy(peers: &Peers, request: SetPolicy) -> BlobResult<Vec<u64>> {
    let SetPolicy { prefix, mut policy, is_eventual } = request;
    policies(peers).await;
    policy.as_ref().map_or(Ok(()), Policy::check)?;
    match policy.as_mut().map(|policy| &mut policy.tier) {
        Some(Tier::Shards(code)) if !is_eventual => check_fit(*code, &peers.topology())?,
        Some(Tier::Cold(cold_store)) => {
            *cold_store = peers.open_location(cold_store.clone()).await?;
        }
        Some(Tier::Shards(_)) | None => {}
    }
    let set = move |all: &mut crate::policy::Policies| all.set(&prefix, policy, unix_ms());
    let all = peers.store.run(move |store| store.change_policies(set)).await?;
    let answers: NodeResults<IgnoredAny> = peers.ask_all("merge-policies", &all).await;
    let silent = answers.into_iter().filter(|(_, answer)| answer.is_err()).map(|(node, _)| node);
    Ok(silent.chain(peers.absent().into_iter().map(|node| node.0)).collect())
}

/// Has all nodes forget a node that is gone for good.
pub(crate) async fn forget_node(peers: &Peers, node: NodeId) -> BlobResult<()> {
    let refusal = if peers.has_members() {
        "a cluster counts its members; remove the member from the cluster instead".to_owned()
    } else if peers.nodes().contains(&node) {
        format!("the mesh still lists node {node}. Stop the node, and try again in a minute")
    } else {
        let answers: NodeResults<bool> = peers.ask_all("forget", &node.0).await;
        let known = answers.into_iter().map(|(_, answer)| answer);
        if known.collect::<BlobResult<Vec<bool>>>()?.contains(&true) {
            return Ok(());
        }
        format!("no node remembers node {node}; \"blob status\" lists the nodes")
    };
    Err(BlobError::Invalid(refusal))
}

/// Blobs that any node keeps, by hash.
pub(crate) async fn list(peers: &Peers, after: Option<BlobHash>) -> BlobResult<Listed> {
    peers.settle().await;
    Ok(list_at(peers, peers.nodes(), after).await)
}

/// The same for some nodes.
pub(crate) async fn list_at(peers: &Peers, nodes: Vec<NodeId>, after: Option<BlobHash>) -> Listed {
    let pages: NodeResults<Vec<Record>> = peers.ask_each(nodes, "records", &after).await;
    let mut next = None::<BlobHash>;
    let mut silent = Vec::new();
    let mut records = Vec::new();
    for (node, page) in pages {
        let Ok(page) = page else {
            silent.push(node);
            continue;
        };
        if let Some(last) = page.last().filter(|_| page.len() >= PAGE) {
            next = Some(next.map_or(last.hash, |next| next.min(last.hash)));
        }
        records.extend(page.into_iter().map(|record| (node, record)));
    }
    // Where most nodes are left, they have replaced the copies of the others.
    let absent = peers.absent();
    if absent.len() >= peers.nodes().len() {
        silent.extend(absent.iter().map(|node| node.0));
    }
    let mut blobs = merged(records);
    blobs.retain(|blob| next.is_none_or(|next| blob.hash <= next));
    Listed { blobs, next, silent }
}

/// A blob if any node that answers keeps it.
/// Fails if none does, and so many nodes are silent that an acknowledged upload may be on them alone.
pub(crate) async fn info(peers: &Peers, blob: BlobHash) -> BlobResult<Option<BlobInfo>> {
    peers.settle().await;
    let known: NodeResults<Vec<Option<Record>>> = peers.ask_present("known", &vec![blob]).await;
    let nodes = peers.nodes().len();
    let answers = known.iter().filter(|(_, it)| it.is_ok()).count();
    let why = known.iter().find_map(|(_, answer)| Some(format!(": {}", answer.as_ref().err()?)));
    let known = known.into_iter().flat_map(|(node, records)| {
        records.into_iter().flatten().flatten().map(move |record| (node, record))
    });
    let found = merged(known.filter(|(_, record)| record.hash == blob)).pop();
    if found.is_none() && (answers == 0 || nodes > answers + USUAL_REPLICAS / 2) {
        let text = format!(
            "no node that answers has the blob, but only {answers} of {nodes} nodes answer{}",
            why.unwrap_or_default()
        );
        return Err(BlobError::Unreachable(text));
    }
    Ok(found)
}

/// Kept blobs by hash, from the records of all nodes.
pub(crate) fn merged(records: impl IntoIterator<Item = (u64, Record)>) -> Vec<BlobInfo> {
    let mut found = BTreeMap::<BlobHash, (Record, Vec<(u64, bool, Option<Shard>)>)>::new();
    for (node, record) in records {
        let (known, nodes) =
            found.entry(record.hash).or_insert_with(|| (record.clone(), Vec::new()));
        known.merge(&record);
        if record.wanted() > 0 {
            known.cold = record.cold.or(known.cold.take().filter(|_| !nodes.is_empty()));
            if nodes.is_empty() {
                known.team = record.team;
            }
            nodes.push((node, record.is_damaged, record.shard));
        }
    }
    let kept = found.into_values().filter(|(record, _)| record.wanted() > 0);
    let info = |(record, mut nodes): (Record, Vec<(u64, bool, Option<Shard>)>)| {
        nodes.sort_unstable();
        let with = |state| {
            nodes
                .iter()
                .filter(|(_, is_damaged, _)| *is_damaged == state)
                .map(|(node, ..)| *node)
                .collect()
        };
        let shards = nodes.iter().filter_map(|(node, _, shard)| Some((*node, (*shard)?))).collect();
        let nodes = with(false);
        let damaged = with(true);
        let names = record.names.into_iter().filter(|(_, name)| name.replicas > 0);
        let (names, named_ms) = names
            .map(|(name, state)| ((name.clone(), state.replicas), (name, state.changed_ms)))
            .unzip();
        let Record { hash, bytes, is_folder, team, cold, .. } = record;
        let cold = cold.map(|cold| cold.cold_store.location);
        BlobInfo { hash, bytes, is_folder, names, nodes, shards, damaged, named_ms, team, cold }
    };
    kept.map(info).collect()
}

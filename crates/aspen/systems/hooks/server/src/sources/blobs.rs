//! Events about blobs. Each node keeps its own records of blobs, and there is no history of them. So the leader
//! lists the blobs from time to time, and reports the difference to the list in the cursor.
//!
//! Invariant: a blob counts as deleted only if every node has answered.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::large;
use aspen_hooks::{EventType, Pattern};
use aspen_part::Site;
use net_blobs::BlobHash;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::event::{Event, Origin};
use crate::feed::{Feed, damaged};
use crate::limits::MAX_WATCHED_BLOBS;
use crate::rows::SourcePosition;
use crate::{ApiResult, unavailable};

/// The shortest time between two lists.
const PAUSE: Duration = Duration::from_secs(2);
/// A pause is at least this many times as long as its list took, so that a cluster with many blobs is not kept
/// busy.
const PAUSE_FACTOR: u32 = 50;

/// The blobs that a hook watches.
struct Listing {
    /// The data of the event that reports each blob.
    blobs: BTreeMap<BlobHash, Value>,
    /// Whether every node has answered.
    is_complete: bool,
}

async fn list(site: &Site, pattern: &Pattern) -> ApiResult<Listing> {
    let listed = site.blobs.list().await;
    let (all, silent) =
        listed.map_err(|error| unavailable(format!("cannot list the blobs: {error}")))?;
    // Large values of keys and jobs are blobs too. The hook's own jobs could store them.
    let is_watched = |name: &String| name != large::NAME && pattern.matches(name);
    let blobs = all.into_iter().filter_map(|blob| {
        let names: Vec<String> = blob.names.into_keys().filter(is_watched).collect();
        let data =
            || json!({ "hash": blob.hash.to_string(), "names": names, "size_bytes": blob.bytes });
        (!names.is_empty()).then(|| (blob.hash, data()))
    });
    Ok(Listing { blobs: blobs.collect(), is_complete: silent.is_empty() })
}

fn to_position(hashes: Vec<BlobHash>) -> ApiResult<SourcePosition> {
    if hashes.len() > MAX_WATCHED_BLOBS {
        let text = format!(
            "a hook watches at most {MAX_WATCHED_BLOBS} blobs, and {} match; use a longer prefix",
            hashes.len()
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    Ok(SourcePosition::Blobs { hashes })
}

pub(super) async fn end(site: &Site, names: &Pattern) -> ApiResult<SourcePosition> {
    to_position(list(site, names).await?.blobs.into_keys().collect())
}

pub(super) async fn follow(mut feed: Feed, names: &Pattern) -> ApiResult<Infallible> {
    loop {
        let started = Instant::now();
        let listing = list(&feed.site, names).await;
        let pause = PAUSE.max(PAUSE_FACTOR * started.elapsed()).min(30 * PAUSE);
        let reported = async { report(&mut feed, listing?).await }.await;
        if let Err(error) = &reported {
            feed.health.set_problem(Some(error.message.clone()));
        }
        tokio::time::sleep(pause).await;
        reported?;
    }
}

async fn report(feed: &mut Feed, Listing { blobs, is_complete }: Listing) -> ApiResult<()> {
    let SourcePosition::Blobs { hashes: known } = &feed.cursor.position else {
        return Err(damaged());
    };
    let event = |kind: EventType, hash: &BlobHash, data| Event {
        kind,
        origin: Origin::Cluster,
        position: format!("b{}-{hash}", feed.revision),
        subject: Some(hash.to_string().into_bytes()),
        time_ms: feed.site.member.wall().0,
        data,
    };
    let added = blobs.iter().filter(|(hash, _)| known.binary_search(hash).is_err());
    let mut events: Vec<Event> =
        added.map(|(hash, data)| event(EventType::BlobAdded, hash, data.clone())).collect();
    let mut hashes: Vec<BlobHash> = blobs.keys().copied().collect();
    for hash in known.iter().filter(|hash| !blobs.contains_key(hash)) {
        if is_complete {
            events.push(event(EventType::BlobDeleted, hash, json!({ "hash": hash.to_string() })));
        } else {
            hashes.push(*hash);
        }
    }
    let is_unsure = hashes.len() > blobs.len();
    if !events.is_empty() {
        hashes.sort_unstable();
        let position = to_position(hashes)?;
        feed.submit(events).await?;
        feed.save(position).await?;
    }
    let text = "a node does not answer; deleted blobs are reported once it returns or is removed";
    feed.health.set_problem(is_unsure.then(|| text.to_owned()));
    Ok(())
}

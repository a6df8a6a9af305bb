//! Events about members. The store has no history of them, so the cursor has the members that were last
//! reported, and the leader reports the difference.

use std::convert::Infallible;

use aspen_api::MemberId;
use aspen_api::cluster::GetClusterState;
use aspen_hooks::EventType;
use aspen_part::Site;
use serde_json::json;

use crate::ApiResult;
use crate::event::{Event, Origin};
use crate::feed::{Feed, damaged};
use crate::rows::SourcePosition;

async fn members(site: &Site) -> ApiResult<Vec<MemberId>> {
    let state = site.others.ask(&GetClusterState {}).await?;
    Ok(state.nodes.iter().map(|node| node.node_id).collect())
}

pub(super) async fn end(site: &Site) -> ApiResult<SourcePosition> {
    Ok(SourcePosition::Members { members: members(site).await?, leader: site.member.id() })
}

pub(super) async fn follow(mut feed: Feed) -> ApiResult<Infallible> {
    let own = feed.site.member.id();
    loop {
        let change = feed.site.member.members_change();
        let now = members(&feed.site).await?;
        let SourcePosition::Members { members, leader } = &feed.cursor.position else {
            return Err(damaged());
        };
        let event = |kind: EventType, node: &MemberId| Event {
            kind,
            origin: Origin::Cluster,
            position: format!("m{}-{}-{node}", feed.revision, kind as u8),
            subject: Some(b"members".to_vec()),
            time_ms: feed.site.member.wall().0,
            data: json!({ "node_id": node.0 }),
        };
        let added = now.iter().filter(|node| !members.contains(node));
        let removed = members.iter().filter(|node| !now.contains(node));
        let events: Vec<Event> = (added.map(|node| event(EventType::NodeAdded, node)))
            .chain((*leader != own).then(|| event(EventType::LeaderElected, &own)))
            .chain(removed.map(|node| event(EventType::NodeRemoved, node)))
            .collect();
        if !events.is_empty() {
            feed.submit(events).await?;
            feed.save(SourcePosition::Members { members: now, leader: own }).await?;
        }
        feed.health.set_problem(None);
        change.await;
    }
}

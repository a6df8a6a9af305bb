//! Sends the seal key between members. The mesh encrypts it and authenticates the peer.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::service::{BoxFuture, CLIENT, Member};
use aspen_api::{Request, RequestFrame, RequestId, Response, SecretText};
use aspen_secrets::{GetSealKey, KeepSealKey};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream;
use net_node::{CallOptions, MeshNode, NodeId, ServiceName};

use crate::cipher::SecretKey;
use crate::unsealer::Members;

/// Time for a member to answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Members that are asked at the same time.
const AT_ONCE: usize = 8;

/// The other members, as this node knows them.
#[derive(Clone)]
pub(crate) struct MeshMembers {
    pub(crate) mesh: MeshNode,
    pub(crate) member: Arc<dyn Member>,
}

impl MeshMembers {
    async fn send<R: Request>(&self, member: NodeId, request: &R) -> Option<R::Reply> {
        let service = ServiceName::new(CLIENT).ok()?;
        // The frame says that a member asks, and the other one checks that.
        let frame = RequestFrame::passed_on(request, RequestId::NONE);
        let options = CallOptions { deadline: REPLY_TIMEOUT, ..CallOptions::default() };
        let reply = self.mesh.call(member, &service, frame, options).await.ok()?;
        Response::<R::Reply>::decode(reply.body).ok()?.result.ok()
    }

    async fn ask_one(&self, member: NodeId) -> Option<SecretKey> {
        self.send(member, &GetSealKey {}).await?.key?.expose().parse().ok()
    }

    /// Has the other members store a key. For each of them: whether it has a file, or `None` after a failure.
    pub(crate) async fn spread(&self, key: &SecretKey) -> Vec<(NodeId, Option<bool>)> {
        let request = &KeepSealKey { key: SecretText::new(key.to_text().to_string()) };
        let others =
            self.member.member_nodes().into_iter().filter(|member| *member != self.mesh.node_id());
        let asked = others.map(|member| async move {
            (member, self.send(member, request).await.map(|kept| kept.has_file))
        });
        join_all(asked).await
    }
}

impl Members for MeshMembers {
    fn ask<'m>(
        &'m self,
        is_right: &'m (dyn Fn(&SecretKey) -> bool + Send + Sync),
    ) -> BoxFuture<'m, Option<SecretKey>> {
        Box::pin(async move {
            let own = self.mesh.node_id();
            let others = self.member.member_nodes().into_iter().filter(|member| *member != own);
            let asked = others.map(|member| self.ask_one(member));
            let mut answers = stream::iter(asked).buffer_unordered(AT_ONCE);
            while let Some(answer) = answers.next().await {
                if let Some(key) = answer.filter(is_right) {
                    return Some(key);
                }
            }
            None
        })
    }
}

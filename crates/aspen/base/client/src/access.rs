//! Obtains and renews access to a member's mesh services, such as blobs and logs.
//!
//! These services know the client's node identity, but no tokens. So the client shows its token in a request,
//! and repeats the request before the grant expires. If the member fails, the client tries the other members.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::GetMembers;
use aspen_api::{ApiError, ErrorCode, Request};
use net_types::{NodeId, PeerAddr, lock};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::Client;

/// Time until the members are asked again, none of which has agreed.
const RETRY: Duration = Duration::from_millis(500);

/// What a member lets this client do, for as long as this lives.
pub struct Access {
    client: Client,
    address: Arc<Mutex<PeerAddr>>,
    member: watch::Receiver<NodeId>,
    renewal: JoinHandle<()>,
}

impl Drop for Access {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// What to ask for, and how long it lasts after an answer.
struct AccessRequest<R: Request> {
    client: Client,
    request: R,
    ttl_ms: fn(&R::Reply) -> u64,
}

// A derived one needs replies that can be cloned.
impl<R: Request + Clone> Clone for AccessRequest<R> {
    fn clone(&self) -> Self {
        let Self { client, request, ttl_ms } = self;
        Self { client: client.clone(), request: request.clone(), ttl_ms: *ttl_ms }
    }
}

impl Access {
    /// Asks all members and takes the first that agrees. `ttl_ms` reads from the answer how long the access
    /// lasts, in milliseconds.
    pub async fn open<R: Request + Clone>(
        client: &Client,
        request: R,
        ttl_ms: fn(&R::Reply) -> u64,
    ) -> Result<Self, ApiError> {
        let asked = AccessRequest { client: client.clone(), request, ttl_ms };
        let (first, ttl) = asked.open().await?;
        let (tell, member) = watch::channel(first.entity_id.node_id());
        let address = Arc::new(Mutex::new(first));
        let renewal = net_task::spawn(asked.keep(address.clone(), ttl, tell));
        Ok(Self { client: client.clone(), address, member, renewal })
    }

    /// Sends a request to the present member.
    pub async fn send<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        let member = lock(&self.address).clone();
        self.client.send_to(&member, request).await
    }

    /// The member now.
    pub fn member(&self) -> NodeId {
        *self.member.borrow()
    }

    /// The member, and its fallbacks.
    pub fn members(&self) -> watch::Receiver<NodeId> {
        self.member.clone()
    }
}

impl<R: Request + Clone> AccessRequest<R> {
    async fn open(&self) -> Result<(PeerAddr, Duration), ApiError> {
        let members = self.client.send(GetMembers { asker: None }).await?.state.nodes;
        let mut answers = JoinSet::new();
        for member in members.into_iter().filter(|member| member.is_voter) {
            let asked = self.clone();
            let member = member.addr;
            answers.spawn(async move { (asked.ask(&member).await, member) });
        }
        let mut fault = ApiError::new(ErrorCode::ServiceUnavailable, "no member answers");
        while let Some(answer) = answers.join_next().await {
            match answer {
                Ok((Ok(ttl), member)) => return Ok((member, ttl)),
                // Report a refusal rather than a timeout.
                Ok((Err(error), _)) if error.code != ErrorCode::Timeout => fault = error,
                Ok((Err(_), _)) | Err(_) => {}
            }
        }
        Err(fault)
    }

    async fn ask(&self, member: &PeerAddr) -> Result<Duration, ApiError> {
        let node = member.entity_id.node_id();
        let answer = self.client.send_to(member, self.request.clone());
        let answer = self.client.node().while_alive(node, answer).await;
        let silent = || ApiError::new(ErrorCode::Timeout, format!("node {node} does not answer"));
        let reply = answer.unwrap_or_else(|| Err(silent()))?;
        Ok(Duration::from_millis((self.ttl_ms)(&reply)))
    }

    /// Renews the access, and gets it from another member if that fails.
    async fn keep(
        self,
        address: Arc<Mutex<PeerAddr>>,
        mut ttl: Duration,
        tell: watch::Sender<NodeId>,
    ) {
        loop {
            let member = lock(&address).clone();
            let node = member.entity_id.node_id();
            let pause = tokio::time::sleep(ttl / 3);
            if self.client.node().while_alive(node, pause).await.is_some()
                && let Ok(renewed) = self.ask(&member).await
            {
                ttl = renewed;
                continue;
            }
            match self.open().await {
                Ok((member, renewed)) => {
                    ttl = renewed;
                    lock(&address).clone_from(&member);
                    tell.send_replace(member.entity_id.node_id());
                }
                Err(error) => {
                    tracing::debug!(%error, request = R::NAME, "no member gives access");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }
}

//! A follower's session with one member of a source.
//!
//! A link is a node of its own, with a new identity and the guest key of the other mesh. So the other cluster
//! has no session with this cluster's mesh.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use aspen_api::codec::Wire;
use aspen_api::{ApiError, ErrorCode, SecretText, invalid};
use aspen_federation::{Announcement, Contact, Invitation, Relay, Standing};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net_node::{
    EntityId, EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr, RelayPolicy,
    RpcStream,
};
use net_types::limits::MAX_UNARY_BODY_BYTES;
use net_types::lock;
use tokio::time::{sleep, timeout};

use crate::Result;
use crate::limits::{
    ANSWER_TIME, CHUNK_WINDOW, DIAL_STAGGER, DIAL_TIME, MAX_LINK_BYTES, WELCOME_TIME,
};
use crate::protocol::{
    ANSWER, Envelope, METHOD, Meeting, Part, Point, Question, SERVICE, SESSION, Transcript,
    Welcome, forbidden, printable, random, sign, unavailable, verify,
};
use crate::receipts::Receipt;

/// A node that speaks for this cluster. It ends when it is dropped.
struct Socket {
    node: MeshNode,
    cluster: EntityId,
    proof: Bytes,
    letters: AtomicU64,
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let node = self.node.clone();
            runtime.spawn(async move { node.shutdown().await });
        }
    }
}

pub(crate) struct Link {
    socket: Arc<Socket>,
    pub(crate) invitation: Invitation,
    /// The member that was dialled: of the source, or of its relay.
    member: NodeId,
    /// The node that answers for the source.
    peer: NodeId,
    /// See [`Envelope::seen`].
    seen: Mutex<Option<Point>>,
}

/// What a follower tells its source about itself.
pub(crate) struct Greeting {
    pub(crate) announcement: Announcement,
    /// Absent in a preview.
    pub(crate) standing: Option<Standing>,
    pub(crate) receipts: Vec<Receipt>,
}

/// An answer that arrives. Its chunks count only once it has ended without an error.
pub(crate) struct Answer {
    parts: RpcStream<Bytes>,
    transcript: Transcript,
    signer: EntityId,
}

impl Answer {
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        let part = timeout(ANSWER_TIME, self.parts.next()).await.ok().flatten();
        match Part::from_newer(
            part.ok_or_else(|| cut_off("its answer has stopped"))?.map_err(cut_off)?,
        )? {
            Part::Chunk { bytes } => {
                self.transcript.add(&bytes);
                Ok(Some(bytes))
            }
            Part::End { error, signature } => {
                verify(&self.signer, ANSWER, &self.transcript.end(&error), &signature)?;
                error.map_or(Ok(None), |it| {
                    Err(ApiError::new(
                        it.code,
                        format!("the source says: {}", printable(&it.message)),
                    ))
                })
            }
        }
    }

    async fn whole<T: Wire>(mut self) -> Result<T> {
        let mut all = Vec::new();
        while let Some(chunk) = self.next().await? {
            all.extend_from_slice(&chunk);
            if all.len() > MAX_UNARY_BODY_BYTES {
                return Err(forbidden("the source's answer is too long"));
            }
        }
        Ok(T::from_newer(all.into())?)
    }
}

fn cut_off(why: impl ToString) -> ApiError {
    unavailable(format!("the source does not answer: {}", printable(&why.to_string())))
}

fn bind(key: &EntityKeypair, contact: &Contact) -> Result<Socket> {
    let mut ips = contact.members.iter().flat_map(|member| &member.addrs).map(|addr| addr.ip());
    let ip: IpAddr = match (ips.clone().all(|ip| ip.is_ipv4()), ips.all(|ip| ip.is_loopback())) {
        (true, true) => Ipv4Addr::LOCALHOST.into(),
        (true, false) => Ipv4Addr::UNSPECIFIED.into(),
        (false, true) => Ipv6Addr::LOCALHOST.into(),
        (false, false) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let guest_key =
        contact.guest_key[..].try_into().map_err(|_| invalid("the invitation has no guest key"))?;
    let mut config = MeshConfig::new(
        EntityKeypair::from_seed(random()?),
        MeshSecret::new(guest_key),
        (ip, 0).into(),
    );
    (config.endpoint.relay, config.endpoint.max_memory_bytes) = (RelayPolicy::Off, MAX_LINK_BYTES);
    let node = MeshNode::bind(config).map_err(unavailable)?;
    let proof = sign(key, SESSION, &node.entity_id().0);
    Ok(Socket { node, cluster: key.entity_id(), proof, letters: AtomicU64::new(0) })
}

impl Link {
    /// A link to the first member that welcomes this cluster. A refusal is a better error than silence.
    pub(crate) async fn open(
        key: &EntityKeypair,
        invitation: &Invitation,
        seen: Option<Point>,
        own: &Greeting,
    ) -> Result<(Self, Welcome)> {
        let socket = Arc::new(bind(key, &invitation.contact)?);
        let members = &invitation.contact.members;
        let mut attempts = FuturesUnordered::new();
        for (position, member) in (0..).zip(members) {
            let id = member.entity_id.node_id();
            let link = Self {
                socket: socket.clone(),
                invitation: invitation.clone(),
                member: id,
                peer: id,
                seen: Mutex::new(seen),
            };
            attempts.push(async move {
                sleep(DIAL_STAGGER * position).await;
                timeout(WELCOME_TIME, link.dial(member, own)).await.ok().flatten()
            });
        }
        let addrs: Vec<_> =
            members.iter().flat_map(|it| &it.addrs).map(ToString::to_string).collect();
        let mut failure = unavailable(format!(
            "no answer at UDP {}. Check the network. If the source has moved or was restored, follow a new invitation",
            addrs.join(", ")
        ));
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Some(Err(error)) if error.code != ErrorCode::Unauthorized => failure = error,
                Some(done) => return done,
                None => {}
            }
        }
        Err(failure)
    }

    /// `None` without a session.
    async fn dial(mut self, member: &PeerAddr, own: &Greeting) -> Option<Result<(Self, Welcome)>> {
        timeout(DIAL_TIME, self.node().connect(member)).await.ok()?.ok()?;
        if let Some(relay) = &self.invitation.relay {
            let entity_id = match self.meet(relay).await {
                Ok(meeting) => meeting.session,
                Err(error) => return Some(Err(error)),
            };
            self.peer = self
                .node()
                .connect(&PeerAddr { entity_id, addrs: Vec::new(), relays: vec![member.entity_id] })
                .await
                .ok()?;
        }
        Some(self.hello(own).await.map(|welcome| (self, welcome)))
    }

    async fn meet(&self, relay: &Relay) -> Result<Meeting> {
        let meet = Question::Meet { cluster: self.invitation.key, pass: relay.pass.clone() };
        let answer = self.send(self.member, relay.key, meet).await?.whole().await;
        // Only the source can say that a share has ended.
        let meeting: Meeting =
            answer.map_err(|error| unavailable(error.message.replacen("source", "relay", 1)))?;
        // Otherwise the relay could name a session of its own, and read the questions.
        verify(&self.invitation.key, SESSION, &meeting.session.0, &meeting.proof).map(|()| meeting)
    }

    /// Exchanges announcements, and renews the way through a relay.
    pub(crate) async fn hello(&self, own: &Greeting) -> Result<Welcome> {
        let hello = Question::Hello {
            standing: own.standing,
            receipts: own.receipts.clone(),
            announcement: own.announcement.clone(),
        };
        let mut welcome: Welcome = self.ask(hello).await?;
        if let Some(relay) = &self.invitation.relay {
            welcome.contact = self.meet(relay).await?.contact;
        }
        Ok(welcome)
    }

    /// Notes a state of the source. Call it before data of that state is applied.
    pub(crate) fn saw(&self, point: Point) {
        let mut seen = lock(&self.seen);
        *seen = seen.filter(|old| old.revision > point.revision).or(Some(point));
    }

    /// Lets a source that has gone back in time answer, so that its data can be compared.
    pub(crate) fn forget_history(&self) {
        *lock(&self.seen) = None;
    }

    pub(crate) fn node(&self) -> &MeshNode {
        &self.socket.node
    }

    /// Fails once the source is silent.
    pub(crate) async fn silence(&self) -> Result<()> {
        self.node().silence(self.peer).await;
        Err(cut_off("its member is silent"))
    }

    pub(crate) async fn ask<T: Wire>(&self, question: Question) -> Result<T> {
        self.stream(question).await?.whole().await
    }

    pub(crate) async fn stream(&self, question: Question) -> Result<Answer> {
        self.send(self.peer, self.invitation.key, question).await
    }

    async fn send(&self, to: NodeId, signer: EntityId, question: Question) -> Result<Answer> {
        let Socket { node, cluster, proof, letters } = &*self.socket;
        let share = self.invitation.share.clone();
        let number = letters.fetch_add(1, Ordering::Relaxed);
        // A relay must not learn the secret.
        let is_meeting = matches!(question, Question::Meet { .. });
        let secret = if is_meeting {
            SecretText::new(String::new())
        } else {
            self.invitation.secret.clone()
        };
        let seen = *lock(&self.seen);
        let letter = Envelope {
            cluster: *cluster,
            proof: proof.clone(),
            share,
            secret,
            number,
            seen,
            question,
        }
        .to_bytes();
        let parts =
            node.client(SERVICE).at(to).window(CHUNK_WINDOW).server_stream(METHOD, &letter).await;
        Ok(Answer { parts: parts.map_err(cut_off)?, transcript: Transcript::of(&letter), signer })
    }
}

#[cfg(test)]
mod tests;

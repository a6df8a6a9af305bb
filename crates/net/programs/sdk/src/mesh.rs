//! The SDK's operations for listing the nodes of the mesh and their capabilities.

use net_node::caps::{CapabilitySet, Predicate};
use net_node::{EntityId, NodeId, OfferError};

use crate::{Error, ErrorKind, Json, Node, record};

/// The part of the node's offer that the program sets.
const PART: &str = "program";

/// A node of the mesh.
#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    /// Its identity.
    pub identity: String,
    /// Sessions between this node and it; 0 for this node itself.
    pub hops: u64,
    /// Time there, in seconds.
    pub latency: f64,
    /// Where others see it.
    pub addresses: Vec<String>,
}

/// What a node offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The identity of the node.
    pub identity: String,
    /// `available`, `busy`, `draining` or `unhealthy`.
    pub state: String,
    /// What it can do.
    pub tags: Vec<String>,
    /// Further facts, by name.
    pub metadata: Json,
}

record! {
    Member { identity, hops, latency, addresses }
    Offer { identity, state, tags, metadata }
}

fn invalid(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::InvalidArgument, error.to_string())
}

impl From<OfferError> for Error {
    fn from(error: OfferError) -> Self {
        invalid(error)
    }
}

impl Node {
    /// Where other nodes can join this one, for [`Node::connect`].
    pub fn address(&self) -> Result<String, Error> {
        let identity = self.identity();
        let mut addr = self.full_mesh()?.local_addr();
        if addr.ip().is_unspecified() {
            addr.set_ip(std::net::Ipv4Addr::LOCALHOST.into());
        }
        Ok(format!("{identity}@{addr}"))
    }

    /// Joins the mesh of a node by its address, `IDENTITY@HOST:PORT`, and keeps a session with it.
    #[net_task::boxed]
    pub async fn connect(&self, address: &str) -> Result<NodeId, Error> {
        let parsed = address.split_once('@');
        let parsed = parsed.and_then(|(id, host)| Some((id.parse::<EntityId>().ok()?, host)));
        let (entity, host) =
            parsed.filter(|(_, host)| host.rsplit_once(':').is_some()).ok_or_else(|| {
                invalid(format!("invalid address {address:?}"))
                    .with_hint("Use the form IDENTITY@HOST:PORT")
            })?;
        let mesh = self.full_mesh()?;
        mesh.add_peer_at(entity, host.to_owned());
        let peer = entity.node_id();
        let has_session = mesh.until(|mesh| mesh.has_session(peer).then_some(()));
        let connected = tokio::select! {
            connected = tokio::time::timeout(crate::neighbours::CONNECT_TIME, has_session) => connected,
            () = mesh.keep_session(peer) => return Err(Error::closed()),
        };
        connected.map_err(|_| {
            Error::new(ErrorKind::Unavailable, format!("the node at {host} does not answer"))
                .with_hint("Check the address, and that both nodes have the same mesh secret")
        })?;
        if self.kept().peers.insert(peer) {
            let mesh = mesh.clone();
            net_task::spawn(async move { mesh.keep_session(peer).await });
        }
        Ok(peer)
    }

    /// The nodes of the mesh that this one knows, itself included.
    pub fn members(&self) -> Result<Vec<Member>, Error> {
        let member = |member: net_node::MeshMember| Member {
            identity: member.entity.to_string(),
            hops: member.hops.into(),
            latency: member.time.as_secs_f64(),
            addresses: member.addrs.iter().map(ToString::to_string).collect(),
        };
        Ok(self.full_mesh()?.members().into_iter().map(|(_, known)| member(known)).collect())
    }

    /// Tells the mesh what this program can do, in place of what it said before.
    pub fn announce(&self, tags: &[String]) -> Result<(), Error> {
        let set = tags.iter().fold(CapabilitySet::builder(), |set, tag| set.tag(tag));
        let set = set.build().map_err(invalid)?;
        self.mesh()?.declare(PART, set.clone())?;
        self.hardware().replace(&set);
        Ok(())
    }

    /// The nodes that a question matches, such as `hardware.gpu and region=eu`; all without one.
    pub fn find(&self, question: Option<&str>) -> Result<Vec<Offer>, Error> {
        let mesh = self.mesh()?;
        let found = match question {
            Some(question) => mesh.find(&question.parse::<Predicate>().map_err(invalid)?),
            None => mesh.offers(),
        };
        let offer = |known: net_node::Known| {
            let set = &known.offer.capabilities;
            let metadata: serde_json::Map<_, _> =
                set.metadata().map(|(key, value)| (key.to_owned(), value.into())).collect();
            Offer {
                identity: known.entity.to_string(),
                state: known.offer.state.name().to_owned(),
                tags: set.tags().map(|tag| tag.to_string()).collect(),
                metadata: Json::from(&serde_json::Value::Object(metadata)),
            }
        };
        Ok(found.into_iter().map(|(_, known)| offer(known)).collect())
    }
}

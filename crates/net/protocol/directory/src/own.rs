//! Assembles this node's offer from the parts that its components declare.
//!
//! Invariant: the offer always fits in an announcement. A change that would not fit is rejected.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use net_caps::{BadSet, CapabilitySet};
use net_mesh_core::NoRight;
use net_wire::DecodeError;

use crate::{Callers, Offer, State};

/// Why an offer does not change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OfferError {
    /// The node may not do this.
    #[error(transparent)]
    NoRight(#[from] NoRight),
    /// There is more than one announcement takes.
    #[error("the node offers more than an announcement takes: {0}")]
    TooLarge(#[from] DecodeError),
    /// The parts do not fit together.
    #[error(transparent)]
    Set(#[from] BadSet),
    /// The description of a method is invalid.
    #[error("cannot describe {method}: {reason}")]
    Description {
        /// The method.
        method: String,
        /// What is wrong.
        reason: String,
    },
}

/// The offer of this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Own {
    /// Capabilities by who says them: the detection of hardware, the application, its tools.
    pub(crate) parts: BTreeMap<&'static str, Arc<CapabilitySet>>,
    /// Services that are answered here.
    pub(crate) services: BTreeMap<String, Callers>,
    /// A key and a value of metadata for some of these services.
    pub(crate) descriptions: BTreeMap<String, (String, String)>,
    pub(crate) state: State,
    /// Resources that this node holds or waits for, and its numbers.
    pub(crate) claims: BTreeMap<String, u64>,
}

impl Own {
    /// The announcement of it all, empty while there is nothing to say, and the capabilities in it.
    pub(crate) fn encode(&self) -> Result<(Bytes, Arc<CapabilitySet>), OfferError> {
        let is_silent = self.parts.is_empty() && self.services.is_empty() && self.claims.is_empty();
        if is_silent && self.state == State::Available {
            return Ok((Bytes::new(), Arc::default()));
        }
        let mut all = CapabilitySet::builder();
        for part in self.parts.values() {
            all = part.tags().fold(all, |all, tag| all.own_tag(tag));
            all = part.metadata().fold(all, |all, (key, value)| all.metadata(key, value));
        }
        let all = self.services.keys().fold(all, |all, service| all.serves(service));
        let all =
            self.descriptions.values().fold(all, |all, (key, value)| all.metadata(key, value));
        let restricted = self.services.iter().filter(|(_, callers)| !callers.is_all());
        let offer = Offer {
            state: self.state,
            capabilities: Arc::new(all.build()?),
            restricted: restricted.map(|(name, callers)| (name.clone(), callers.clone())).collect(),
            claims: self.claims.clone(),
        };
        Ok((offer.encode()?.into(), offer.capabilities))
    }
}

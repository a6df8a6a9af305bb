//! What a node announces about [`Topic::OFFER`]: `version u8 = 1, state u8, length u16, capabilities, count u8,
//! (name length u8, name, callers).., count u8, (resource length u8, resource, number u64)..`.
//!
//! Invariant: an offer that decodes is within all limits; one of a later version is refused whole, since what
//! it restricts could not be seen.
//!
//! [`Topic::OFFER`]: net_mesh_core::Topic::OFFER

use std::collections::BTreeMap;
use std::sync::Arc;

use net_caps::{CapabilitySet, SERVICE};
use net_mesh_core::{NoRight, Rights, Verb};
use net_types::limits::MAX_ANNOUNCEMENT_BYTES;
use net_wire::{DecodeError, Reader, within};

use crate::Callers;
use crate::limits::{MAX_CLAIMS, MAX_RESTRICTED_SERVICES};

const VERSION: u8 = 1;

/// Whether a node takes work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum State {
    /// It does.
    #[default]
    Available = 0,
    /// It does, but has much to do: others come first.
    Busy = 1,
    /// It finishes what it has and takes nothing new.
    Draining = 2,
    /// Something that it needs is broken.
    Unhealthy = 3,
}

impl State {
    /// Every state.
    pub const ALL: [Self; 4] = [Self::Available, Self::Busy, Self::Draining, Self::Unhealthy];

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Available => "available",
            Self::Busy => "busy",
            Self::Draining => "draining",
            Self::Unhealthy => "unhealthy",
        }
    }

    /// Whether new calls go to the node.
    pub fn takes_calls(self) -> bool {
        matches!(self, Self::Available | Self::Busy)
    }
}

/// What a node offers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    /// Whether it takes work.
    pub state: State,
    /// What it can do; the services and tools that it runs are among its tags.
    pub capabilities: Arc<CapabilitySet>,
    /// Services that not every node may call, by name; none has [`Callers::ALL`].
    pub restricted: BTreeMap<String, Callers>,
    /// Resources that it holds or waits for, each with its number in the line.
    pub claims: BTreeMap<String, u64>,
}

fn write_name(name: &str, out: &mut Vec<u8>) -> Result<(), DecodeError> {
    within("name", name.len(), u8::MAX.into())?;
    out.push(name.len() as u8);
    out.extend_from_slice(name.as_bytes());
    Ok(())
}

fn read_name(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    let len = usize::from(r.u8()?);
    let name = core::str::from_utf8(r.take(len)?);
    name.map(str::to_owned).map_err(|_| DecodeError::BadValue("name"))
}

/// The service that a method belongs to: its name up to the last dot.
pub(crate) fn parent(service: &str) -> Option<&str> {
    service.rsplit_once('.').map(|(parent, _)| parent)
}

impl Offer {
    /// Fails if the offer has a service or a claim that its node has no right to.
    pub fn check(&self, rights: &Rights) -> Result<(), NoRight> {
        let mut names =
            self.capabilities.values(SERVICE).chain(self.claims.keys().map(String::as_str));
        names.try_for_each(|name| rights.check(Verb::Serve, name))
    }

    /// Who may call a service or a method of one, if not every node.
    pub fn callers(&self, service: &str) -> Option<&Callers> {
        self.restricted.get(service).or_else(|| self.restricted.get(parent(service)?))
    }

    /// The body of the announcement. Fails if it would be too long.
    pub fn encode(&self) -> Result<Vec<u8>, DecodeError> {
        within("restricted services", self.restricted.len(), MAX_RESTRICTED_SERVICES)?;
        let capabilities = self.capabilities.to_bytes();
        within("offer", capabilities.len(), MAX_ANNOUNCEMENT_BYTES)?;
        let mut out = vec![VERSION, self.state as u8];
        out.extend_from_slice(&(capabilities.len() as u16).to_le_bytes());
        out.extend_from_slice(&capabilities);
        out.push(self.restricted.len() as u8);
        for (name, callers) in &self.restricted {
            write_name(name, &mut out)?;
            callers.encode(&mut out)?;
        }
        within("claims", self.claims.len(), MAX_CLAIMS)?;
        out.push(self.claims.len() as u8);
        for (resource, number) in &self.claims {
            write_name(resource, &mut out)?;
            out.extend_from_slice(&number.to_le_bytes());
        }
        within("offer", out.len(), MAX_ANNOUNCEMENT_BYTES)?;
        Ok(out)
    }

    /// Reads the body of an announcement.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let version = r.u8()?;
        if version != VERSION {
            return Err(DecodeError::UnknownVersion(version));
        }
        let state = r.u8()?;
        let state = State::ALL.into_iter().find(|known| *known as u8 == state);
        let state = state.ok_or(DecodeError::BadValue("state of an offer"))?;
        let len = usize::from(r.u16()?);
        let capabilities = Arc::new(CapabilitySet::from_bytes(r.take(len)?)?);
        let mut restricted = BTreeMap::new();
        let count = r.u8()?;
        for _ in 0..r.bounded("restricted services", count.into(), MAX_RESTRICTED_SERVICES)? {
            restricted.insert(read_name(&mut r)?, Callers::decode(&mut r)?);
        }
        let mut claims = BTreeMap::new();
        let count = r.u8()?;
        for _ in 0..r.bounded("claims", count.into(), MAX_CLAIMS)? {
            claims.insert(read_name(&mut r)?, r.u64()?);
        }
        r.finish()?;
        Ok(Self { state, capabilities, restricted, claims })
    }
}

#[cfg(test)]
mod tests {
    use net_types::NodeId;

    use super::*;

    #[test]
    fn the_layout_is_pinned_and_damage_is_noticed() {
        let capabilities =
            CapabilitySet::builder().tag("region:eu").serves("echo").build().unwrap();
        let restricted = [
            ("echo".to_owned(), Callers::only([NodeId(5)], [])),
            ("idle".to_owned(), Callers::only([], [])),
        ];
        let offer = Offer {
            state: State::Busy,
            capabilities: Arc::new(capabilities),
            restricted: restricted.into(),
            claims: [("gpu".to_owned(), 3)].into(),
        };
        let bytes = offer.encode().unwrap();
        let capabilities = offer.capabilities.to_bytes();
        let expected = [
            &[1, 1, capabilities.len() as u8, 0],
            &capabilities[..],
            &[2, 4],
            b"echo",
            &[1, 5, 0, 0, 0, 0, 0, 0, 0, 0, 4],
            b"idle",
            &[0, 0],
            &[1, 3],
            b"gpu",
            &[3, 0, 0, 0, 0, 0, 0, 0],
        ];
        assert_eq!(bytes, expected.concat());
        assert_eq!(Offer::decode(&bytes), Ok(offer));
        for len in 0..bytes.len() {
            assert!(Offer::decode(&bytes[..len]).is_err(), "{len} bytes");
        }
        let mut other = bytes.clone();
        other[0] = 2;
        assert_eq!(Offer::decode(&other), Err(DecodeError::UnknownVersion(2)));
        let restricted = [("echo".to_owned(), Callers::ALL)].into();
        let open = Offer { restricted, ..Offer::default() };
        assert_eq!(open.encode(), Err(DecodeError::BadValue("callers")));
    }
}

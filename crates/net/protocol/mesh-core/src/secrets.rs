//! Rotates the mesh secret of a running endpoint.
//!
//! Invariant: a session is closed once the secret of its handshake is no longer accepted.

use net_crypto::{MacKeys, MeshSecrets};
use net_session::CloseReason;
use net_types::{Instant, NodeId, PeerAddr, SessionId};

use crate::session_table::Slot;
use crate::{ConfigError, Endpoint, EndpointConfig};

impl Endpoint {
    /// The secrets that the node knows.
    pub fn secrets(&self) -> &MeshSecrets {
        &self.config.secrets
    }

    /// Whether a peer has a session, whose handshake showed the current secret.
    pub fn has_current_secret(&self, peer: NodeId) -> bool {
        self.live_slot(peer).is_some_and(|slot| slot.secret == self.config.secrets.current)
    }

    /// Whether a session may be a guest's. If the node admits guests, an ended session counts as one.
    pub fn is_guest(&self, session: SessionId) -> bool {
        self.config.admits_guests && self.sessions.by_id(session).is_none_or(|slot| slot.is_guest)
    }

    /// The same for the session in use with a peer.
    pub fn is_guest_peer(&self, peer: NodeId) -> bool {
        self.config.admits_guests && self.live_slot(peer).is_none_or(|slot| slot.is_guest)
    }

    /// Replaces the secrets. Peers whose sessions showed another secret than the current one are dialled again,
    /// and the new sessions take over. Sessions with a secret that is no longer accepted end at once.
    pub fn set_secrets(&mut self, now: Instant, secrets: MeshSecrets) -> Result<(), ConfigError> {
        if secrets == self.config.secrets {
            return Ok(());
        }
        EndpointConfig::check_secrets(&secrets, self.config.allow_open_mesh)?;
        self.config.secrets = secrets;
        let keys = self.config.accepted_keys();
        self.handshakes.own_macs = keys.map(|key| MacKeys::new(&key, &self.entity)).collect();
        self.dial_again(now);
        let old = self.peers_with_old_secret();
        self.end_refused(now);
        for peer in old {
            self.dial_for_secret(now, &peer);
        }
        Ok(())
    }

    /// Where the peers are whose sessions showed another secret than the current one.
    fn peers_with_old_secret(&self) -> Vec<PeerAddr> {
        let live =
            self.peers.iter().filter_map(|(id, peer)| Some((*id, self.sessions.get(peer.live?)?)));
        let old = live
            .filter(|(_, entry)| !entry.is_guest && entry.secret != self.config.secrets.current);
        let addr = |(id, entry): (NodeId, &Slot)| {
            let path = entry.session.path();
            let seen = || PeerAddr::direct(entry.session.peer(), path.addr);
            self.address_of(id).or_else(|| (!path.is_routed).then(seen))
        };
        old.filter_map(addr).collect()
    }

    /// Ends the sessions whose secret is not accepted any more.
    fn end_refused(&mut self, now: Instant) {
        let accepted: Vec<_> = self.config.accepted_keys().collect();
        for slot in self.sessions.slots() {
            let Some(entry) = self.sessions.get(slot) else { continue };
            if !accepted.contains(&entry.secret) {
                self.with_session(now, slot, |s, ctx| s.close(ctx, CloseReason::Disconnected));
            }
        }
    }
}

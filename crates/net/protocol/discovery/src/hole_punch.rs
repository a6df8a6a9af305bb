//! NAT hole punching: upgrades a relayed session to a direct path.
//!
//! A NAT (RFC 4787) admits packets from addresses to which its host has sent. So both ends agree over the
//! relayed session to send to each other's addresses at the same time. Once an address is validated, the
//! session moves there with its streams. Otherwise it stays on the relay.
//!
//! Invariants:
//! - Attempts are few, and back off.
//! - Only valid host addresses are tried. An address that a peer names gets only path challenges of that peer's
//!   session.

use core::net::SocketAddr;

use net_mesh_core::Cx;
use net_types::{SessionId, is_claimable};

use crate::{Discovery, Message};

impl Discovery {
    /// Has the ends of sessions through relays try without them, as far as it is time. True if any do.
    pub(crate) fn meet(&mut self, cx: &mut Cx<'_>) -> bool {
        let due = self.links.take_due_to_hole_punch(cx);
        for session in &due {
            self.propose(cx, *session, false);
        }
        !due.is_empty()
    }

    fn propose(&mut self, cx: &mut Cx<'_>, session: SessionId, is_answer: bool) {
        let Some(link) = self.links.get(session).cloned() else { return };
        let message = Message::Meet { is_answer, addrs: self.own.reachable_at() };
        self.send(cx, session, &link, message.encode().into());
        // Behind two such NATs, neither end can know where the other will be.
        let peer = self.nodes.get(link.peer);
        if !peer.is_some_and(|peer| peer.presence.is_hidden && self.own.is_hidden()) {
            let addrs = peer.map_or(Vec::new(), |peer| peer.presence.addrs.clone());
            self.challenge(cx, session, &addrs);
        }
    }

    /// The peer of a session tries this node without relays.
    pub(crate) fn on_meet(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        is_answer: bool,
        addrs: &[SocketAddr],
    ) {
        if self.links.get(session).is_none_or(|link| link.addr.is_some()) {
            return;
        }
        self.challenge(cx, session, addrs);
        if !is_answer {
            self.propose(cx, session, true);
        }
        let soon = cx.now() + crate::limits::NEIGHBOUR_DIAL_INTERVAL;
        self.maintain_at = Some(self.maintain_at.map_or(soon, |at| at.min(soon)));
    }

    fn challenge(&mut self, cx: &mut Cx<'_>, session: SessionId, addrs: &[SocketAddr]) {
        let has_loopback = self.links.has_loopback();
        for addr in addrs.iter().filter(|addr| is_claimable(**addr, has_loopback)) {
            cx.challenge(session, *addr);
        }
    }
}

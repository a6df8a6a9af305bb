//! A node of the mesh without I/O: the endpoint, with every session, handshake and path behind one
//! UDP port, and the table of protocols that use them.
//!
//! A [`Mesh`] is an endpoint and its [`Protocols`]. It takes the same inputs as the endpoint and gives
//! each message and event to the [`Protocol`] of its subprotocol number.
//!
//! An [`Endpoint`] takes datagrams ([`Endpoint::handle_datagram`]), the passing of time
//! ([`Endpoint::handle_timeout`]) and requests to dial, send and close; it gives datagrams
//! ([`Endpoint::poll_transmit`]), [`Event`]s ([`Endpoint::poll_event`]) and the time at which it
//! wants to be called again ([`Endpoint::next_timeout`]). After any input, drain transmits and
//! events. Time and randomness come from the caller, maps are never iterated in an order that
//! depends on hashing, so equal inputs give equal bytes.
//!
//! Invariants:
//! - A peer's identity comes only from a finished handshake.
//! - A handshake does not disturb a live session before its keys are confirmed.
//! - An unauthenticated packet changes only bounded counters.

mod config;
mod dial;
mod dial_pacer;
mod draining;
mod endpoint;
mod event;
mod handshakes;
pub mod limits;
mod lookup;
mod loop_filter;
mod mesh;
mod neighbours;
mod pacer;
mod peers;
mod protocol;
mod relay;
mod response_cache;
mod rights;
mod routes;
mod secrets;
mod session_table;
mod sessions;
mod timers;
mod transmit;

pub use config::{ConfigError, EndpointConfig, PeerPolicy, RelayPolicy};
pub use dial::DialError;
pub use endpoint::Endpoint;
pub use event::{Event, PeerStatus, Population, SessionPath};
pub use lookup::Lookup;
pub use mesh::{Entry, Mesh, Protocols};
pub use protocol::{Cx, Message, PeerEvent, Protocol, StreamRef};
pub use relay::Relayed;
pub use rights::{NoRight, Rights, Verb};
pub use routes::Route;
pub use transmit::Transmit;

pub use net_session::{
    Class, CloseCause, CloseReason, Counters, DropReason, Event as SessionEvent, OpenError,
    ResetReason, SendError, Stats, StreamCapacity, StreamConfig, StreamEvent, StreamMode,
    Subprotocol, Undelivered,
};
pub use net_wire::Topic;

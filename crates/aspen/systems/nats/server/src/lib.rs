//! A server for stock NATS clients, over TCP, TLS and WebSocket.
//!
//! | NATS | Here |
//! |---|---|
//! | a message | an event with a subject and headers; programs of the cluster see it on a channel |
//! | a stream | the log with the same name |
//! | a consumer | a consumer group of that log |
//! | a bucket | the keys below `nats/BUCKET/` |
//!
//! Each server knows all subscriptions of the cluster, and sends a message only to the servers that need it.
//! A server answers the JetStream requests of its own clients, so they need no routing.
//!
//! The protocol is described at <https://docs.nats.io/reference/reference-protocols/nats-protocol>.
//!
//! Invariants:
//! - The messages of one connection reach each subscriber, and each stream, in their order.
//! - No client waits for another client. A client that reads too slowly is disconnected.
//! - A connection never has more rights than its token.

mod access;
mod channels;
mod connection;
mod index;
mod jetstream;
pub mod limits;
mod links;
mod listener;
mod message;
mod outbox;
mod part;
mod protocol;
mod resumption;
mod router;
mod server;
mod session;
mod websocket;

pub use part::{Settings, part};
pub use websocket::decode_frames;

/// Parses what a client may send, for fuzzing: no input may panic.
pub fn decode_anything(mut bytes: &[u8]) {
    while let Ok(Some((operation, len))) = protocol::parse(bytes) {
        if let protocol::Operation::Publish(message) = operation {
            let _ = message.metadata();
        }
        bytes = &bytes[len..];
    }
}

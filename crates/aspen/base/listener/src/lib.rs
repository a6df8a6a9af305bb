//! Support for a cluster node's TCP listeners, on top of [`net_listener`]:
//! - [`Tls`] loads certificates from PEM files.
//! - [`Credentials`] finds the caller's capability token.
//! - [`Web`] serves the pages of all systems on one HTTP port.
//! - [`websocket`] has the handshake and the frames of a WebSocket.
//! - [`WebPart`] lets a system add pages and listeners to the node.

mod credentials;
pub mod limits;
mod part;
mod refusal;
mod tls;
mod web;
pub mod websocket;

pub use credentials::{Credentials, CredentialsError};
pub use part::{ListenerContext, PartListener, WebPart};
pub use refusal::Refusal;
pub use tls::{ClientAuthority, Tls, TlsError, certificate_clock};
pub use web::{Access, HttpListener, OwnAddress, PageOrigin, Web, WebError, WebServices};

//! The mesh node: a [`net_mesh_core::Mesh`] driven by tokio, one UDP socket and one clock.
//!
//! [`MeshNode`] is the public face of the protocols that every node has, calls, channels and the streams of
//! applications; others are added by [`MeshConfig::protocols`]. One task, the driver, owns the
//! socket: in one turn it reads a batch of datagrams, lets the mesh handle them, polls the handlers
//! of arrived calls once, and writes everything that came of it in one batch. Application calls
//! only change state under a short lock and wake the driver, so concurrent calls leave together.
//!
//! Invariants: of the mesh's crates only this one reads clocks, sockets and the system's random
//! source.

mod access;
mod any;
mod budget;
mod call;
mod channel_names;
mod channels;
mod claims;
mod conditions;
mod config;
mod descriptions;
mod dials;
mod discovery;
mod driver;
#[cfg(test)]
mod faults;
mod handlers;
mod host_name;
mod inbox;
mod lan;
pub mod limits;
mod lookup;
mod metrics;
mod names;
mod networks;
mod node;
mod offers;
mod partitions;
mod reachability;
mod relayed;
mod serve;
mod shared;
mod socket;
pub mod spans;
mod state;
mod stop_signals;
mod stream;
mod stream_table;
mod typed;
mod wall_clock;
mod watch;

// It fixes the features of mio, as net-features does for other packages: core crates must not link mio.
pub use access::MEMBER_HEADER;
pub use any::AnyOptions;
pub use budget::{Budget, Charge, Enforcement};
pub use channels::{Publisher, Subscription};
pub use claims::Claim;
pub use conditions::{NO_MATCH, parse_condition};
pub use config::{BindError, ConnectError, MeshConfig};
pub use descriptions::{Description, MethodSummary};
pub use discovery::{LocalCalls, MeshMember, Suspicion};
pub use host_name::host_name;
pub use lookup::look_up;
use mio as _;
pub use net_placement::{Location, sort_by_rank};
pub use node::MeshNode;
pub use serve::{ECHO, ServeError, ServeHandle};
pub use stop_signals::{StopSignals, is_signal_ignored};
pub use stream::{MeshStream, StreamListener};
pub use stream_table::StreamError;
pub use typed::{
    CallContext, CallEvent, Cancellation, Client, RpcSender, RpcStream, Served, Service, Upload,
};
pub use wall_clock::{WallClock, earliest_wall_clock, set_wall_clock, wall_clock};

pub use net_balancer::{Plan, Routing};
pub use net_channels::{
    Access, ChannelConfig, ChannelName, History, Item, NameError, Pattern, PublishError, Published,
    Reason, RegisterError, SubscribeError, SubscribeOptions,
};
pub use net_crypto::{
    ChainError, EntityKeypair, MeshSecret, MeshSecrets, PermissionToken, Scope, TokenChain,
    TokenError, TokenTerms,
};
pub use net_directory::{
    BadGroup, Callers, DirectoryCounts, Group, Known, Offer, OfferError, State, caps,
};
pub use net_mesh_core::{
    Class, Cx, DialError, Entry, Message, NoRight, PeerEvent, PeerPolicy, PeerStatus, Protocol,
    Protocols, RelayPolicy, ResetReason, Rights, Route, StreamConfig, StreamEvent, StreamMode,
    StreamRef, Subprotocol, Topic, Undelivered, Verb,
};
pub use net_rpc::{
    CallOptions, Codec, HandlerFuture, RpcContext, RpcError, RpcFailure, RpcHandler, RpcReply,
    STOPPING, ServiceName, ServiceNameError, Shape, Status, TraceContext,
};
pub use net_types::{EntityId, NodeId, PeerAddr, SubnetPath, Visibility};
pub use net_wire::envelope::{
    EventHeader, InvalidMetadata, Metadata, SubjectFilter, matches_pattern,
};

//! Remote calls between nodes, without I/O: a protocol of the mesh.
//!
//! [`Rpc`] is the entry of the mesh's table. It registers each own call in [`Calls`] and writes a
//! request; a reply completes the call only when it comes from the session that the call went to. It
//! looks requests up in [`Services`], which admits them or names the status to answer.
//!
//! Invariants: a call ends once; a reply from another session than the one called ends nothing; an
//! admitted request is answered once at most; a call that was given up before it came does not begin; no
//! handler runs and nothing waits in this crate.
//!
//! # Frames of a call
//!
//! A call is a sequence of frames on each side, and the frame's number says whether it is the last of
//! its side (`net_wire::rpc`). A side is open until its last frame, and the call until both sides have
//! ended or the caller cancels. A unary call has one frame a side: REQUEST, then RESPONSE or ERROR.
//! So an entry of [`Calls`] is a call whose request has ended and whose response is open, and an entry
//! of [`Services`] the same call at the server. A frame that a side does not take is counted and
//! dropped, whether its call is unknown, has ended or has one frame a side.
//!
//! Unary frames of one class share one reliable, unordered stream per session ([`rpc_stream`]), so a
//! lost packet delays only the calls in it. A call with chunks has an ordered stream of its own, whose id is
//! the call's, and an end in the tables of both nodes ([`EndId`]). What ends it early is the stream's reset,
//! which overtakes its frames and is repeated until it arrives. Credit for chunks travels on the shared
//! streams, so that a reader who rests on one side does not hold up the other side of its call.

mod calls;
mod chunks;
mod ends;
mod error;
mod handler;
pub mod limits;
mod load;
mod message;
mod min_latency;
mod outgoing;
mod protocol;
mod replies;
mod service;
mod trace;

pub use calls::{Calls, Ended, TableFull};
pub use chunks::{Chunks, Unsent};
pub use ends::EndId;
pub use error::{RpcError, RpcFailure, STOPPING, UPSTREAM};
pub use handler::{HandlerFuture, RpcContext, RpcHandler, RpcReply};
pub use message::{CallOptions, Incoming, Request, Shape, classify, rpc_stream};
pub use outgoing::Outgoing;
pub use protocol::{Arrived, CallCounts, CallResult, ReplyTo, Rpc, Waiter};
pub use service::{Admission, ServiceName, ServiceNameError, Services, TOO_SLOW};
pub use trace::{BadTraceParent, TraceContext};

pub use net_wire::rpc::{Codec, FrameWriter, RequestInfo, Side, Status};
pub use net_wire::{Class, Subprotocol};

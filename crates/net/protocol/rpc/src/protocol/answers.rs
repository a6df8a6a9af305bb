//! Builds the replies and errors for callers: results that fit a frame, refusals, and send failures.

use bytes::Bytes;
use net_mesh_core::SendError;
use net_types::limits::MAX_UNARY_BODY_BYTES;
use net_wire::rpc::Status;

use super::{CallResult, FRAME_OVERHEAD_BYTES};
use crate::{RpcError, RpcFailure, RpcReply, Shape};

/// An answer that a frame takes, in place of one that none does.
#[inline]
pub(super) fn sendable(answer: Result<Bytes, RpcFailure>) -> Result<Bytes, RpcFailure> {
    match &answer {
        Ok(body) | Err(RpcFailure { body, .. }) if body.len() > MAX_UNARY_BODY_BYTES => {
            Err(reply_too_large(body.len()))
        }
        Ok(_) | Err(_) => answer,
    }
}

/// Bytes that an answer has at most, as a frame.
#[inline]
pub(super) fn answer_space(answer: &Result<Bytes, RpcFailure>) -> usize {
    let len = match answer {
        Ok(body) => body.len(),
        Err(f) => f.kind.len() + f.detail.len() + f.body.len(),
    };
    FRAME_OVERHEAD_BYTES + len
}

/// What a caller on this node gets of an answer.
pub(super) fn own_result(answer: Result<Bytes, RpcFailure>) -> CallResult {
    match answer {
        Ok(body) => Ok(RpcReply { body, headers: Vec::new() }),
        Err(RpcFailure { status, kind, detail, body }) => {
            Err(RpcError::answered(status, kind.to_owned(), detail, body))
        }
    }
}

/// The refusal of a call whose caller does not take its replies.
pub(super) fn backlog_refusal() -> RpcFailure {
    let detail = "the caller has too many replies to take";
    RpcFailure::new(Status::BACKPRESSURE, "full", detail)
}

/// The refusal of a call whose service has another shape.
pub(super) fn wrong_shape(called: Shape, served: Shape) -> RpcFailure {
    let detail = format!("a {} call of a {} service", called.label(), served.label());
    RpcFailure::new(Status::NOT_FOUND, "call_shape", detail)
}

/// What a caller gets whose frame was not queued.
pub(super) fn not_sent(error: SendError) -> RpcError {
    match error {
        SendError::Backpressure => RpcError::Backpressure,
        SendError::TooLarge => RpcError::TooLarge(error.to_string()),
        SendError::StreamClosed | SendError::SessionClosed => RpcError::Transport,
    }
}

/// The failure of a call whose answer no frame takes.
fn reply_too_large(len: usize) -> RpcFailure {
    let detail = format!("the reply has {len} bytes; at most {MAX_UNARY_BODY_BYTES} are sent");
    RpcFailure::new(Status::INTERNAL, "reply_too_large", detail)
}

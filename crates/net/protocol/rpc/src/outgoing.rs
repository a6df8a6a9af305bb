//! An outgoing call before a session is chosen for it.

use bytes::Bytes;
use net_types::limits::MAX_UNARY_BODY_BYTES;
use net_wire::rpc::{RequestInfo, encode_headers};

use crate::{CallOptions, Request, RpcError, ServiceName, Shape};

/// A request that is checked and encoded as far as it can be without a session.
pub struct Outgoing<'a> {
    pub(crate) info: RequestInfo,
    pub(crate) headers: Vec<u8>,
    pub(crate) body: &'a Bytes,
    pub(crate) options: &'a CallOptions,
}

impl<'a> Outgoing<'a> {
    /// Fails when the body or the headers are above their limits.
    #[inline]
    pub fn new(
        service: &ServiceName,
        body: &'a Bytes,
        options: &'a CallOptions,
    ) -> Result<Self, RpcError> {
        if body.len() > MAX_UNARY_BODY_BYTES {
            let text = format!("a body of {} bytes; at most {MAX_UNARY_BODY_BYTES}", body.len());
            return Err(RpcError::TooLarge(text));
        }
        let mut headers = Vec::new();
        if !options.headers.is_empty() {
            encode_headers(&options.headers, &mut headers)
                .map_err(|e| RpcError::TooLarge(e.to_string()))?;
        }
        let budget_ms = u32::try_from(options.deadline.as_millis()).unwrap_or(u32::MAX);
        let info = RequestInfo {
            service: service.hash(),
            budget_ms: budget_ms.max(1),
            response_window: 0,
            codec: options.codec,
        };
        Ok(Self { info, headers, body, options })
    }

    /// The request as this node itself gets it.
    pub(crate) fn to_own(&self, shape: Shape, response_window: u32) -> Request {
        let headers = self.options.headers.iter();
        Request {
            shape,
            response_window,
            service: self.info.service,
            budget_ms: self.info.budget_ms,
            codec: self.info.codec,
            headers: headers.map(|(name, value)| (name.clone(), value.clone().into())).collect(),
            body: self.body.clone(),
        }
    }
}

//! What methods say about themselves: shape, version and JSON schemas.
//!
//! A node announces `rpc.METHOD = VERSION SHAPE HASH` as metadata, with `-` for a missing part. The version is
//! first, so that conditions can compare it. A unary method without a description announces nothing. Schemas
//! are too long for announcements: callers fetch them.
//!
//! Invariant: only nodes that may call a method get its schemas.

use std::sync::Arc;

use bytes::Bytes;
use net_directory::Callers;
use net_rpc::{
    CallOptions, HandlerFuture, RpcContext, RpcError, RpcFailure, ServiceName, Shape, Status,
};
use net_types::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::denied;
use crate::limits::{MAX_DESCRIPTION_BYTES, MAX_VERSION_BYTES};
use crate::shared::Shared;
use crate::state::Handler;
use crate::{MeshNode, Verb};

/// The service of every node that answers the name of a method with its description.
const DESCRIBE: &str = "net.describe";

/// The version of a method, and the schemas of its values. The node does not check calls against them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    /// Such as `1.2.0`.
    pub version: Option<String>,
    /// The JSON schema of a request, or null.
    pub request: Value,
    /// The JSON schema of a response, or null.
    pub response: Value,
}

/// A description as JSON, and who may read it.
pub(crate) type Described = (Bytes, Callers);

impl Description {
    /// 16 hex digits that are equal for equal schemas; `None` without schemas.
    pub fn schema_hash(&self) -> Option<String> {
        if self.request.is_null() && self.response.is_null() {
            return None;
        }
        let mut schemas = json!([self.request, self.response]);
        schemas.sort_all_objects();
        let hash = net_crypto::digest(b"net-schemas-v1", &[schemas.to_string().as_bytes()]);
        Some(hash[..8].iter().map(|byte| format!("{byte:02x}")).collect())
    }

    /// Its JSON, or why it is invalid.
    pub(crate) fn encode(&self) -> Result<Bytes, String> {
        let is_version = |text: &str| {
            text.len() <= MAX_VERSION_BYTES
                && text.starts_with(|char: char| char.is_ascii_digit())
                && text.chars().all(|char| char.is_ascii_alphanumeric() || ".-+".contains(char))
        };
        if !self.version.as_deref().is_none_or(is_version) {
            return Err(format!(
                "expected a version such as 1.2.0, of up to {MAX_VERSION_BYTES} bytes"
            ));
        }
        let is_schema = |it: &Value| it.is_object() || it.is_boolean() || it.is_null();
        if !is_schema(&self.request) || !is_schema(&self.response) {
            return Err("a schema must be a JSON object".to_owned());
        }
        let bytes = serde_json::to_vec(self).map_err(|error| error.to_string())?;
        if bytes.len() > MAX_DESCRIPTION_BYTES {
            return Err(format!("its schemas have more than {MAX_DESCRIPTION_BYTES} bytes"));
        }
        Ok(bytes.into())
    }

    /// The value of its metadata.
    pub(crate) fn announcement(&self, shape: Shape) -> String {
        let shape = match shape {
            Shape::Unary => "unary",
            Shape::ServerStream => "server_stream",
            Shape::ClientStream => "client_stream",
            Shape::Duplex => "duplex",
        };
        let version = self.version.as_deref().unwrap_or("-");
        let hash = self.schema_hash();
        format!("{version} {shape} {}", hash.as_deref().unwrap_or("-"))
    }
}

/// What a node announces about one method.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MethodSummary {
    /// See [`Description::version`].
    pub version: Option<String>,
    /// `unary`, `server_stream`, `client_stream` or `duplex`.
    pub shape: String,
    /// See [`Description::schema_hash`].
    pub schema_hash: Option<String>,
}

impl MethodSummary {
    /// The key of a method in the metadata of its node.
    pub fn key(method: &str) -> String {
        format!("rpc.{method}")
    }

    /// Reads the value of this key, which may be missing.
    pub fn read(value: Option<&str>) -> Self {
        let mut words = value.unwrap_or_default().split_whitespace();
        let mut next = || words.next().filter(|word| *word != "-").map(str::to_owned);
        Self {
            version: next(),
            shape: next().unwrap_or_else(|| "unary".to_owned()),
            schema_hash: next(),
        }
    }
}

fn answer(shared: &Shared, context: &RpcContext, method: &str) -> Result<Bytes, RpcFailure> {
    let now = shared.now();
    let mut core = shared.lock();
    core.mesh.endpoint().check_right(context.entity, Verb::Call, method).map_err(|_| denied())?;
    let Some((description, callers)) = core.descriptions.get(method).cloned() else {
        return Err(RpcFailure::new(
            Status::NOT_FOUND,
            "not_described",
            "the node has no description of it",
        ));
    };
    core.admits(now, context.entity, &callers, &context.headers)
        .then_some(description)
        .ok_or_else(denied)
}

/// The service [`DESCRIBE`] and its handler.
pub(crate) fn service(shared: &Arc<Shared>) -> Option<(ServiceName, Handler)> {
    let shared = Arc::downgrade(shared);
    let handler = move |context: RpcContext, body: Bytes| {
        let method = (body.len() <= net_rpc::limits::MAX_SERVICE_NAME_BYTES)
            .then(|| String::from_utf8_lossy(&body));
        let shared = shared.upgrade().ok_or_else(RpcFailure::stopping);
        HandlerFuture::ready(
            shared.and_then(|shared| answer(&shared, &context, &method.unwrap_or_default())),
        )
    };
    Some((ServiceName::new(DESCRIBE).ok()?, Handler::for_all(Arc::new(handler))))
}

impl MeshNode {
    /// Fetches the description of a method, such as `greeter.hello`, from a node that serves it.
    #[net_task::boxed]
    pub async fn description(
        &self,
        peer: NodeId,
        method: &str,
        options: &CallOptions,
    ) -> Result<Description, RpcError> {
        let name = |text: &str| {
            ServiceName::new(text).map_err(|error| RpcError::NoRoute(error.to_string()))
        };
        let options = self.with_membership(peer, &name(method)?, options);
        let reply = self.call(peer, &name(DESCRIBE)?, method.to_owned().into(), options).await?;
        if reply.body.len() > MAX_DESCRIPTION_BYTES {
            return Err(RpcError::BadReply("the description is too long".to_owned()));
        }
        serde_json::from_slice(&reply.body).map_err(|error| RpcError::BadReply(error.to_string()))
    }
}

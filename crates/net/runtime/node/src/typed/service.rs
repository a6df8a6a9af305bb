//! Services whose methods take and return types of the application.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use net_directory::{Callers, OfferError};
use net_rpc::{
    Codec, HandlerFuture, RpcContext, RpcFailure, RpcHandler, ServiceName, ServiceNameError, Shape,
    Side,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::codec::{decode_request, encode};
use super::context::CallContext;
use super::streams::{End, RpcSender, RpcStream};
use super::watch::{Method, Watched};
use crate::limits::MAX_DECODED_AT_ONCE_BYTES;
use crate::shared::Shared;
use crate::{Description, MeshNode, ServeError, ServeHandle};

/// A method that is not served yet.
struct Draft {
    name: Result<ServiceName, ServiceNameError>,
    shape: Shape,
    handler: Box<dyn FnOnce(Arc<Method>) -> Arc<dyn RpcHandler> + Send>,
}

/// The methods of a service, until [`Service::start`] has the node answer them.
///
/// A handler is an async function of the call's context and its request. It runs from the first packet of its
/// call to the end of that, whichever side ends it: a handler without a caller is dropped where it waits.
#[must_use = "the service starts with `start`"]
pub struct Service {
    node: MeshNode,
    name: String,
    callers: Callers,
    is_listed: bool,
    runtime: Option<Handle>,
    methods: Vec<Draft>,
    /// By the whole names of the methods.
    descriptions: BTreeMap<String, Description>,
}

/// Serves until it is dropped; calls under way then finish.
#[must_use = "the service stops when this is dropped"]
pub struct Served(
    #[expect(dead_code, reason = "each serves until it is dropped")] Vec<ServeHandle>,
);

impl MeshNode {
    /// A service of this node, whose methods are to be named.
    pub fn service(&self, name: &str) -> Service {
        let node = self.clone();
        let methods = Vec::new();
        Service {
            node,
            name: name.to_owned(),
            callers: Callers::ALL,
            is_listed: true,
            runtime: None,
            methods,
            descriptions: BTreeMap::new(),
        }
    }
}

/// Encodes what a handler returned.
fn answer<T: Serialize>(
    codec: Codec,
    watched: &mut Watched,
    result: Result<T, RpcFailure>,
) -> Result<Bytes, RpcFailure> {
    let answer = result.and_then(|value| encode(codec, &value).map_err(RpcFailure::internal));
    watched.answer(&answer);
    watched.response_bytes = answer.as_ref().map_or(0, Bytes::len);
    answer
}

/// Has a long request decoded by a task of its own: the turn in which it came is that of all packets.
async fn yield_if_large(body: &Bytes) {
    if body.len() > MAX_DECODED_AT_ONCE_BYTES {
        tokio::task::yield_now().await;
    }
}

/// Runs each call as a task of a runtime. The task ends with its call.
fn spawned_on(runtime: Handle, handler: Arc<dyn RpcHandler>) -> Arc<dyn RpcHandler> {
    Arc::new(move |context: RpcContext, body: Bytes| {
        let mut task = JoinSet::new();
        match handler.handle(context, body) {
            HandlerFuture::Later(work) => task.spawn_on(work, &runtime),
            ready @ HandlerFuture::Ready(_) => return ready,
        };
        HandlerFuture::later(async move {
            match task.join_next().await {
                Some(Ok(answer)) => answer,
                // The node counts the panic, and fails this call alone.
                Some(Err(error)) if error.is_panic() => {
                    std::panic::resume_unwind(error.into_panic())
                }
                Some(Err(_)) | None => Err(RpcFailure::stopping()),
            }
        })
    })
}

/// The server's end of a call.
fn end_of(shared: &Weak<Shared>, context: &RpcContext, watched: &Watched) -> Option<End> {
    let traffic = watched.traffic.clone()?;
    let id = context.call.end();
    let side = Side::Server;
    let codec = context.codec;
    Some(End { shared: shared.upgrade()?, id, side, codec, traffic })
}

impl Service {
    /// Lets only some nodes call the service. Without it, all nodes of the mesh may.
    pub fn callers(self, callers: Callers) -> Self {
        Self { callers, ..self }
    }

    /// Tells the mesh nothing of the service: only clients that know this node find it. All of them may call.
    pub fn unlisted(self) -> Self {
        Self { is_listed: false, ..self }
    }

    /// Runs the handlers on another runtime, with the decoding of requests and the encoding of responses. Each
    /// call then changes threads twice, and large messages delay no other service. `None` is the node's
    /// runtime.
    pub fn on(self, runtime: Option<Handle>) -> Self {
        Self { runtime, ..self }
    }

    /// Announces the version and the schemas of one of the methods.
    pub fn describe(mut self, method: &str, description: Description) -> Self {
        self.descriptions.insert(format!("{}.{method}", self.name), description);
        self
    }

    fn add<H: RpcHandler>(
        mut self,
        method: &str,
        shape: Shape,
        handler: impl FnOnce(Arc<Method>) -> H + Send + 'static,
    ) -> Self {
        let name = ServiceName::new(&format!("{}.{method}", self.name));
        let handler = Box::new(move |method| Arc::new(handler(method)) as Arc<dyn RpcHandler>);
        self.methods.push(Draft { name, shape, handler });
        self
    }

    /// Adds a method that answers one request with one response.
    pub fn unary<Q, A, F, R>(self, method: &str, handler: F) -> Self
    where
        Q: DeserializeOwned + 'static,
        A: Serialize + 'static,
        F: Fn(CallContext, Q) -> R + Send + Sync + 'static,
        R: Future<Output = Result<A, RpcFailure>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        self.add(method, Shape::Unary, move |method| {
            move |context: RpcContext, body: Bytes| {
                let mut watched = Watched::new(&method, Shape::Unary, body.len());
                watched.peer = Some(context.peer);
                let codec = context.codec;
                let handler = handler.clone();
                HandlerFuture::later(async move {
                    let working = async move {
                        yield_if_large(&body).await;
                        let request = decode_request(codec, &body)?;
                        drop(body);
                        let (context, _guard) = CallContext::new(context);
                        handler(context, request).await
                    };
                    answer(codec, &mut watched, working.await)
                })
            }
        })
    }

    /// Adds a method that answers one request with a stream. What the handler sends arrives in order; its
    /// return ends the stream.
    pub fn server_stream<Q, A, F, R>(self, method: &str, handler: F) -> Self
    where
        Q: DeserializeOwned + 'static,
        A: Serialize + 'static,
        F: Fn(CallContext, Q, RpcSender<A>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), RpcFailure>> + Send + 'static,
    {
        self.add_streaming(method, Shape::ServerStream, move |context, body, end| {
            let request = decode_request(end.codec, &body)?;
            Ok(handler(context, request, RpcSender::new(end)))
        })
    }

    /// Adds a method that answers a stream of requests with one response.
    pub fn client_stream<Q, A, F, R>(self, method: &str, handler: F) -> Self
    where
        Q: DeserializeOwned + 'static,
        A: Serialize + 'static,
        F: Fn(CallContext, RpcStream<Q>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<A, RpcFailure>> + Send + 'static,
    {
        self.add_streaming(method, Shape::ClientStream, move |context, _, end| {
            Ok(handler(context, RpcStream::new(end, None)))
        })
    }

    /// Adds a method that answers a stream of requests with a stream, at the same time.
    pub fn duplex<Q, A, F, R>(self, method: &str, handler: F) -> Self
    where
        Q: DeserializeOwned + 'static,
        A: Serialize + 'static,
        F: Fn(CallContext, RpcStream<Q>, RpcSender<A>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), RpcFailure>> + Send + 'static,
    {
        self.add_streaming(method, Shape::Duplex, move |context, _, end| {
            Ok(handler(context, RpcStream::new(end.clone(), None), RpcSender::new(end)))
        })
    }

    /// Adds a method whose handler `begin` starts with the end of its call.
    fn add_streaming<A, F, R>(self, method: &str, shape: Shape, begin: F) -> Self
    where
        A: Serialize + 'static,
        F: Fn(CallContext, Bytes, End) -> Result<R, RpcFailure> + Send + Sync + 'static,
        R: Future<Output = Result<A, RpcFailure>> + Send + 'static,
    {
        let shared = Arc::downgrade(&self.node.shared);
        let begin = Arc::new(begin);
        self.add(method, shape, move |method| {
            move |context: RpcContext, body: Bytes| {
                let mut watched = Watched::new(&method, shape, body.len());
                watched.peer = Some(context.peer);
                let codec = context.codec;
                let begin = begin.clone();
                let end = end_of(&shared, &context, &watched).ok_or_else(RpcFailure::stopping);
                HandlerFuture::later(async move {
                    let working = async {
                        yield_if_large(&body).await;
                        let (context, _guard) = CallContext::new(context);
                        begin(context, body, end?)?.await
                    };
                    answer(codec, &mut watched, working.await)
                })
            }
        })
    }

    /// Answers calls from now on, and tells the mesh: clients that know no node of the service find this one
    /// within a second or two. Fails as a whole, and serves none of the methods then.
    pub fn start(self) -> Result<Served, ServeError> {
        let Self { node, callers, is_listed, runtime, methods, mut descriptions, .. } = self;
        let mut handles = Vec::new();
        for draft in methods {
            let name = draft.name?;
            let description = descriptions.remove(name.as_str());
            let method = Arc::new(Method::new(&node.shared.watch, true, name.clone()));
            let mut handler = (draft.handler)(method);
            if let Some(runtime) = &runtime {
                handler = spawned_on(runtime.clone(), handler);
            }
            let handle = if is_listed {
                node.offer_as(name, draft.shape, callers.clone(), handler)?
            } else {
                node.serve_as(name, draft.shape, handler)?
            };
            if let Some(description) = description {
                handle.describe(&description)?;
            }
            handles.push(handle);
        }
        if let Some((method, _)) = descriptions.pop_first() {
            let reason = "the service has no such method".to_owned();
            return Err(OfferError::Description { method, reason }.into());
        }
        Ok(Served(handles))
    }
}

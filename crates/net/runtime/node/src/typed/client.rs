//! [`Client`]: calls the methods of a service with typed requests and responses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use net_directory::caps::Predicate;
use net_rpc::limits::CALL_WINDOW_CHUNKS;
use net_rpc::{CallOptions, Codec, RpcError, RpcReply, ServiceName, Shape, Side, TraceContext};
use net_types::limits::DEFAULT_CALL_DEADLINE;
use net_types::{NodeId, lock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::codec::{decode_reply, encode};
use super::context::CallContext;
use super::streams::{End, OwnCall, RpcSender, RpcStream};
use super::watch::{Method, Watched};
use crate::any::AnyStream;
use crate::{AnyOptions, MeshNode};

/// Maximum number of methods that a client remembers the names of.
const MAX_METHODS: usize = 256;

/// Calls the methods of a service. Cheap to clone; each setting makes another client and leaves this one alone.
///
/// Calls go to any node that answers the service, unless [`Client::at`] names one.
#[derive(Clone)]
pub struct Client {
    node: MeshNode,
    service: Arc<str>,
    methods: Arc<Mutex<BTreeMap<String, Arc<Method>>>>,
    peer: Option<NodeId>,
    options: AnyOptions,
    deadline: Option<Duration>,
    /// When the call ends that these calls are made for.
    until: Option<Instant>,
    window: u32,
    resumes: bool,
}

impl MeshNode {
    /// A client of a service, such as `greeter` with its method `greeter.hello`.
    pub fn client(&self, service: &str) -> Client {
        let call = CallOptions { codec: Codec::MessagePack, ..CallOptions::default() };
        Client {
            node: self.clone(),
            service: service.into(),
            methods: Arc::default(),
            peer: None,
            options: AnyOptions { call, ..AnyOptions::default() },
            deadline: None,
            until: None,
            window: CALL_WINDOW_CHUNKS,
            resumes: false,
        }
    }
}

impl Client {
    /// Calls this node alone.
    pub fn at(mut self, peer: NodeId) -> Self {
        self.peer = Some(peer);
        self
    }

    /// Says how a node of the service is chosen, how often a unary call is tried, and the class and headers of
    /// calls. The deadline and codec in it count for nothing.
    pub fn with(mut self, options: AnyOptions) -> Self {
        let codec = self.options.call.codec;
        let only = options.only.or(self.options.only);
        self.options = AnyOptions { call: CallOptions { codec, ..options.call }, only, ..options };
        self
    }

    /// Calls only nodes that meet a condition. A node that does not refuses with [`NO_MATCH`](crate::NO_MATCH).
    pub fn only(mut self, condition: Predicate) -> Self {
        self.options.only = Some(Arc::new(condition));
        self
    }

    /// Time until a call ends with [`RpcError::Timeout`]. Without it, unary calls have 30 seconds and those
    /// with streams no end.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Sends JSON in place of MessagePack.
    pub fn json(mut self) -> Self {
        self.options.call.codec = Codec::Json;
        self
    }

    /// Adds a header to each call.
    pub fn header(mut self, name: &str, value: impl Into<Vec<u8>>) -> Self {
        self.options.call.headers.push((name.to_owned(), value.into()));
        self
    }

    /// Makes calls part of a trace.
    pub fn trace(mut self, trace: &TraceContext) -> Self {
        trace.set_headers(&mut self.options.call.headers);
        self
    }

    /// Makes calls for another one, which this node answers: they end with it at the latest, and are in its
    /// trace.
    pub fn within(mut self, call: &CallContext) -> Self {
        self.until = self.until.into_iter().chain(call.until).min();
        match call.trace() {
            Some(trace) => self.trace(&trace),
            None => self,
        }
    }

    /// Responses of a stream that may be under way and unread. With 1, the server makes the next one when the
    /// last was read.
    pub fn window(mut self, responses: u32) -> Self {
        self.window = responses;
        self
    }

    /// Says that the service can continue a stream of responses where it broke off
    /// ([`CallContext::resumes_at`]). Such a stream does not end with its node: another one continues it behind
    /// the last response that came. It does so too when its node is silent, or gives no response for
    /// [`Plan::hedge_after`](crate::Plan::hedge_after).
    pub fn resumes(mut self) -> Self {
        self.resumes = true;
        self
    }

    fn method(&self, method: &str) -> Result<Arc<Method>, RpcError> {
        let mut methods = lock(&self.methods);
        if let Some(known) = methods.get(method) {
            return Ok(known.clone());
        }
        // A service without methods has its own name.
        let dot = if method.is_empty() { "" } else { "." };
        let name = ServiceName::new(&format!("{}{dot}{method}", self.service))
            .map_err(|error| RpcError::NoRoute(error.to_string()))?;
        let new = Arc::new(Method::new(&self.node.shared.watch, false, name));
        if methods.len() < MAX_METHODS {
            methods.insert(method.to_owned(), new.clone());
        }
        Ok(new)
    }

    /// The options of a call of a method that begins now.
    fn options(&self, method: &Method, default: Duration) -> Result<AnyOptions, RpcError> {
        let own = self.deadline.unwrap_or(default);
        let left = self.until.map(|until| until.saturating_duration_since(Instant::now()));
        let deadline = left.map_or(own, |left| left.min(own));
        if deadline.is_zero() {
            return Err(RpcError::Timeout);
        }
        let call = match self.peer {
            Some(peer) => self.node.options_at(peer, &method.name, &self.options),
            None => self.options.call.clone(),
        };
        let call = CallOptions { deadline, ..call };
        Ok(AnyOptions { call, ..self.options.clone() })
    }

    /// Calls a method with one request and one response.
    pub async fn call<Q, A>(&self, method: &str, request: &Q) -> Result<A, RpcError>
    where
        Q: Serialize + ?Sized,
        A: DeserializeOwned,
    {
        let method = self.method(method)?;
        let codec = self.options.call.codec;
        let body = encode(codec, request).map_err(RpcError::TooLarge)?;
        let mut watched = Watched::new(&method, Shape::Unary, body.len());
        watched.peer = self.peer;
        let answer = match self.send(&method, body).await {
            Ok(reply) => {
                watched.response_bytes = reply.body.len();
                decode_reply(codec, &reply.body)
            }
            Err(error) => Err(error),
        };
        watched.end(&answer);
        answer
    }

    /// The part of a unary call that is the same for all types.
    async fn send(&self, method: &Method, body: Bytes) -> Result<RpcReply, RpcError> {
        let options = self.options(method, DEFAULT_CALL_DEADLINE)?;
        match self.peer {
            Some(peer) => self.node.call(peer, &method.name, body, options.call).await,
            None => self.node.call_any(&method.name, body, &options).await,
        }
    }

    /// Opens a call with streams.
    #[net_task::boxed]
    async fn open(
        &self,
        method: &str,
        shape: Shape,
        body: Bytes,
    ) -> Result<(End, OwnCall), RpcError> {
        let method = self.method(method)?;
        let mut watched = Watched::new(&method, shape, body.len());
        let opened = async {
            let options = self.options(&method, Duration::MAX)?;
            let call = (&method.name, &body, shape, self.window);
            match self.peer {
                Some(peer) => {
                    Ok((None, peer, self.node.open_call(peer, call, &options.call).await?))
                }
                None => {
                    let call = AnyStream::new(&self.node, call, options, self.resumes);
                    call.open().await.map(|(failover, peer, id)| (Some(failover), peer, id))
                }
            }
        };
        let opened: Result<_, RpcError> = opened.await;
        watched.end(&opened);
        let (failover, peer, id) = opened?;
        watched.begin(peer);
        let end = End {
            shared: self.node.shared.clone(),
            id,
            side: Side::Caller,
            codec: self.options.call.codec,
            traffic: watched.traffic.clone().unwrap_or_default(),
        };
        Ok((end, OwnCall::new(watched, failover)))
    }

    /// Calls a method that answers one request with a stream.
    pub async fn server_stream<Q, A>(
        &self,
        method: &str,
        request: &Q,
    ) -> Result<RpcStream<A>, RpcError>
    where
        Q: Serialize + ?Sized,
        A: DeserializeOwned,
    {
        let body = encode(self.options.call.codec, request).map_err(RpcError::TooLarge)?;
        let (end, call) = self.open(method, Shape::ServerStream, body).await?;
        Ok(RpcStream::new(end, Some(call)))
    }

    /// Calls a method that answers a stream of requests with one response.
    pub async fn client_stream<Q, A>(&self, method: &str) -> Result<Upload<Q, A>, RpcError>
    where
        Q: Serialize,
        A: DeserializeOwned,
    {
        let (end, call) = self.open(method, Shape::ClientStream, Bytes::new()).await?;
        let reply = RpcStream::new(end.clone(), Some(call));
        Ok(Upload { requests: RpcSender::new(end), reply })
    }

    /// Calls a method that answers a stream of requests with a stream, at the same time.
    pub async fn duplex<Q, A>(&self, method: &str) -> Result<(RpcSender<Q>, RpcStream<A>), RpcError>
    where
        Q: Serialize,
        A: DeserializeOwned,
    {
        let (end, call) = self.open(method, Shape::Duplex, Bytes::new()).await?;
        let responses = RpcStream::new(end.clone(), Some(call));
        Ok((RpcSender::new(end), responses))
    }
}

/// A call with a stream of requests and one response. Dropping it cancels the call.
#[must_use = "the call is cancelled when this is dropped"]
pub struct Upload<Q, A> {
    requests: RpcSender<Q>,
    reply: RpcStream<A>,
}

impl<Q: Serialize, A: DeserializeOwned> Upload<Q, A> {
    /// Sends a request; waits while the handler is behind. Fails when the call is over; [`Upload::finish`] then
    /// has its response, if it has one.
    pub async fn send(&mut self, request: &Q) -> Result<(), RpcError> {
        self.requests.send(request).await
    }

    /// Says that these were all, and waits for the response.
    pub async fn finish(self) -> Result<A, RpcError> {
        let Self { requests, mut reply } = self;
        requests.finish();
        let missing = || Err(RpcError::BadReply("the call ended without a response".to_owned()));
        let response = reply.next().await.unwrap_or_else(missing)?;
        // The end follows at once, and makes the call a success.
        reply.next().await.map_or(Ok(response), |next| match next {
            Ok(_) => Err(RpcError::BadReply("the call has a second response".to_owned())),
            Err(error) => Err(error),
        })
    }
}

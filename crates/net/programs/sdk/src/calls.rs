//! Calls of services, with JSON text as requests and responses.
//!
//! Invariants: a call whose future is dropped is cancelled, at the server too; a handler runs as a task of its
//! own and is dropped when its caller is gone.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use net_node::caps::{Predicate, SERVICE};
use net_node::{
    AnyOptions, CallOptions, Callers, Codec, EntityId, HandlerFuture, MeshNode, RpcContext,
    RpcError, RpcFailure, ServeHandle, ServiceName, Status, Verb, parse_condition,
};
use net_types::limits::DEFAULT_CALL_DEADLINE;
use net_types::lock;
use tokio::time::Instant;

use crate::{Error, ErrorKind, Node};

/// Time in which a node that has just started hears of the services of others.
pub(crate) const PROVIDER_TIME: Duration = Duration::from_secs(3);
/// Pause before a call looks for another server.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of different words for refusals that one program may use.
const MAX_CODES: usize = 256;
const TRACE_HEADERS: [&str; 3] = ["traceparent", "tracestate", "baggage"];

/// Calls the methods of a service at any node that serves it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    node: Node,
    service: String,
    timeout: Duration,
    only: Option<Arc<Predicate>>,
    is_idempotent: bool,
    trace: Vec<(String, Vec<u8>)>,
}

/// A call, as its handler gets it.
#[derive(Clone, Debug)]
pub struct Incoming {
    /// The identity of the node that calls.
    pub caller: EntityId,
    /// The request, as JSON text.
    pub request: Bytes,
    /// The caller's W3C headers `traceparent`, `tracestate` and `baggage`.
    pub trace: Vec<(String, String)>,
}

/// The response as JSON text, or why there is none. An error's code reaches the caller.
pub type HandlerResult = Pin<Box<dyn Future<Output = Result<Bytes, Error>> + Send>>;

/// Answers the calls of a method.
pub type Handler = Arc<dyn Fn(Incoming) -> HandlerResult + Send + Sync>;

/// Serves a method until it is dropped. Calls under way then finish.
#[must_use = "the method is served until this is dropped"]
pub struct Served(pub(crate) ServeHandle);

fn name_of(service: &str, method: &str) -> Result<ServiceName, Error> {
    ServiceName::new(&format!("{service}.{method}"))
        .map_err(|error| Error::new(ErrorKind::InvalidArgument, error.to_string()))
}

impl Client {
    /// Sets the time after which a call fails, 30 seconds unless this says more.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Says whether calls may run twice. An idempotent call goes to another server if its server dies.
    #[must_use]
    pub fn idempotent(self, is_idempotent: bool) -> Self {
        Self { is_idempotent, ..self }
    }

    /// Makes calls part of a trace: takes the W3C headers `traceparent`, `tracestate` and `baggage`.
    #[must_use]
    pub fn with_trace(self, headers: Vec<(String, String)>) -> Self {
        let trace = headers.into_iter().filter(|(name, _)| TRACE_HEADERS.contains(&&**name));
        Self { trace: trace.map(|(name, value)| (name, value.into())).collect(), ..self }
    }

    /// Calls only nodes that meet a condition, such as `gpu.memory_gb >= 40`.
    pub fn only(self, condition: &str) -> Result<Self, Error> {
        let only = parse_condition(condition)
            .map_err(|why| Error::new(ErrorKind::InvalidArgument, why))?;
        Ok(Self { only: Some(Arc::new(only)), ..self })
    }

    pub(crate) fn service(&self) -> &str {
        &self.service
    }

    /// A client for calls with several values, once a node is known that serves the method.
    pub(crate) async fn streaming(&self, method: &str) -> Result<net_node::Client, Error> {
        let mesh = self.node.mesh()?;
        let name = name_of(&self.service, method)?;
        self.find(mesh, &name, Instant::now() + self.timeout).await?;
        let options = AnyOptions { only: self.only.clone(), ..AnyOptions::default() };
        Ok(mesh.client(&self.service).json().with(options))
    }

    /// Calls a method. Request and response are JSON text.
    pub async fn call(&self, method: &str, request: Bytes) -> Result<Bytes, Error> {
        let mesh = self.node.mesh()?;
        let name = name_of(&self.service, method)?;
        let end = Instant::now() + self.timeout;
        let mut retry_until = None;
        loop {
            self.find(mesh, &name, end).await?;
            let deadline = end.saturating_duration_since(Instant::now());
            let call = CallOptions {
                deadline,
                codec: Codec::Json,
                headers: self.trace.clone(),
                ..CallOptions::default()
            };
            let mut options = AnyOptions { call, only: self.only.clone(), ..AnyOptions::default() };
            options.plan.is_idempotent = self.is_idempotent;
            let error = match mesh.call_any(&name, request.clone(), &options).await {
                Ok(reply) => return Ok(reply.body),
                Err(error) => error,
            };
            // `call_any` tries the servers that it knows. During a restart, the next one is yet to come.
            let next = Instant::now() + RETRY_PAUSE;
            if !self.may_retry(&error)
                || next >= *retry_until.get_or_insert(end.min(next + PROVIDER_TIME))
            {
                return Err(Error::of_call(name.as_str(), error));
            }
            tokio::time::sleep_until(next).await;
        }
    }

    /// Whether the server has left, and another attempt does no harm.
    fn may_retry(&self, error: &RpcError) -> bool {
        let is_gone = matches!(
            error,
            RpcError::NoRoute(_) | RpcError::ServerError { status: Status::NOT_FOUND, .. }
        );
        let is_interrupted = matches!(
            error,
            RpcError::Transport | RpcError::ServerError { status: Status::CANCELLED, .. }
        );
        is_gone || (is_interrupted && self.is_idempotent)
    }

    /// Waits until a node is known that serves the method.
    async fn find(&self, mesh: &MeshNode, name: &ServiceName, end: Instant) -> Result<(), Error> {
        let right = mesh.check_right(Verb::Call, name.as_str());
        right.map_err(|lack| Error::new(ErrorKind::Denied, lack.to_string()))?;
        let is_served = |_: &MeshNode| {
            let serves = |(_, known): &(_, net_node::Known)| {
                known
                    .offer
                    .capabilities
                    .values(SERVICE)
                    .any(|it| it == name.as_str() || it == self.service)
            };
            let is_met = self.only.as_ref().is_none_or(|only| mesh.find(only).iter().any(serves));
            (is_met && !mesh.providers(name.as_str()).is_empty()).then_some(())
        };
        self.node.heard(end, is_served).await?.ok_or_else(|| {
            let with = self.only.as_ref().map(|only| format!(" with {only}")).unwrap_or_default();
            Error::new(ErrorKind::NotFound, format!("no node{with} serves {}", name.as_str()))
                .with_hint("Start the program that serves it, or check the name")
        })
    }
}

/// The word of a refusal, for as long as the program runs.
fn code_of(error: &Error) -> &'static str {
    static CODES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut codes = lock(&CODES);
    match codes.get(&error.code[..]) {
        Some(known) => known,
        None if error.code.is_empty() || codes.len() >= MAX_CODES => "refused",
        None => {
            let code: &'static str = Box::leak(error.code.clone().into_boxed_str());
            codes.insert(code);
            code
        }
    }
}

pub(crate) fn failure_of(error: Error) -> RpcFailure {
    let status = match error.kind {
        ErrorKind::InvalidArgument => Status::TYPED_BAD_REQUEST,
        ErrorKind::Denied => Status::CAPABILITY_DENIED,
        ErrorKind::Internal => Status::INTERNAL,
        _ => Status::TYPED_HANDLER_ERROR,
    };
    RpcFailure::new(status, code_of(&error), error.message)
}

async fn answer(
    context: RpcContext,
    request: Bytes,
    handler: Handler,
) -> Result<Bytes, RpcFailure> {
    if context.codec != Codec::Json {
        let text = "this service takes JSON. From Rust, call it with Client::json()";
        return Err(RpcFailure::new(Status::TYPED_BAD_REQUEST, "bad_request", text));
    }
    // Languages read it with libraries that may end the program over it.
    if let Err(error) = serde_json::from_slice::<serde::de::IgnoredAny>(&request) {
        let text = format!("the request is not valid JSON: {error}");
        return Err(RpcFailure::new(Status::TYPED_BAD_REQUEST, "bad_request", text));
    }
    let trace = context.headers.iter().filter(|(name, _)| TRACE_HEADERS.contains(&&**name));
    let trace = trace
        .map(|(name, value)| (name.clone(), String::from_utf8_lossy(value).into_owned()))
        .collect();
    handler(Incoming { caller: context.entity, request, trace }).await.map_err(failure_of)
}

impl Node {
    /// Waits for something that other nodes announce, until `end` and no longer than a new node takes to hear
    /// of it.
    pub(crate) async fn heard<T>(
        &self,
        end: Instant,
        look: impl Fn(&MeshNode) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let Ok(mesh) = tokio::time::timeout_at(end, self.entered()).await else { return Ok(None) };
        let end = end.min(Instant::now() + PROVIDER_TIME);
        Ok(tokio::time::timeout_at(end, mesh?.until(look)).await.ok())
    }

    /// A client of a service, such as `greeter` with its method `hello`.
    pub fn client(&self, service: &str) -> Client {
        Client {
            node: self.clone(),
            service: service.to_owned(),
            timeout: DEFAULT_CALL_DEADLINE,
            only: None,
            is_idempotent: false,
            trace: Vec::new(),
        }
    }

    /// Answers the calls of a method of a service, from all nodes of the mesh.
    pub fn serve(&self, service: &str, method: &str, handler: Handler) -> Result<Served, Error> {
        self.announce_hardware()?;
        let calls = self.calls().clone();
        self.serve_at_once(
            service,
            method,
            Arc::new(move |call| {
                let handler = handler.clone();
                let running = calls.enter();
                Box::pin(async move {
                    let _running = running;
                    // The first poll runs on the node's driver task.
                    tokio::task::yield_now().await;
                    handler(call).await
                })
            }),
        )
    }

    /// The same for a handler that begins on the node's driver task: it only hands the call on.
    pub(crate) fn serve_at_once(
        &self,
        service: &str,
        method: &str,
        handler: Handler,
    ) -> Result<Served, Error> {
        let answer = move |context: RpcContext, request: Bytes| {
            HandlerFuture::later(answer(context, request, handler.clone()))
        };
        let name = name_of(service, method)?;
        Ok(Served(self.mesh()?.offer_service(name, Callers::ALL, Arc::new(answer))?))
    }
}

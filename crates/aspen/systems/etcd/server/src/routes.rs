//! Maps the URL paths of gRPC and of the JSON gateway to etcd calls.

use std::collections::HashMap;
use std::sync::Arc;

use aspen_api::service::BoxFuture;
use hyper::Response;

use crate::answer::{Body, Disconnected, ResponseSender, stream, whole};
use crate::session::Session;
use crate::status::Status;
use crate::upload::Upload;
use crate::wire::{Check, Format, Message, Messages};

/// Answers one call.
type Method =
    Box<dyn Fn(Session, Format, Upload) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// The calls that are served.
#[derive(Default)]
pub(crate) struct Routes(HashMap<&'static str, Arc<Method>>);

/// Why a stream ends before the client ends it.
pub(crate) enum End {
    /// The client is gone.
    Gone,
    /// With an error.
    Failed(Status),
}

impl From<Disconnected> for End {
    fn from(_: Disconnected) -> Self {
        Self::Gone
    }
}

impl From<Status> for End {
    fn from(status: Status) -> Self {
        Self::Failed(status)
    }
}

impl Routes {
    fn add(mut self, rpc: &'static str, paths: &[&'static str], method: Method) -> Self {
        let method = Arc::new(method);
        self.0.insert(rpc, method.clone());
        self.0.extend(paths.iter().map(|path| (*path, method.clone())));
        self
    }

    /// Adds a call with one answer. `paths` are its paths in the JSON gateway, without the version.
    pub(crate) fn on<Q: Message, A: Message, F>(
        self,
        rpc: &'static str,
        paths: &[&'static str],
        call: fn(Session, Q) -> F,
    ) -> Self
    where
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        self.on_checked(rpc, paths, |_| Ok(()), call)
    }

    /// The same for a call whose gRPC message is checked before it is decoded.
    pub(crate) fn on_checked<Q: Message, A: Message, F>(
        self,
        rpc: &'static str,
        paths: &[&'static str],
        check: Check,
        call: fn(Session, Q) -> F,
    ) -> Self
    where
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        let method = move |session: Session, format, body| -> BoxFuture<'static, _> {
            Box::pin(async move {
                let answered = async {
                    let request = Messages::new(&session, body, format, check).only().await?;
                    format.write(&call(session.clone(), request).await?)
                };
                let answer = answered.await;
                whole(format, answer, session.take_permits())
            })
        };
        self.add(rpc, paths, Box::new(method))
    }

    /// Adds a call that writes its one answer itself.
    pub(crate) fn on_unbuffered<Q: Message, F>(
        self,
        rpc: &'static str,
        paths: &[&'static str],
        call: fn(Session, Format, Q) -> F,
    ) -> Self
    where
        F: Future<Output = Result<Response<Body>, Status>> + Send + 'static,
    {
        let method = move |session: Session, format, body| -> BoxFuture<'static, _> {
            Box::pin(async move {
                let answered = async {
                    let request = Messages::new(&session, body, format, |_| Ok(())).only().await?;
                    call(session.clone(), format, request).await
                };
                answered.await.unwrap_or_else(|status| whole(format, Err(status), None))
            })
        };
        self.add(rpc, paths, Box::new(method))
    }

    /// Adds a call with a stream of answers.
    pub(crate) fn on_stream<Q: Message, F>(
        self,
        rpc: &'static str,
        paths: &[&'static str],
        call: fn(Session, Messages<Q>, Arc<ResponseSender>) -> F,
    ) -> Self
    where
        F: Future<Output = Result<(), End>> + Send + 'static,
    {
        let method = move |session: Session, format, body| -> BoxFuture<'static, _> {
            let response = stream(format, |answers| async move {
                let answers = Arc::new(answers);
                let node = session.node.clone();
                let requests = Messages::new(&session, body, format, |_| Ok(()));
                let served = tokio::select! {
                    served = call(session, requests, answers.clone()) => served,
                    status = node.stopping() => Err(End::Failed(status)),
                };
                if let Err(End::Failed(status)) = served {
                    answers.fail(status).await;
                }
            });
            Box::pin(core::future::ready(response))
        };
        self.add(rpc, paths, Box::new(method))
    }

    /// Adds calls that another program replaces.
    pub(crate) fn elsewhere(
        mut self,
        instead: &'static str,
        calls: &[(&'static str, &'static str)],
    ) -> Self {
        for (rpc, path) in calls {
            let method = move |_: Session, format, _| -> BoxFuture<'static, _> {
                let refusal = Err(Status::unimplemented(instead));
                Box::pin(core::future::ready(whole(format, refusal, None)))
            };
            self = self.add(rpc, &[path], Box::new(method));
        }
        self
    }

    /// The call at a path.
    pub(crate) fn find(&self, path: &str) -> Option<Arc<Method>> {
        self.0.get(path).cloned()
    }
}

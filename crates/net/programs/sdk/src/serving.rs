//! Serves RPC methods of all four shapes with functions of the SDK's language.
//!
//! A function gets the request, or an object with all requests, then the identity of the caller and, for a
//! method with many responses, an object that sends them. A traced call has its W3C
//! headers as a fourth argument.
//!
//! Invariant: a method is served until it or its node is closed, even if the language drops its handle.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use net_node::caps::CapabilitySet;
use net_node::{CallContext, Description, RpcFailure, RpcSender, RpcStream};
use serde_json::Value as Tree;

use crate::calls::failure_of;
use crate::node::{Kept, Task};
use crate::streaming::{Sender, values};
use crate::{
    Argument, Error, ErrorKind, Function, Handler, Items, Json, Node, Object, Value, operations,
};

/// Something that a node does until this is closed.
pub(crate) struct Serving {
    node: Node,
    number: u64,
}

operations! {
    "Service": Serving as serving {
        close() => {
            let task = serving.node.stop_task(serving.number);
            if let Some(task) = task {
                let mut end = Box::pin(task.end());
                // Languages do not wait for daemons that leave.
                if end.as_mut().now_or_never().is_none() {
                    net_task::spawn(end);
                }
            }
            Ok(())
        };
    }
}

impl Serving {
    pub(crate) fn start(node: &Node, work: Task) -> Arc<Self> {
        let number = Kept::add(&mut node.kept(), work);
        node.is_needed();
        Arc::new(Self { node: node.clone(), number })
    }
}

/// The JSON text of a function's result.
pub(crate) fn json_of(value: Value) -> Result<Json, Error> {
    match value {
        Value::Null => Ok(Json(Bytes::from_static(b"null"))),
        value => Json::read(value)
            .ok_or_else(|| Error::new(ErrorKind::Internal, "the function returned no JSON")),
    }
}

/// The part of a program that serves methods, as the node knows it.
const SERVICES: &str = "services";

fn unary(function: Arc<dyn Function>) -> Handler {
    Arc::new(move |call| {
        let mut arguments = vec![Value::Json(call.request), call.caller.to_string().into()];
        if !call.trace.is_empty() {
            arguments.extend([
                Value::Null,
                Json::from(&call.trace.into_iter().collect::<Tree>()).into(),
            ]);
        }
        let work = function.call(arguments);
        Box::pin(async move { Ok(json_of(work.await?)?.0) })
    })
}

fn tree_of(value: Value) -> Result<Tree, RpcFailure> {
    json_of(value).and_then(|json| json.parse()).map_err(failure_of)
}

impl Node {
    fn serve_one(
        &self,
        service: &str,
        (method, shape, function): (String, String, Arc<dyn Function>),
        description: Option<Description>,
    ) -> Result<Box<dyn Send>, Error> {
        let function = self.calls().track(function);
        if shape == "unary" {
            let served = self.serve_at_once(service, &method, unary(function))?;
            description.iter().try_for_each(|it| served.0.describe(it))?;
            return Ok(Box::new(served));
        }
        let name = format!("{service}.{method}");
        let new = self.mesh()?.service(service);
        let new = description.into_iter().fold(new, |new, it| new.describe(&method, it));
        let new = match &shape[..] {
            "server_stream" => new.server_stream(
                &method,
                move |context: CallContext, request: Tree, half: RpcSender<Tree>| {
                    let sender = Sender::new(half, name.clone());
                    let request = Json::from(&request).into();
                    let caller = context.entity.to_string().into();
                    let work = function.call(vec![request, caller, Value::Object(sender.clone())]);
                    async move {
                        let done = work.await.map(drop).map_err(failure_of);
                        sender.finish().await;
                        done
                    }
                },
            ),
            "client_stream" => {
                new.client_stream(&method, move |context: CallContext, half: RpcStream<Tree>| {
                    let requests: Arc<dyn Object> = Items::new(values(half, name.clone()));
                    let caller = context.entity.to_string().into();
                    let work = function.call(vec![Value::Object(requests), caller]);
                    async move { work.await.map_err(failure_of).and_then(tree_of) }
                })
            }
            "duplex" => new.duplex(
                &method,
                move |context: CallContext, requests: RpcStream<Tree>, half: RpcSender<Tree>| {
                    let sender = Sender::new(half, name.clone());
                    let requests: Arc<dyn Object> = Items::new(values(requests, name.clone()));
                    let caller = context.entity.to_string().into();
                    let arguments =
                        vec![Value::Object(requests), caller, Value::Object(sender.clone())];
                    let work = function.call(arguments);
                    async move {
                        let done = work.await.map(drop).map_err(failure_of);
                        sender.finish().await;
                        done
                    }
                },
            ),
            _ => {
                let message = format!("{name}: no shape of calls {shape:?}");
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
        };
        Ok(Box::new(new.start()?))
    }

    /// Serves methods, each with its name, its shape and its function.
    pub(crate) fn serve_all(
        &self,
        service: &str,
        methods: Vec<(String, String, Arc<dyn Function>)>,
        mut descriptions: BTreeMap<String, Description>,
    ) -> Result<Arc<Serving>, Error> {
        // The mesh hears of all methods at once: a caller that knows one of them may call the others.
        let mesh = self.mesh()?;
        mesh.wait_for(SERVICES);
        let served = methods.into_iter().map(|method| {
            let description = descriptions.remove(&method.0);
            self.serve_one(service, method, description)
        });
        let served = served.collect::<Result<Vec<_>, Error>>();
        let served = served.and_then(|served| self.announce_hardware().map(|()| served));
        let declared = mesh.declare(SERVICES, CapabilitySet::default());
        declared.map_err(|error| Error::new(ErrorKind::InvalidArgument, error.to_string()))?;
        let served = served?;
        Ok(Serving::start(self, Task::Plain(Box::new(served))))
    }
}

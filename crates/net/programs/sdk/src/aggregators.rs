//! The SDK's operations for reading subnet summaries from aggregators.
//!
//! Invariant: the program names the aggregator that it trusts, because any node can claim to be one.

use net_aggregator::{Change, kinds};
use net_node::NodeId;
use serde::Serialize;

use crate::{Error, ErrorKind, Json, Node, operations};

/// All aggregators, as one of them answers for them.
pub(crate) struct Aggregators {
    node: Node,
    asked: NodeId,
}

impl Node {
    pub(crate) async fn aggregators(&self, address: &str) -> Result<Aggregators, Error> {
        Ok(Aggregators { node: self.clone(), asked: self.connect(address).await? })
    }
}

impl Aggregators {
    async fn ask(
        &self,
        service: &str,
        method: &str,
        request: &(impl Serialize + Sync),
    ) -> Result<Json, Error> {
        let client = self.node.mesh()?.client(service).at(self.asked).json();
        let answer = client.call(method, request).await.map_err(|error| {
            let error = Error::of_call(service, error);
            let kind = match &error.code[..] {
                kinds::UNKNOWN_TEMPLATE | kinds::UNKNOWN_GROUP => ErrorKind::NotFound,
                kinds::DUPLICATE_GROUP => ErrorKind::Conflict,
                _ => error.kind,
            };
            Error { kind, ..error }
        });
        answer.map(|answer: serde_json::Value| Json::from(&answer))
    }
}

operations! {
    "Aggregators": Aggregators as own {
        list() => own.ask("aggregator", "groups", &()).await;
        show(group: String) => own.ask("aggregator", "summary", &group).await;
        create(group: String, template: String, replicas: usize) => {
            own.ask("aggregator-control", "spawn", &Change { group, template, replicas }).await
        };
        scale(group: String, replicas: usize) => {
            let change = Change { group, template: String::new(), replicas };
            own.ask("aggregator-control", "scale", &change).await
        };
        remove(group: String) => own.ask("aggregator-control", "remove", &group).await.map(drop);
    }
}

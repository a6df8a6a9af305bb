//! The table of operations that SDK languages can call on a node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;

use crate::aggregators::Aggregators;
use crate::blobs::OpenBlobs;
use crate::collections::{OpenMemories, OpenTasks};
use crate::consumers::OpenConsumer;
use crate::daemons::{InputEvent, OpenDaemons};
use crate::limits::DRAIN_TIMEOUT;
use crate::logs::{LogEvent, OpenLog};
use crate::serving::Serving;
use crate::streaming::{Sender, Uploading};
use crate::{
    Blob, Class, Client, Error, Event, Function, Items, Json, Listed, Member, Memory, Metadata,
    Node, Offer, Operator, Record, Subscription, Task, Value, operations,
};

impl From<net_node::EntityId> for Value {
    fn from(identity: net_node::EntityId) -> Self {
        Self::Text(identity.to_string())
    }
}

fn events(events: Subscription) -> Arc<Items> {
    Items::new(stream::unfold(events, |mut events| async {
        Some((events.next().await.transpose()?, events))
    }))
}

impl Node {
    fn client_for(&self, service: &str, only: Option<String>) -> Result<Client, Error> {
        only.iter().try_fold(self.client(service), |client, only| client.only(only))
    }
}

operations! {
    "Node": Node as node {
        identity() => Ok(node.identity());
        address() => node.address();
        connect(address: String) => node.connect(&address).await.map(drop);
        members() => node.members();

        publish(channel: String, event: Bytes, metadata: Metadata) => {
            node.publish_with(&channel, &metadata, &[event]).await
        };
        publish_many(channel: String, events: Vec<Bytes>, metadata: Metadata) => {
            node.publish_with(&channel, &metadata, &events).await
        };
        subscribe(channel: String, subject: Option<String>, group: Option<String>) => {
            node.subscribe_with(&channel, subject.as_deref(), group.as_deref()).await.map(events)
        };

        call(
            service: String,
            method: String,
            request: Json,
            timeout: Option<Duration>,
            only: Option<String>,
            idempotent: Option<bool>,
            trace: Option<Vec<(String, String)>>,
        ) => {
            let client = timeout.into_iter().fold(node.client_for(&service, only)?, Client::with_timeout);
            let client = client.with_trace(trace.unwrap_or_default());
            client.idempotent(idempotent == Some(true)).call(&method, request.0).await.map(Json)
        };
        call_stream(service: String, method: String, request: Json, only: Option<String>) => {
            node.client_for(&service, only)?.stream(&method, &request).await
        };
        upload(service: String, method: String, only: Option<String>) => {
            node.client_for(&service, only)?.upload(&method).await
        };
        duplex(service: String, method: String, only: Option<String>) => {
            let (requests, responses) = node.client_for(&service, only)?.duplex(&method).await?;
            Ok(vec![Value::from(requests), responses.into()])
        };
        serve(
            service: String,
            methods: Vec<(String, String, Arc<dyn Function>)>,
            descriptions: Option<Json>,
        ) => {
            let descriptions = descriptions.map(|json| json.parse()).transpose()?;
            node.serve_all(&service, methods, descriptions.unwrap_or_default())
        };

        serve_tools(tools: Vec<(Json, Arc<dyn Function>)>) => node.serve_tools(tools);
        tools(provider: Option<String>) => node.tools(provider).await;
        call_tool(name: String, arguments: Json) => node.call_tool(&name, &arguments).await;
        follow_tool(name: String, arguments: Json) => node.follow_tool(&name, &arguments).await;

        announce(tags: Vec<String>) => node.announce(&tags);
        find(question: Option<String>) => node.find(question.as_deref());

        log(name: String, replicas: Option<usize>, keep: Option<Duration>) => {
            OpenLog::new(&node, &name, replicas, keep).map(Arc::new)
        };
        logs() => {
            let mut names = node.logs().await?.names().await?;
            names.retain(|name| !name.starts_with("sys/"));
            Ok(names)
        };
        remove_log(name: String) => {
            node.logs().await?.remove(&name).await?;
            Ok(())
        };
        tasks() => Ok(Arc::new(OpenTasks(node.db()?)));
        memories() => Ok(Arc::new(OpenMemories(node.db()?)));
        blobs() => Ok(Arc::new(OpenBlobs(Node::clone(&node))));

        host_daemons(kinds: Vec<(String, Arc<dyn Function>)>, timeout: Option<Duration>) => {
            node.host_classes(kinds, timeout)
        };
        daemons() => Ok(Arc::new(OpenDaemons(Node::clone(&node))));

        aggregators(address: String) => node.aggregators(&address).await.map(Arc::new);
        operator(identity: Option<String>, program: Option<String>) => {
            node.operator(identity, program).map(Arc::new)
        };

        close(grace: Option<Duration>) => {
            node.close_within(grace.unwrap_or(DRAIN_TIMEOUT)).await;
            Ok(())
        };
    }
}

/// Classes for operators. The packages for Python and TypeScript have them.
pub const OPERATOR_CLASSES: [&Class; 2] = [Operator::CLASS, Aggregators::CLASS];

/// The classes of this crate that languages see, and the records with their fields.
pub fn surface() -> (Vec<&'static Class>, Vec<(&'static str, &'static [&'static str])>) {
    fn record<T: Record>() -> (&'static str, &'static [&'static str]) {
        (T::NAME, T::FIELDS)
    }
    let classes = vec![
        Node::CLASS,
        Items::CLASS,
        Sender::CLASS,
        Uploading::CLASS,
        Serving::CLASS,
        OpenLog::CLASS,
        OpenConsumer::CLASS,
        OpenTasks::CLASS,
        OpenMemories::CLASS,
        OpenBlobs::CLASS,
        OpenDaemons::CLASS,
    ];
    let records = vec![
        record::<Event>(),
        record::<LogEvent>(),
        record::<Task>(),
        record::<Memory>(),
        record::<Blob>(),
        record::<InputEvent>(),
        record::<Member>(),
        record::<Offer>(),
    ];
    (classes, records)
}

//! The table of operations that SDK languages can call on a node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;

use crate::aggregators::Aggregators;
use crate::blobs::OpenBlobs;
use crate::daemons::OpenDaemons;
use crate::limits::DRAIN_TIMEOUT;
use crate::logs::{OpenLog, OpenMemories, OpenTasks};
use crate::serving::Serving;
use crate::streaming::{Sender, Uploading};
use crate::{
    Blob, Class, Client, Error, Event, Function, InputEvent, Items, Json, Listed, LogEvent, Member,
    Memory, Node, Offer, Operator, Record, Subscription, Task, Value, operations, record,
};

record! {
    Event { channel, data, publisher, sequence, lost }
}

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

        publish(channel: String, event: Bytes) => node.publish(&channel, &event).await;
        publish_many(channel: String, events: Vec<Bytes>) => {
            node.publish_many(&channel, &events).await
        };
        subscribe(channel: String) => node.subscribe(&channel).await.map(events);

        call(
            service: String,
            method: String,
            request: Json,
            timeout: Option<Duration>,
            only: Option<String>,
            idempotent: Option<bool>,
        ) => {
            let client = timeout.into_iter().fold(node.client_for(&service, only)?, Client::with_timeout);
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

        log(name: String, replicas: Option<u64>) => node.log(&name, replicas).await.map(Arc::new);
        logs() => node.log_names().await;
        remove_log(name: String) => {
            node.logs()?.remove(&name).await?;
            Ok(())
        };
        tasks() => Ok(Arc::new(OpenTasks(node.db()?)));
        memories() => Ok(Arc::new(OpenMemories(node.db()?)));
        blobs() => Ok(node.open_blobs());

        host_daemons(kinds: Vec<(String, Arc<dyn Function>)>, timeout: Option<Duration>) => {
            node.host_daemons(kinds, timeout)
        };
        daemons() => node.daemons().map(Arc::new);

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

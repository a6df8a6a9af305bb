//! Daemons: programs with a state, which move between the nodes that can run them.
//!
//! A language has a class for each kind of daemon. Its function gets `[operation, instance, argument]`:
//! `process` with an [`InputEvent`] returns a list of outputs, `snapshot` returns the state as JSON, `restore`
//! gets it, and `drop` ends the instance. An instance begins with the first operation that names it.
//!
//! Invariants:
//! - An instance has one call at a time, unless that call has timed out.
//! - Every failure is a crash, also that of a program that stops. Only the code [`DROP_EVENT`] drops an event.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net_daemon::{DaemonError, Event, MeshDaemon, Outputs};
use net_daemons::{DaemonInfo, Daemons, DaemonsError, Factory, NewDaemon, NewFork};
use net_node::NodeId;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::calls::PROVIDER_TIME;
use crate::collections::seconds;
use crate::limits::DAEMON_CALL_TIMEOUT;
use crate::serving::{Serving, json_of};
use crate::{
    Argument, Error, ErrorKind, Function, Json, Node, Record, Value, metadata, operations,
};

/// The code of the error by which `process` drops its event.
const DROP_EVENT: &str = "DROP_EVENT";

/// The record for an event of a log that a daemon reads.
pub(crate) struct InputEvent;

impl Record for InputEvent {
    const NAME: &str = "InputEvent";
    const FIELDS: &[&str] = &["input", "sequence", "data", "time", "subject", "headers", "key"];
}

impl From<DaemonsError> for Error {
    fn from(error: DaemonsError) -> Self {
        let kind = match error {
            DaemonsError::NotFound(_) => ErrorKind::NotFound,
            DaemonsError::Exists(_) | DaemonsError::Needed(_) => ErrorKind::Conflict,
            DaemonsError::Denied(_) => ErrorKind::Denied,
            DaemonsError::Invalid(_) => ErrorKind::InvalidArgument,
            DaemonsError::Unavailable(_) => ErrorKind::Unavailable,
        };
        Self::new(kind, error.to_string())
    }
}

/// A daemon whose class is in a language.
struct Foreign {
    function: Arc<dyn Function>,
    number: u64,
    runtime: Handle,
    timeout: Duration,
    /// The last fields of the next event.
    metadata: Vec<Value>,
}

impl Foreign {
    fn new(function: Arc<dyn Function>, runtime: Handle, timeout: Duration) -> Self {
        static LAST: AtomicU64 = AtomicU64::new(0);
        Self {
            function,
            number: LAST.fetch_add(1, Ordering::Relaxed),
            runtime,
            timeout,
            metadata: Vec::new(),
        }
    }

    fn work(&self, operation: &str, argument: Value) -> crate::Work {
        self.function.call(vec![Value::List(vec![operation.into(), self.number.into(), argument])])
    }

    /// Waits for the language. Daemons run on threads for work that takes long.
    fn call(&self, operation: &str, argument: Value) -> Result<Value, DaemonError> {
        let work = self.work(operation, argument);
        let limit = self.timeout;
        // A task ends with its runtime. A timer on this thread would panic then.
        let task = self.runtime.spawn(async move { tokio::time::timeout(limit, work).await });
        let timed = self.runtime.block_on(task).map_err(|_| "the program of the daemon stops")?;
        let done = timed.map_err(|_| format!("{operation}() has not returned within {limit:?}"))?;
        done.map_err(|error| {
            if error.code == DROP_EVENT {
                DaemonError::DropEvent(error.message)
            } else {
                DaemonError::Crash(error.message)
            }
        })
    }
}

/// The outputs of an event: a list of bytes, or one of JSON whose texts travel as they are.
fn outputs_of(value: Value) -> Option<Vec<Bytes>> {
    let Value::Json(text) = value else { return Vec::<Bytes>::read(value) };
    let outputs: Option<Vec<serde_json::Value>> = serde_json::from_slice(&text).ok()?;
    let bytes = |output: serde_json::Value| match output {
        serde_json::Value::String(text) => text.into(),
        other => other.to_string().into(),
    };
    Some(outputs.unwrap_or_default().into_iter().map(bytes).collect())
}

impl MeshDaemon for Foreign {
    fn on_metadata(&mut self, time_ms: u64, envelope: &[u8]) {
        let (found, _) = net_wire::envelope::open(Bytes::copy_from_slice(envelope));
        self.metadata = vec![seconds(time_ms).into()];
        self.metadata.extend(metadata::fields(found.as_deref()));
    }

    fn process(&mut self, event: &Event<'_>, out: &mut Outputs) -> Result<(), DaemonError> {
        let data = Bytes::copy_from_slice(event.data);
        let mut fields = vec![u64::from(event.input).into(), event.sequence.into(), data.into()];
        fields.append(&mut self.metadata);
        let outputs = outputs_of(self.call("process", Value::Record(InputEvent::NAME, fields))?);
        let outputs = outputs.ok_or("process() must return or yield text, bytes or JSON")?;
        outputs.into_iter().for_each(|output| out.send(output));
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        let state = self.call("snapshot", Value::Null);
        let state = state.and_then(|state| json_of(state).map_err(|error| error.message.into()));
        match state {
            Ok(state) => state.0.into(),
            // The host takes it for a crash, and starts the daemon again with its last state.
            Err(error) => std::panic::resume_unwind(Box::new(error.to_string())),
        }
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DaemonError> {
        self.call("restore", Value::Json(Bytes::copy_from_slice(state))).map(drop)
    }
}

impl Drop for Foreign {
    fn drop(&mut self) {
        self.runtime.spawn(self.work("drop", Value::Null));
    }
}

/// The daemons of the mesh, as languages hold them.
pub(crate) struct OpenDaemons(pub(crate) Node);

impl OpenDaemons {
    /// Creates a daemon. One with the same settings continues: a program that starts again asks for it again.
    async fn run(&self, name: &str, new: NewDaemon) -> Result<(), Error> {
        let daemons = self.0.daemons().await?;
        match daemons.run(name, new.clone()).await {
            Err(DaemonsError::Exists(_)) if daemons.show(name).await?.settings == new => Ok(()),
            Err(error @ DaemonsError::Exists(_)) => Err(Error::from(error).with_hint(format!(
                "Its settings differ: see `aspen daemon show {name}`. Use another name and output, or remove it"
            ))),
            done => Ok(done.map(drop)?),
        }
    }

    /// Finds the identities of nodes by their numbers.
    fn identities(&self) -> impl Fn(u64) -> String {
        let offers = self.0.full_mesh().map(net_node::MeshNode::offers).unwrap_or_default();
        move |node| {
            let known = offers.iter().find(|(id, _)| id.0 == node);
            known.map_or_else(|| NodeId(node).to_string(), |(_, known)| known.entity.to_string())
        }
    }

    async fn why(&self, name: &str) -> Result<Json, Error> {
        let found = self.0.daemons().await?.why(name).await?;
        let mut shown = serde_json::json!(found);
        let identity = self.identities();
        shown["host"] = found.host.map(&identity).into();
        for (at, score) in found.nodes.iter().enumerate() {
            shown["nodes"][at]["node"] = identity(score.node).into();
            shown["nodes"][at]["points"] = score.has_answered.then(|| score.points()).into();
        }
        Ok(Json::from(&shown))
    }

    /// A daemon as JSON, with the identities of its nodes in place of their numbers.
    fn shown(&self, daemon: &DaemonInfo) -> serde_json::Value {
        let identity = self.identities();
        let mut shown = serde_json::to_value(daemon).unwrap_or_default();
        for (field, node) in [("host", daemon.host), ("target", daemon.target)] {
            shown[field] = node.map(&identity).into();
        }
        shown["dropped"] = daemon.dropped.into();
        shown
    }

    /// The node with an identity.
    fn node_of(&self, identity: &str) -> Result<NodeId, Error> {
        let entity = identity.parse::<net_node::EntityId>().map_err(|error| {
            Error::new(
                ErrorKind::InvalidArgument,
                format!("invalid identity {identity:?}: {error}"),
            )
        })?;
        Ok(entity.node_id())
    }
}

operations! {
    "Daemons": OpenDaemons as own {
        run(
            name: String,
            program: String,
            inputs: Vec<String>,
            output: Option<String>,
            requires: Option<String>,
            replicas: Option<u32>,
            standbys: Option<u32>,
            key: Option<String>,
        ) => {
            let replicas = replicas.unwrap_or_default();
            let standbys = standbys.unwrap_or_default();
            own.run(&name, NewDaemon { program, inputs, output, requires, replicas, standbys, key }).await
        };
        fork(parent: String, name: String, program: Option<String>, output: Option<String>) => {
            own.0.daemons().await?.fork(&name, NewFork { parent, program, output }).await.map_err(Error::from)
        };
        lineage(name: String) => {
            let ancestors = own.0.daemons().await?.lineage(&name).await?;
            Ok(Json::from(&serde_json::json!(ancestors)))
        };
        why(name: String) => own.why(&name).await;
        scale(name: String, replicas: u32, standbys: Option<u32>) => {
            own.0.daemons().await?.scale(&name, replicas, standbys).await.map_err(Error::from)
        };
        skip(name: String, event: u64) => own.0.daemons().await?.skip(&name, event).await.map_err(Error::from);
        rewind(name: String, to: Vec<u64>) => own.0.daemons().await?.rewind(&name, to).await.map_err(Error::from);
        unpin(name: String) => own.0.daemons().await?.unpin(&name).await.map_err(Error::from);
        start(name: String) => {
            own.0.daemons().await?.start(&name).await?;
            Ok(())
        };
        stop(name: String) => {
            own.0.daemons().await?.stop(&name).await?;
            Ok(())
        };
        update(name: String, program: String) => {
            own.0.daemons().await?.update(&name, &program).await?;
            Ok(())
        };
        move_to(name: String, identity: String) => {
            let node = own.node_of(&identity)?;
            own.0.daemons().await?.move_to(&name, node).await?;
            Ok(())
        };
        remove(name: String) => {
            own.0.daemons().await?.remove(&name).await?;
            Ok(())
        };
        show(name: String) => {
            let shown = own.0.daemons().await?.show(&name).await?;
            Ok(Json::from(&own.shown(&shown)))
        };
        list() => {
            let listed = own.0.daemons().await?.list().await?;
            let listed = listed.iter().map(|daemon| own.shown(daemon));
            Ok(Json::from(&serde_json::Value::Array(listed.collect())))
        };
    }
}

impl Node {
    /// The daemons of the mesh or of the cluster.
    #[net_task::boxed]
    pub async fn daemons(&self) -> Result<Daemons, Error> {
        if let Some(backend) = self.backend()? {
            return Ok(Daemons::through(backend.node(), backend.gate().await?));
        }
        self.heard(Instant::now() + PROVIDER_TIME, Daemons::find).await?.ok_or_else(|| {
            Error::new(ErrorKind::Unavailable, "no node of the mesh runs daemons").with_hint(
                "Start one with `aspen mesh start`, or give the program that hosts them a storage folder",
            )
        })
    }

    /// Runs daemons of these kinds with the classes of a language.
    pub(crate) fn host_classes(
        &self,
        kinds: Vec<(String, Arc<dyn Function>)>,
        timeout: Option<Duration>,
    ) -> Result<Arc<Serving>, Error> {
        let timeout = timeout.unwrap_or(DAEMON_CALL_TIMEOUT);
        let runtime = Handle::current();
        let factory = |function: Arc<dyn Function>| -> Factory {
            let runtime = runtime.clone();
            Arc::new(move || Box::new(Foreign::new(function.clone(), runtime.clone(), timeout)))
        };
        self.host_kinds(
            kinds.into_iter().map(|(kind, function)| (kind, factory(function))).collect(),
        )
    }
}

//! [`Handle`]: the one object through which a program uses a cluster or a mesh.

use std::ops::Deref;
use std::sync::{Arc, LazyLock};

use aspen_client::Choice;
use net_sdk::{Class, Error, ErrorKind, Listed, Node, Object, StartOptions, Value, Work, refused};

use crate::cluster::invalid;
use crate::{Cluster, backend};

/// Events, calls, logs, files and daemons as a [`Node`] has them, and [`Handle::cluster`] for the rest. Cheap
/// to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    node: Arc<Node>,
    cluster: Option<Arc<Cluster>>,
}

impl Deref for Handle {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

/// Connects to the cluster of `ASPEN_LOGIN`, or to the cluster or mesh of the current context.
#[net_task::boxed]
pub async fn connect() -> Result<Handle, Error> {
    Handle::connect(None, None).await
}

fn needs_cluster(what: &str) -> Error {
    Error::new(ErrorKind::Unavailable, format!("{what} needs a cluster, and this program is in a mesh"))
        .with_code("NEEDS_CLUSTER")
        .with_hint("Keys, locks, queues, jobs, secrets and SQL need one. Start it with `aspen dev`, and use connect()")
}

impl Handle {
    /// Like [`connect`], with the arguments of [`Cluster::connect`].
    #[net_task::boxed]
    pub async fn connect(ticket: Option<&str>, token: Option<&str>) -> Result<Self, Error> {
        if let (Ok(Choice::Context(context)), None) = (Choice::find(ticket, None), token)
            && let Some(options) = context.mesh_options()
        {
            let options: serde_json::Value = serde_json::from_str(&options).map_err(invalid)?;
            if ["node", "secret_file"].iter().any(|name| options[name].is_string()) {
                let message = format!(
                    "programs cannot use the --node or --secret-file of the context {}",
                    context.name()
                );
                return Err(invalid(message).with_hint("Set NET_SECRET_FILE, and use start()"));
            }
            let config_dir = options["config_dir"].as_str().map(Into::into);
            return Self::start(StartOptions { config_dir, ..StartOptions::default() }).await;
        }
        let cluster = Cluster::connect(ticket, token).await?;
        Ok(Self {
            node: Arc::new(backend::node_of(&cluster).await?),
            cluster: Some(Arc::new(cluster)),
        })
    }

    /// Joins the mesh of this machine, or starts one.
    #[net_task::boxed]
    pub async fn start(options: StartOptions) -> Result<Self, Error> {
        Ok(Self { node: Arc::new(Node::start(options).await?), cluster: None })
    }

    /// Keys, locks, queues, jobs and secrets. Fails in a mesh.
    pub fn cluster(&self) -> Result<&Cluster, Error> {
        self.cluster.as_deref().ok_or_else(|| needs_cluster("this"))
    }

    /// Finishes running calls, and ends the connection.
    #[net_task::boxed]
    pub async fn close(&self) {
        self.node.close().await;
        if let Some(cluster) = &self.cluster {
            cluster.close().await;
        }
    }
}

fn has(class: &Class, operation: &str) -> bool {
    class.operations.iter().any(|it| it.name == operation)
}

/// The operations of a node and of a cluster.
pub(crate) static CLASS: LazyLock<Class> = LazyLock::new(|| {
    let further = Cluster::CLASS.operations.iter().filter(|it| !has(Node::CLASS, it.name));
    Class {
        name: "Cluster",
        operations: Vec::leak(Node::CLASS.operations.iter().chain(further).copied().collect()),
    }
});

impl Object for Handle {
    fn class(&self) -> &'static Class {
        &CLASS
    }

    fn call(self: Arc<Self>, operation: &str, arguments: Vec<Value>) -> Work {
        let is_of_cluster = has(Cluster::CLASS, operation);
        match &self.cluster {
            Some(_) if operation == "close" => {
                let drained = self.node.clone().call(operation, arguments);
                // The end continues if the language gives up its wait.
                Box::pin(async move {
                    let ending = net_task::spawn(async move {
                        drained.await?;
                        self.close().await;
                        Ok(Value::Null)
                    });
                    ending.await.unwrap_or(Ok(Value::Null))
                })
            }
            Some(cluster) if is_of_cluster => cluster.clone().call(operation, arguments),
            None if is_of_cluster && !has(Node::CLASS, operation) => {
                refused(needs_cluster(&format!("{operation}()")))
            }
            _ => self.node.clone().call(operation, arguments),
        }
    }
}

//! The live terminal screen of `aspen top`: the tabs of the mesh and, in a cluster, the tabs of the cluster.
//!
//! Invariant: the cluster's tabs do not wait for access to the mesh, so `top` works with any token and in an
//! outage.

use std::cell::RefCell;

use aspen_blobs::{ClusterBlobs, Rights};
use aspen_client::Client;
use aspen_command::{Exit, Failure, Outcome, Session};
use aspen_logs::ClusterLogs;
use aspen_logs_commands::admin::{self as operators, OperatorKey};
use net_commands::attach::Role;
use net_commands::deck::{
    self, DaemonInfo, Detail, List, MeshSource, Model, Operation, Query, Request, Source, View,
};
use net_commands::operators::Signer;
use net_commands::paths::Paths;
use net_commands::{Mesh, Printer};
use net_host::activity::Overview;
use net_redex::Report;
use tokio::sync::{OnceCell, mpsc};

use crate::tabs;

const TOP: View = View::Extra { key: 'T', name: "Top" };
const KEYS: View = View::Extra { key: 'K', name: "Keys" };
const JOBS: View = View::Extra { key: 'J', name: "Jobs" };
const PIPELINES: View = View::Extra { key: 'P', name: "Pipelines" };

type Access = (ClusterLogs, Mesh, Printer);

struct Cluster<'c> {
    client: &'c Client,
    session: &'c Session,
    signer: Signer,
    /// A refusal is kept, since the token stays the same. Other failures are tried again.
    access: OnceCell<Result<Access, Failure>>,
}

const TABS: [View; 4] = [TOP, KEYS, JOBS, PIPELINES];

pub(crate) async fn of_mesh(
    session: &Session,
    paths: &Paths,
    key: &OperatorKey,
    is_live: bool,
) -> Result<Outcome, Failure> {
    let work = async |mesh: &Mesh, printer: &_| {
        let source = MeshSource { mesh, signer: &key.signer_in(paths)? };
        deck::run(mesh, &source, Model::new(&[]), is_live, printer).await
    };
    session.in_mesh(paths, Role::OPERATOR, work).await
}

pub(crate) async fn overview(
    session: &Session,
    key: &OperatorKey,
    is_live: bool,
) -> Result<Outcome, Failure> {
    let cluster = Cluster::new(session, key)?;
    deck::run(&cluster.access().await?.1, &cluster, Model::new(&TABS), is_live, &session.printer())
        .await?;
    Ok(Outcome::written())
}

pub(crate) async fn top(session: &Session, key: &OperatorKey) -> Result<Outcome, Failure> {
    let mut model = Model::new(&TABS);
    model.show(TOP);
    deck::show(&Cluster::new(session, key)?, model).await.map(|()| Outcome::written())
}

impl<'c> Cluster<'c> {
    fn new(session: &'c Session, key: &OperatorKey) -> Result<Self, Failure> {
        Ok(Self {
            client: session.client()?,
            session,
            signer: key.signer()?,
            access: OnceCell::new(),
        })
    }

    async fn access(&self) -> Result<&Access, Failure> {
        let open = || async {
            match operators::open(self.session).await {
                Err(failure) if failure.exit != Exit::Denied => Err(failure),
                opened => Ok(opened),
            }
        };
        let opened = self.access.get_or_try_init(open).await?;
        opened.as_ref().map_err(|refusal| Failure { message: refusal.message.clone(), ..*refusal })
    }

    async fn mesh(&self) -> Result<MeshSource<'_>, String> {
        let (_, mesh, _) = self.access().await.map_err(|failure| failure.message)?;
        Ok(MeshSource { mesh, signer: &self.signer })
    }

    async fn fetch(&self, query: &Query) -> Result<List, Failure> {
        let client = self.client;
        let prefix = query.filter.split_whitespace().next().unwrap_or_default();
        match query.view {
            TOP => crate::top::tab(client, query.width).await,
            KEYS => tabs::keys(client, prefix).await.map_err(|failure| match failure.exit {
                Exit::Denied => Failure::other(
                    "the token may not read all these keys. Type / and a prefix that it allows",
                ),
                _ => failure,
            }),
            JOBS => tabs::jobs(client).await,
            PIPELINES => tabs::pipelines(client, prefix).await,
            View::Blobs => {
                let (_, _, printer) = self.access().await?;
                let blobs = ClusterBlobs::open(client, Rights::Manage).await?;
                deck::blobs(&blobs, query, printer).await
            }
            View::Audit => {
                let (_, mesh, printer) = self.access().await?;
                deck::audit(
                    mesh,
                    operators::deeds(client, &RefCell::default()).await?,
                    query,
                    printer,
                )
                .await
            }
            view => Err(Failure::other(format!("a cluster has no list {view:?}"))),
        }
    }

    async fn act(&self, request: &Request) -> Result<Vec<String>, Failure> {
        // Members may have joined since the screen opened.
        let (_access, mesh, printer) = operators::open(self.session).await?;
        if let Request::Perform(Operation::Drain(node) | Operation::Uncordon(node)) = request
            && let Some(member) =
                mesh.names.values().find(|member| member.entity_id.node_id().0 == *node)
        {
            operators::let_in(self.client, member).await;
        }
        deck::operate(&mesh, &self.signer, request, &printer).await
    }
}

impl Source for Cluster<'_> {
    async fn overview(&self) -> Result<Overview, String> {
        self.mesh().await?.overview().await
    }

    async fn daemon(&self, name: &str) -> Result<DaemonInfo, String> {
        self.mesh().await?.daemon(name).await
    }

    async fn log(&self, id: &str) -> Result<Report, String> {
        self.mesh().await?.log(id).await
    }

    async fn follow(&self, daemon: &str, said: mpsc::Sender<Detail>) -> Result<(), String> {
        self.mesh().await?.follow(daemon, said).await
    }

    async fn list(&self, query: &Query) -> Result<List, String> {
        self.fetch(query).await.map_err(|failure| failure.message)
    }

    async fn operate(&self, request: &Request) -> Result<Vec<String>, String> {
        self.act(request).await.map_err(|failure| failure.message)
    }
}

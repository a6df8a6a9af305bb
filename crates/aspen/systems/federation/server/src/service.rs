//! Adds the federation to a node, and builds this cluster's announcement to other clusters.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use aspen_api::cluster::{GetClusterTicket, HealthReason};
use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_api::{ClusterTicket, Revision, family};
use aspen_federation::limits::MAX_ANNOUNCED;
use aspen_federation::{Announcement, Contact, Offer};
use aspen_part::{InvalidSetting, Part, Site};
use aspen_plugin_api::InstalledManifest;
use aspen_plugin_api::requests::ListPlugins;
use aspen_table::Only;
use bytes::Bytes;
use net_node::EntityKeypair;
use prometheus::core::Collector;
use tokio::sync::{OnceCell, Semaphore};

use crate::download::Partials;
use crate::limits::{MAX_UNCHECKED, WAIT};
use crate::monitor::Monitor;
use crate::offers::Offers;
use crate::progress::Progress;
use crate::protocol::{new_secret, unavailable};
use crate::relay::Relays;
use crate::rows::{IDENTITY, Identity, TABLES};
use crate::serve::Lane;
use crate::{Result, follow, scratch, serve};

/// The federation has no settings: operators change it with requests.
pub type Settings = ();

/// The tasks of this node by source, each with the revision of its settings. They end with the leadership.
type Tasks = Mutex<BTreeMap<String, (Revision, Weak<Progress>)>>;

pub(crate) struct Federation {
    pub(crate) site: Site,
    key: OnceCell<EntityKeypair>,
    pub(crate) progress: Tasks,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) offers: Offers,
    pub(crate) partials: Partials,
    pub(crate) relays: Relays,
    pub(crate) unchecked: Semaphore,
    /// The slots of each share.
    pub(crate) permits: Mutex<BTreeMap<(String, Lane), Arc<Semaphore>>>,
}

/// The federation as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    // Files of transfers that a crash has left. Usually the folder does not exist.
    let _ = std::fs::remove_dir_all(scratch::folder(site));
    let federation = Federation::new(site);
    let part = Part { services: vec![federation.clone()], ..Part::default() }.tables(TABLES);
    let monitored = federation.clone();
    let monitor =
        async move { monitored.site.while_leading(|_| monitored.clone().watch_standings()).await };
    Ok(part.work(federation.clone().serve()).work(monitor).work(async move {
        federation.site.while_active(|_| follow::all(federation.clone())).await;
    }))
}

impl Federation {
    pub(crate) fn new(site: &Site) -> Arc<Self> {
        Arc::new(Self {
            site: site.clone(),
            key: OnceCell::new(),
            progress: Tasks::default(),
            monitor: Arc::default(),
            offers: Offers::default(),
            partials: Partials::default(),
            relays: Relays::default(),
            unchecked: Semaphore::new(MAX_UNCHECKED),
            permits: Mutex::default(),
        })
    }

    async fn serve(self: Arc<Self>) {
        let served = serve::start(&self, &self.site.mesh);
        if let Err(error) = &served {
            tracing::error!(%error, "cannot answer other clusters");
        }
        loop {
            tokio::time::sleep(WAIT).await;
            self.relays.expire(&self.site.mesh);
            self.offers.expire();
            self.partials.expire();
        }
    }

    /// Creates the identity at its first use by an operator.
    pub(crate) async fn identity(&self) -> Result<Identity> {
        let transactor = self.site.transactor();
        let identity = transactor.run(|txn| async move {
            if let Some(identity) = txn.get(&IDENTITY, &Only).await? {
                return Ok(identity);
            }
            let mut new = Identity { name: String::new(), seed: new_secret()?, unfollowed: 0 };
            new.name = format!("cluster-{:.6}", new.keypair().entity_id().to_string());
            txn.set(&IDENTITY, &Only, &new);
            Ok(new)
        });
        identity.await
    }

    pub(crate) async fn key(&self) -> Result<EntityKeypair> {
        let read = || async {
            let row = IDENTITY.get(&self.site.store, &Only).await?;
            row.map(|it| it.value.keypair())
                .ok_or_else(|| unavailable("this cluster shares nothing"))
        };
        self.key.get_or_try_init(read).await.cloned()
    }

    pub(crate) async fn contact(&self) -> Result<Contact> {
        let ticket = self.site.others.ask(&GetClusterTicket {}).await?.ticket;
        let members =
            ticket.expose().parse::<ClusterTicket>().map_err(unavailable)?.peers().to_vec();
        Ok(Contact {
            guest_key: Bytes::copy_from_slice(self.site.mesh.secrets().guest_key().as_bytes()),
            members,
        })
    }

    pub(crate) async fn announcement(&self) -> Result<Announcement> {
        let plugins = self.site.others.ask(&ListPlugins {}).await?.plugins;
        let plugins = plugins
            .iter()
            .filter_map(|it| serde_json::from_str::<InstalledManifest>(&it.manifest).ok());
        let plugins = plugins.filter(|it| it.enabled).map(|it| Offer { name: it.manifest.name });
        let systems =
            self.site.others.families().into_iter().map(|it| Offer { name: it.name.to_owned() });
        Ok(Announcement {
            systems: systems.collect(),
            plugins: plugins.take(MAX_ANNOUNCED).collect(),
        })
    }
}

impl Service for Federation {
    fn family(&self) -> Family {
        Family { number: family::FEDERATION, name: "federation", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, Self::share)
            .on(&self, Self::unshare)
            .on(&self, Self::follow)
            .on(&self, Self::set_source)
            .on(&self, Self::unfollow)
            .on(&self, Self::rename)
            .on(&self, Self::status)
            .on(&self, Self::conflicts)
            .on(&self, Self::origin)
            .on(&self, Self::forward)
            .on(&self, Self::preview)
            .on(&self, Self::promote)
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        self.monitor.problems()
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![self.monitor.clone().collector()]
    }
}

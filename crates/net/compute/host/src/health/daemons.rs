//! Lists the daemons as a dataset for health checks: the nodes that can run each daemon, and its blobs that are
//! on no disk.

use std::sync::{Arc, Mutex, Weak};

use net_blobs::Inventory;
use net_daemons::{DaemonHost, Dependence};
use net_health::{Dataset, Listing, Page, Unit};
use net_types::lock;

pub(super) struct Daemons {
    pub(super) host: Arc<Mutex<Weak<DaemonHost>>>,
    pub(super) blobs: Inventory,
}

impl Dataset for Daemons {
    fn name(&self) -> &'static str {
        "daemons"
    }

    fn list(&self, _: Option<Vec<u8>>) -> Listing<'_> {
        Box::pin(self.page())
    }
}

impl Daemons {
    async fn page(&self) -> Result<Page, String> {
        // A program that runs no daemons learns of their faults from the reports of other nodes.
        let Some(host) = lock(&self.host).upgrade() else { return Ok(Page::default()) };
        let blobs = |all: &[Dependence]| all.iter().flat_map(|it| it.blobs.clone()).collect();
        let all = host.dependences().await?;
        let mut page = self.blobs.missing(blobs(&all)).await?;
        // A daemon releases its old state when it has saved a new one.
        if !page.units.is_empty() {
            let before: Vec<_> = blobs(&all);
            let mut kept: Vec<_> = blobs(&host.dependences().await?);
            kept.retain(|blob| before.contains(blob));
            page = self.blobs.missing(kept).await?;
        }
        page.units.extend(all.into_iter().filter(|it| !it.hosts.is_empty()).map(|it| Unit {
            kind: "daemon",
            name: it.daemon,
            hosts: it.hosts.iter().map(|node| node.0).collect(),
            ..Unit::default()
        }));
        Ok(page)
    }
}

//! The options with which cluster members store logs and run daemons.

use std::sync::Arc;

use aspen_api::KeyValueStore;
use net_redex::Members;

use crate::{Clients, ListId, StoreNames};

/// The options of a member. `id` tells the cluster from other meshes, with 32 hexadecimal digits.
pub fn options(
    store: impl KeyValueStore,
    id: ListId,
    members: Members,
    clients: &Clients,
) -> (net_redex::StorageOptions, net_daemons::HostOptions) {
    let known = members.clone();
    let users = clients.clone();
    let logs: net_redex::Admission = Arc::new(move |node, want| {
        use net_redex::Intent;
        known().contains(&node)
            || match want {
                Intent::Log(wanted, log) => users.may_use_log(node, wanted, log),
                Intent::Store => users.may_operate(node),
            }
    });
    let known = members.clone();
    let users = clients.clone();
    let daemons: net_daemons::Admission = Arc::new(move |node, want| {
        use net_daemons::Intent;
        known().contains(&node)
            || match want {
                Intent::Daemon(name) => users.may_use_daemon(node, name),
                Intent::Log(wanted, log) => users.may_use_log(node, wanted, log),
                Intent::ReadDaemon(name) => users.may_read_daemon(node, name),
                Intent::Host => users.may_operate(node),
            }
    });
    let logs = net_redex::StorageOptions {
        admission: Some(logs),
        members: Some(members),
        names: Some(Arc::new(StoreNames::new(store, id))),
        // The member has locked its data folder.
        has_lock: true,
        ..net_redex::StorageOptions::default()
    };
    let daemons = net_daemons::HostOptions { admission: Some(daemons), ..Default::default() };
    (logs, daemons)
}

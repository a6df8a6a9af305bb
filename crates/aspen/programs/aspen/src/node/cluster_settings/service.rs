//! Answers the requests about the cluster's settings, and keeps their copies in the data folder current.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::HealthReason;
use aspen_api::kv::Consistency;
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, Revision, family, invalid};
use aspen_identity::settings::{
    ChangeSettings, CompareSettings, ListSettings, SETTINGS, Setting, SettingDifferences,
    SettingList,
};
use aspen_part::encryption::KEYRING;
use aspen_part::{Part, Site};
use aspen_table::{Only, Txn};
use net_types::lock;

use super::{
    FILE, NEW_FILE, SHARED, Shared, Values, changed, check, discard_changes, list, proven, values,
    write,
};
use crate::node::run_error::RunError;

/// Time before a copy that has failed is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Time for a quorum to confirm the settings. Without one, a member uses those that it has.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(500);

struct ClusterSettings {
    site: Site,
    running: Shared,
    is_encrypted: bool,
    /// The newest settings that the data folder has.
    copied: Mutex<(Revision, Values)>,
}

/// The settings as a part of a node that starts with `running`.
pub(crate) fn part(site: &Site, running: Shared) -> Part {
    let copied = Mutex::new((Revision::default(), running.of_cluster.clone()));
    let is_encrypted = site.folder.join(KEYRING).exists();
    let service = Arc::new(ClusterSettings { site: site.clone(), running, is_encrypted, copied });
    Part { services: vec![service.clone()], ..Part::default() }.work(service.follow())
}

impl Service for ClusterSettings {
    fn family(&self) -> Family {
        Family { number: family::SETTINGS, name: "settings", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self, Self::list).on(&self, Self::change).on(&self, Self::compare)
    }

    /// One plain member has all the data that the others encrypt.
    fn health_problems(&self) -> Vec<HealthReason> {
        let is_wanted = lock(&self.copied).1.get("encrypt").is_some_and(|value| value == "true");
        if !is_wanted || self.is_encrypted || self.running.own.contains_key("encrypt") {
            return Vec::new();
        }
        let text = "the cluster has the setting encrypt, but this member's data folder is plain. Remove the \
                    member, and join again with an empty folder";
        vec![HealthReason { prevents: None, text: text.to_owned() }]
    }
}

/// The settings after some changes.
fn apply(mut all: Values, changes: &[Setting]) -> Result<Values, String> {
    for Setting { name, value } in changes {
        if !SHARED.contains(&name.as_str()) {
            return Err(format!(
                "{name:?} is no setting of a cluster. List them with \"aspen cluster settings ls --all\". The other \
                 flags of \"aspen start\" belong in the node.toml of each machine"
            ));
        }
        all.insert(name.clone(), value.clone());
    }
    all.retain(|_, value| !value.is_empty());
    check(&all).map(|()| all)
}

impl ClusterSettings {
    async fn list(self: Arc<Self>, _: Caller, _: ListSettings) -> Result<SettingList, ApiError> {
        let mut all = Values::from(SHARED.map(|name| (name.to_owned(), String::new())));
        let row = SETTINGS.get(&self.site.store, &Only).await?;
        all.extend(row.into_iter().flat_map(|row| values(row.value)));
        Ok(list(all))
    }

    async fn change(
        self: Arc<Self>,
        caller: Caller,
        request: ChangeSettings,
    ) -> Result<SettingList, ApiError> {
        let changes = &request.changes;
        let change = |txn: Txn| async move {
            let old = txn.get(&SETTINGS, &Only).await?.map(values).unwrap_or_default();
            let new = list(apply(old, changes).map_err(invalid)?);
            txn.set(&SETTINGS, &Only, &new);
            Ok(new)
        };
        self.site.update(caller.request_id, change).await
    }

    /// Copies the settings first, so that a restart right after the answer finds them.
    async fn compare(
        self: Arc<Self>,
        _: Caller,
        _: CompareSettings,
    ) -> Result<SettingDifferences, ApiError> {
        let confirmed = tokio::time::timeout(QUORUM_TIMEOUT, self.copy(Consistency::Linearizable));
        if !matches!(confirmed.await, Ok(Ok(()))) {
            self.copy(Consistency::Stale).await?;
        }
        let wanted = lock(&self.copied).1.clone();
        let Shared { of_cluster, own } = &self.running;
        let mut overridden = own.clone();
        overridden.retain(|name, value| wanted.get(name) != Some(value));
        let outdated = SHARED
            .into_iter()
            // No restart encrypts a member; its health reports that.
            .filter(|name| *name != "encrypt")
            .filter(|name| !own.contains_key(*name) && of_cluster.get(*name) != wanted.get(*name))
            .map(|name| Setting {
                name: name.into(),
                value: of_cluster.get(name).cloned().unwrap_or_default(),
            });
        Ok(SettingDifferences {
            overridden: list(overridden).settings,
            outdated: outdated.collect(),
        })
    }

    /// Has the next start use the cluster's settings.
    async fn copy(&self, consistency: Consistency) -> Result<(), ApiError> {
        let row = SETTINGS.get_with(&self.site.store, &Only, consistency).await?;
        let mut copied = lock(&self.copied);
        let Some(row) = row.filter(|row| row.revision > copied.0) else { return Ok(()) };
        let wanted = values(row.value);
        self.write_next(&wanted)
            .map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))?;
        *copied = (row.revision, wanted);
        Ok(())
    }

    fn write_next(&self, wanted: &Values) -> Result<(), RunError> {
        let folder = &self.site.folder;
        if proven(folder)? == *wanted {
            discard_changes(folder)?;
        } else if changed(folder)?.as_ref() != Some(wanted) {
            write(folder, NEW_FILE, wanted)?;
        }
        Ok(())
    }

    /// Notes that the node has started with its settings.
    fn confirm_start(&self) -> Result<(), RunError> {
        let copied = lock(&self.copied);
        if proven(&self.site.folder)? != self.running.of_cluster {
            write(&self.site.folder, FILE, &self.running.of_cluster)?;
        }
        self.write_next(&copied.1)
    }

    /// Runs once all ports are open.
    async fn follow(self: Arc<Self>) {
        if let Err(error) = self.confirm_start() {
            tracing::warn!(%error, "cannot store the settings of the cluster");
        }
        let mut watch = SETTINGS.watch(&self.site.store).consistency(Consistency::Stale);
        loop {
            watch.changed().await;
            while let Err(error) = self.copy(Consistency::Stale).await {
                tracing::debug!(%error, "cannot copy the settings of the cluster");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

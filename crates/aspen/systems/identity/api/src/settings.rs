//! The settings that all members of a cluster share. Each is a flag of `aspen start`, except for the cluster's
//! names. The node itself answers these requests, since only it knows its flags.

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, KeyValueStore, Kind, Needs, family, record, request};
use aspen_table::{Only, Table};

use crate::limits::{MAX_SETTING_BYTES, MAX_SETTINGS};

/// The setting with the DNS names or addresses of the cluster, each with an optional UDP port.
pub const NAME: &str = "name";

/// All settings are one row, since they are checked together.
pub const SETTINGS: Table<Only, SettingList> = Table::new("settings", "_sys:settings/cluster");

/// The names of the cluster, such as `aspen.example.com` or `[2001:db8::1]:4701`. Needs no quorum.
pub async fn cluster_names(store: &impl KeyValueStore) -> Result<Vec<String>, ApiError> {
    let row = SETTINGS.get_with(store, &Only, Consistency::Stale).await?;
    let mut all = row.iter().flat_map(|row| &row.value.settings);
    let names = all.find(|setting| setting.name == NAME);
    Ok(names.iter().flat_map(|names| names.value.split(',')).map(str::to_owned).collect())
}

record! {
    /// A setting.
    pub struct Setting {
        /// A flag without its dashes, such as `s3-port`.
        pub name: String [64],
        /// Commas separate the values of a list. Empty if the setting is not set.
        pub value: String [MAX_SETTING_BYTES],
    }

    /// Settings, in the order of their names.
    pub struct SettingList {
        /// The settings.
        pub settings: Vec<Setting> [MAX_SETTINGS],
    }

    /// The values with which a member runs, where they differ from those of the cluster.
    pub struct SettingDifferences {
        /// Its own flags, variables or file set these.
        pub overridden: Vec<Setting> [MAX_SETTINGS],
        /// Its next start changes these.
        pub outdated: Vec<Setting> [MAX_SETTINGS],
    }
}

request! {
    /// Lists all settings that a cluster can have.
    pub struct ListSettings {}
    number: family::SETTINGS, 0;
    reply: SettingList;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("read the settings");

    /// Changes all of these settings, or none. `INVALID_REQUEST` for an unknown name or an invalid value.
    pub struct ChangeSettings {
        /// An empty value removes its setting.
        pub changes: Vec<Setting> [MAX_SETTINGS],
    }
    number: family::SETTINGS, 1;
    reply: SettingList;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("change the settings");
    audit: |request| {
        let changes = request.changes.iter().map(|it| format!("{}={}", it.name, it.value));
        format!("change the settings: {:.300}", changes.collect::<Vec<_>>().join(" "))
    };

    /// Compares the settings of the asked member with those of the cluster.
    pub struct CompareSettings {}
    number: family::SETTINGS, 2;
    reply: SettingDifferences;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("read the settings");
}

//! The systems of the program. A system adds its commands to the first list, and its part of a node to the
//! second.

#[cfg(feature = "server")]
mod forge;
#[cfg(all(test, feature = "server"))]
mod reserved_keys;
#[cfg(all(test, feature = "server"))]
mod visits;

use aspen_command::Entry;

/// All commands. Within a section of the help, they have this order.
pub(crate) fn entries() -> Vec<Entry> {
    let all = [
        #[cfg(feature = "server")]
        crate::node::entries(),
        crate::mesh::entries(),
        aspen_store_commands::entries(),
        aspen_logs_commands::entries(),
        aspen_blobs_commands::entries(),
        aspen_s3_commands::entries(),
        aspen_volumes_commands::entries(),
        #[cfg(feature = "server")]
        aspen_fuse::entries(),
        aspen_documents_commands::entries(),
        aspen_secrets_commands::entries(),
        aspen_sql_commands::entries(),
        aspen_identity_commands::entries(),
        aspen_coordination_commands::entries(),
        aspen_jobs_commands::entries(),
        aspen_hooks_commands::entries(),
        aspen_plugins_commands::entries(),
        aspen_forge_commands::entries(),
        aspen_ci_commands::entries(),
        aspen_nix_commands::entries(),
        aspen_roster_commands::entries(),
        aspen_proxy_commands::entries(),
        aspen_dns_commands::entries(),
        aspen_federation_commands::entries(),
        aspen_console_commands::entries(),
        aspen_backup_commands::entries(),
        aspen_import_commands::entries(),
        crate::manual::entries(),
    ];
    all.into_iter().flatten().collect()
}

#[cfg(feature = "server")]
macro_rules! systems {
    ($($(#[$when:meta])* $system:ident::part,)*) => {
        /// The settings of all systems.
        #[derive(Clone, Debug, Default, clap::Args)]
        pub(crate) struct SystemSettings {
            $($(#[$when])* #[command(flatten)] $system: $system::Settings,)*
        }

        impl SystemSettings {
            /// Where the node keeps the seal key.
            pub(crate) fn seal_key_file(&self) -> Option<&std::path::Path> {
                self.aspen_vault.seal_key_file.as_deref()
            }

            /// What all systems together add to a node.
            pub(crate) fn part(self, site: &aspen_part::Site) -> Result<aspen_listener::WebPart, aspen_part::InvalidSetting> {
                let store = aspen_part::Part::default().tables(aspen_cluster::TABLES);
                let mut all = aspen_listener::WebPart::from(store);
                $($(#[$when])* all.join($system::part(site, self.$system)?.into());)*
                Ok(all)
            }
        }
    };
}

#[cfg(feature = "server")]
systems! {
    aspen_coordination_server::part,
    aspen_identity_server::part,
    aspen_mesh_secret_server::part,
    aspen_proxy_server::part,
    aspen_roster_server::part,
    aspen_plugins::part,
    aspen_jobs_server::part,
    aspen_schedules_server::part,
    aspen_hooks_server::part,
    forge::part,
    aspen_s3::part,
    aspen_etcd::part,
    aspen_nats::part,
    aspen_vault::part,
    aspen_dns_server::part,
    aspen_documents_server::part,
    aspen_volumes_server::part,
    aspen_backup_server::part,
    aspen_sql_server::part,
    aspen_federation_server::part,
    aspen_console_server::part,
    aspen_nix_server::part,
    #[cfg(test)]
    visits::part,
}

#[cfg(feature = "server")]
impl SystemSettings {
    /// Has systems answer to the names of the cluster.
    pub(crate) fn add_names(&mut self, mut hosts: Vec<String>) {
        hosts.retain(|host| host.parse::<std::net::IpAddr>().is_err());
        self.aspen_s3.s3_names.extend(hosts);
    }
}

#[cfg(all(test, feature = "server"))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::process::Command;

    use crate::node::http::ADDRESS_FILE;
    use crate::node::parts::Parts;
    use crate::node::settings::Settings;

    #[tokio::test]
    async fn a_system_needs_one_function_and_one_line_in_the_list() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let token = folder.path().join("token");
        let [data_dir, token_file] = [&data, &token].map(|path| path.to_str().unwrap());
        let flags = ["aspen", "--http-port=0", "--data-dir", data_dir, "--require-token-auth"];
        let flags = flags.into_iter().chain(["--output-root-token", token_file]);
        let settings = Settings::read(flags.map(Into::into).collect()).unwrap();
        let node = Parts::start(settings, tokio::runtime::Handle::current()).await.unwrap();
        let address = std::fs::read_to_string(data.join(ADDRESS_FILE)).unwrap();
        let token = std::fs::read_to_string(token).unwrap();
        // Drills run the real program, which lacks this system. So this test runs its probe.
        let probe =
            [include_str!("../tests/it/drills/prelude.sh"), include_str!("systems/visits.sh")];
        let mut bash = Command::new("bash");
        bash.arg("-c").arg(probe.concat() + "RECEIPT=$(write); check").env_clear();
        bash.envs([("HTTP", address.trim()), ("SAMPLE", "home"), ("ASPEN_TOKEN", token.trim())]);
        bash.env("PATH", std::env::var_os("PATH").unwrap()).env("SCRATCH", folder.path());
        let ran = tokio::task::spawn_blocking(move || bash.output()).await.unwrap().unwrap();
        assert_eq!(ran.stdout, b"home\n", "{}", String::from_utf8_lossy(&ran.stderr));
        node.stop().await;
    }
}

//! `config/acme`: which roles have a directory, and how a node checks challenges.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failure::invalid;
use crate::limits::MAX_ROLE_DOMAINS;
use crate::networks::Networks;
use crate::pki::issue::DEFAULT_SECONDS;
use crate::pki::{role, urls};
use crate::random::hex_id;
use crate::rows::{SealedTable, sealed};
use crate::{Arguments, Failure, Reply, Rows};

pub(in crate::pki) const CONFIGS: SealedTable<String, Config> =
    sealed("pki_acme_settings", "__secrets:pki/acme-settings/{}");

#[derive(Serialize, Deserialize)]
pub(in crate::pki) struct Config {
    pub(super) settings: Settings,
    /// The key of nonces, tokens and the ids of accounts.
    pub(super) secret: String,
}

/// The fields have the names of Vault.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Settings {
    enabled: bool,
    /// `role:NAME` gives `acme/directory` a role. With any other value, that directory is off.
    default_directory_policy: String,
    allowed_roles: Vec<String>,
    pub(super) allowed_issuers: Vec<String>,
    /// Else certificates are for servers only.
    pub(super) allow_role_ext_key_usage: bool,
    /// An address with a port, or empty for the resolver of each machine.
    pub(super) dns_resolver: String,
    challenge_permitted_ip_ranges: Networks,
    challenge_excluded_ip_ranges: Networks,
    eab_policy: String,
    /// Seconds.
    pub(super) max_ttl: u64,
}

impl Default for Config {
    fn default() -> Self {
        let settings = Settings {
            default_directory_policy: "forbid".to_owned(),
            allowed_issuers: vec!["*".to_owned()],
            eab_policy: "not-required".to_owned(),
            max_ttl: DEFAULT_SECONDS,
            ..Settings::default()
        };
        Self { settings, secret: hex_id() }
    }
}

impl Settings {
    /// The role of a directory, if ACME is on for it. `named` is the role in the path.
    pub(super) fn role<'r>(&'r self, named: Option<&'r str>) -> Option<&'r str> {
        let default = self.default_directory_policy.strip_prefix("role:");
        let role = named.or(default)?;
        let is_allowed =
            Some(role) == default || self.allowed_roles.iter().any(|it| it == "*" || it == role);
        (self.enabled && is_allowed).then_some(role)
    }

    /// Whether a challenge may connect to an address. A machine's own services and the metadata service of a
    /// cloud trust their callers, so those addresses must be permitted by name.
    pub(super) fn may_connect(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        let is_link_local = match ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        let is_permitted = if self.challenge_permitted_ip_ranges.is_empty() {
            !(is_link_local || ip.is_loopback() || ip.is_unspecified() || ip.is_multicast())
        } else {
            self.challenge_permitted_ip_ranges.allow(Some(ip))
        };
        is_permitted && !self.challenge_excluded_ip_ranges.iter().any(|it| it.contains(&ip))
    }

    /// Takes over the arguments that are given.
    fn update(&mut self, arguments: Arguments) -> Result<(), Failure> {
        arguments.only("eab_policy", &["not-required"])?;
        for (name, own) in [
            ("enabled", &mut self.enabled),
            ("allow_role_ext_key_usage", &mut self.allow_role_ext_key_usage),
        ] {
            *own = arguments.flag(name)?.unwrap_or(*own);
        }
        for (name, own) in [
            ("allowed_roles", &mut self.allowed_roles),
            ("allowed_issuers", &mut self.allowed_issuers),
        ] {
            let Some(list) = arguments.list(name)? else { continue };
            if list.len() > MAX_ROLE_DOMAINS {
                return Err(invalid(format!("{name} has more than {MAX_ROLE_DOMAINS} names")));
            }
            *own = list;
        }
        for (name, own) in [
            ("challenge_permitted_ip_ranges", &mut self.challenge_permitted_ip_ranges),
            ("challenge_excluded_ip_ranges", &mut self.challenge_excluded_ip_ranges),
        ] {
            *own = Networks::read(arguments, name)?.unwrap_or_else(|| own.clone());
        }
        for (name, own) in [
            ("default_directory_policy", &mut self.default_directory_policy),
            ("dns_resolver", &mut self.dns_resolver),
        ] {
            *own = arguments.text(name)?.unwrap_or(own).to_owned();
        }
        self.max_ttl = arguments.seconds("max_ttl")?.filter(|it| *it > 0).unwrap_or(self.max_ttl);
        if !self.dns_resolver.is_empty() && self.dns_resolver.parse::<SocketAddr>().is_err() {
            return Err(invalid(
                "dns_resolver must be an IP address with a port, such as 10.0.0.2:53",
            ));
        }
        match self.default_directory_policy.as_str() {
            "sign-verbatim" if self.enabled => arguments.warn(
                "sign-verbatim is not supported, so acme/directory is off: use role:NAME"
                    .to_owned(),
            ),
            "" | "forbid" | "sign-verbatim" => {}
            policy if policy.starts_with("role:") => {}
            _ => {
                return Err(invalid(
                    "unsupported default_directory_policy: use role:NAME or forbid",
                ));
            }
        }
        Ok(())
    }

    /// Tells the administrator now what each client would be told later.
    async fn check_usable(&self, rows: &Rows) -> Result<(), Failure> {
        if urls::cluster(rows).await?.path.is_empty() {
            return Err(invalid(
                "ACME needs the URL of this mount: write path=https://HOST:7080/v1/MOUNT to config/cluster first",
            ));
        }
        match self.role(None) {
            Some(name) => role::load(rows, name).await.map(drop),
            None if self.allowed_roles.is_empty() => Err(invalid(
                "ACME needs a role: pass default_directory_policy=role:NAME, or allowed_roles",
            )),
            None => Ok(()),
        }
    }
}

pub(in crate::pki) async fn show(rows: &Rows) -> Result<Reply, Failure> {
    let config = rows.get(&CONFIGS, &rows.mount).await?.unwrap_or_default();
    Ok(Reply::Data(json!(config.settings)))
}

pub(in crate::pki) async fn configure(
    rows: &Rows,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    rows.update(|txn| async move {
        let mut config = txn.get(&CONFIGS, &rows.mount).await?.unwrap_or_default();
        config.settings.update(arguments)?;
        if config.settings.enabled {
            config.settings.check_usable(rows).await?;
        }
        txn.set(&CONFIGS, &rows.mount, &config).map(|()| Reply::Data(json!(config.settings)))
    })
    .await
}

//! Lists of IP networks, which restrict where a credential works and which addresses a certificate may name.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::failure::invalid;
use crate::limits::MAX_NETWORKS;
use crate::{Arguments, Failure};

/// Networks such as `10.0.0.0/8`. An empty list restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub(crate) struct Networks(Vec<IpNet>);

impl Networks {
    /// Reads an argument. An address without a length stands for itself.
    pub(crate) fn read(arguments: Arguments, name: &str) -> Result<Option<Self>, Failure> {
        let networks = arguments.restriction(name)?.map(Self::try_from).transpose();
        networks.map_err(|why| invalid(format!("invalid {name}: {why}")))
    }

    /// As Vault shows those of tokens: a single address has no length.
    pub(crate) fn serialize_short<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let short = |it: &IpNet| {
            if it.prefix_len() == it.max_prefix_len() {
                it.addr().to_string()
            } else {
                it.to_string()
            }
        };
        to.collect_seq(self.iter().map(short))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &IpNet> {
        self.0.iter()
    }

    /// Whether an address is allowed. An unknown address is in no network.
    pub(crate) fn allow(&self, address: Option<IpAddr>) -> bool {
        let is_inside = |ip: IpAddr| self.iter().any(|network| network.contains(&ip));
        self.is_empty() || address.is_some_and(is_inside)
    }

    /// Whether these networks allow each network of `inner`.
    pub(crate) fn cover(&self, inner: &Self) -> bool {
        self.is_empty() || inner.iter().all(|inner| self.iter().any(|own| own.contains(inner)))
    }
}

impl TryFrom<Vec<String>> for Networks {
    type Error = String;

    fn try_from(texts: Vec<String>) -> Result<Self, String> {
        if texts.len() > MAX_NETWORKS {
            return Err(format!("it has more than {MAX_NETWORKS} networks"));
        }
        let parse = |text: &String| {
            let network =
                text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
            network.map(|network| network.trunc())
        };
        let networks: Option<_> = texts.iter().map(parse).collect();
        networks.map(Self).ok_or_else(|| "write networks such as 10.0.0.0/8".to_owned())
    }
}

impl From<Networks> for Vec<String> {
    fn from(networks: Networks) -> Self {
        networks.iter().map(IpNet::to_string).collect()
    }
}

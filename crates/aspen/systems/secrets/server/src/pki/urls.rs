//! Where programs find the authority's certificate and its list of revoked ones. New certificates say it.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::authority::Authority;
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::rows::{SealedTable, sealed};
use crate::{Failure, Reply, Rows};

/// The addresses of each mount.
pub(super) const URLS: SealedTable<String, Urls> = sealed("pki_urls", "__secrets:pki/urls/{}");
/// The address of each mount itself.
pub(super) const CLUSTERS: SealedTable<String, Cluster> =
    sealed("pki_clusters", "__secrets:pki/cluster/{}");

/// Maximum number of addresses per kind.
const MAX_URLS: usize = 8;
const MAX_URL_BYTES: usize = 512;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Urls {
    pub(super) issuing_certificates: Vec<String>,
    pub(super) crl_distribution_points: Vec<String>,
    pub(super) ocsp_servers: Vec<String>,
    /// Whether they may have `{{issuer_id}}`, `{{cluster_path}}` and `{{cluster_aia_path}}`.
    enable_templating: bool,
}

/// How clients reach a mount, such as `https://aspen.example.com:7080/v1/pki`. Either may be empty.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Cluster {
    pub(super) path: String,
    aia_path: String,
}

fn check(url: &str, name: &str) -> Result<(), Failure> {
    let is_known = ["http://", "https://", "ldap://"].iter().any(|start| url.starts_with(start));
    if is_known
        && url.len() <= MAX_URL_BYTES
        && url.chars().all(|c| c.is_ascii_graphic() && c != '{')
    {
        Ok(())
    } else {
        Err(invalid(format!("invalid URL found in {name}")))
    }
}

impl Urls {
    fn lists(&mut self) -> [(&'static str, &mut Vec<String>); 3] {
        [
            ("issuing_certificates", &mut self.issuing_certificates),
            ("crl_distribution_points", &mut self.crl_distribution_points),
            ("ocsp_servers", &mut self.ocsp_servers),
        ]
    }

    /// Takes over the arguments that are given. `templating` is the name of the flag for templates.
    pub(super) fn update(&mut self, arguments: Arguments, templating: &str) -> Result<(), Failure> {
        // The complete list has each revocation at once.
        arguments.ignore(&["delta_crl_distribution_points"]);
        self.enable_templating = arguments.flag(templating)?.unwrap_or(self.enable_templating);
        for (name, list) in self.lists() {
            let Some(given) = arguments.list(name)? else { continue };
            if given.len() > MAX_URLS {
                return Err(invalid(format!("{name} has more than {MAX_URLS} URLs")));
            }
            *list = given;
        }
        let example = Cluster { path: "http://a".to_owned(), aia_path: "http://a".to_owned() };
        self.clone().filled("a", &example).map(drop)
    }

    /// Fills the templates in, and checks the addresses.
    fn filled(mut self, issuer_id: &str, cluster: &Cluster) -> Result<Self, Failure> {
        let has_templates = self.enable_templating;
        for (name, list) in self.lists() {
            for url in list {
                if has_templates {
                    *url = url
                        .replace("{{issuer_id}}", issuer_id)
                        .replace("{{cluster_path}}", &cluster.path)
                        .replace("{{cluster_aia_path}}", &cluster.aia_path);
                }
                check(url, name)?;
            }
        }
        Ok(self)
    }
}

/// The addresses in the certificates that an authority signs.
pub(super) async fn of(rows: &Rows, authority: &Authority) -> Result<Urls, Failure> {
    let mut urls = authority.settings.urls.clone();
    if urls.lists().iter().all(|(_, list)| list.is_empty()) {
        urls = rows.get(&URLS, &rows.mount).await?.unwrap_or_default();
    }
    if !urls.enable_templating {
        return Ok(urls);
    }
    let filled = urls.filled(&authority.id, &cluster(rows).await?);
    filled.map_err(|failure| invalid(format!("{failure}: set path and aia_path in config/cluster")))
}

pub(super) async fn update(rows: &Rows, arguments: Arguments<'_>) -> Result<Reply, Failure> {
    rows.edit(&URLS, &rows.mount, |urls| {
        urls.update(arguments, "enable_templating").map(|()| Reply::Data(json!(urls)))
    })
    .await
}

pub(super) async fn cluster(rows: &Rows) -> Result<Cluster, Failure> {
    Ok(rows.get(&CLUSTERS, &rows.mount).await?.unwrap_or_default())
}

pub(super) async fn update_cluster(
    rows: &Rows,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    rows.edit(&CLUSTERS, &rows.mount, |cluster| {
        for (name, own) in [("path", &mut cluster.path), ("aia_path", &mut cluster.aia_path)] {
            let Some(url) = arguments.text(name)? else { continue };
            if !url.is_empty() {
                check(url, name)?;
            }
            url.clone_into(own);
        }
        Ok(Reply::Data(json!(cluster)))
    })
    .await
}

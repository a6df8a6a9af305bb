//! Where programs find the authority's certificate and its list of revoked ones. New certificates say it.

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::rows::{SealedTable, sealed};
use crate::{Failure, Reply, Rows};

/// The addresses of each mount.
pub(super) const URLS: SealedTable<String, Urls> = sealed("pki_urls", "__secrets:pki/urls/{}");

/// Maximum number of addresses per kind.
const MAX_URLS: usize = 8;
const MAX_URL_BYTES: usize = 512;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Urls {
    pub(super) issuing_certificates: Vec<String>,
    pub(super) crl_distribution_points: Vec<String>,
    pub(super) ocsp_servers: Vec<String>,
}

pub(super) async fn load(rows: &Rows) -> Result<Urls, Failure> {
    Ok(rows.get(&URLS, &rows.mount).await?.unwrap_or_default())
}

pub(super) async fn show(rows: &Rows) -> Result<Reply, Failure> {
    load(rows).await.map(|urls| Reply::Data(json!(urls)))
}

pub(super) async fn update(rows: &Rows, arguments: Arguments<'_>) -> Result<Reply, Failure> {
    rows.edit(&URLS, &rows.mount, |urls| {
        for (name, list) in [
            ("issuing_certificates", &mut urls.issuing_certificates),
            ("crl_distribution_points", &mut urls.crl_distribution_points),
            ("ocsp_servers", &mut urls.ocsp_servers),
        ] {
            let Some(given) = arguments.list(name)? else { continue };
            let is_url = |url: &String| {
                let is_known =
                    ["http://", "https://", "ldap://"].iter().any(|s| url.starts_with(s));
                is_known && url.len() <= MAX_URL_BYTES && url.chars().all(|c| c.is_ascii_graphic())
            };
            if given.len() > MAX_URLS || !given.iter().all(is_url) {
                return Err(invalid(format!("invalid URL found in {name}")));
            }
            *list = given;
        }
        Ok(Reply::Data(json!(urls)))
    })
    .await
}

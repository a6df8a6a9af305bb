//! The settings of the S3 API, and the function that adds it to a node.

use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};
use aspen_transfers::Transfers;
use clap::Args;

use crate::catalog::Catalog;
use crate::cleanup;
use crate::keys::KeyService;
use crate::limits::DEFAULT_S3_MEMORY_MIB;
use crate::listener::S3Listener;
use crate::names::Names;
use crate::rows::TABLES;

/// Where a node serves S3.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Settings {
    /// Serve S3 at this port, at the HTTP address and with its TLS. Create access keys with `aspen s3 key
    /// create`. [default: no S3]
    #[arg(long, env = "ASPEN_S3_PORT", value_name = "PORT")]
    pub s3_port: Option<u16>,
    /// Memory for S3 uploads and downloads, in MiB. Each takes up to 8 MiB; further transfers wait. [default:
    /// 384]
    #[arg(long, env = "ASPEN_S3_MEMORY_MIB", value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(16..=65_536))]
    pub s3_memory_mib: Option<u32>,
    /// The host names by which clients reach S3. They may put the bucket before such a name, or into the path.
    /// `localhost`, IP addresses and names without a dot need no entry.
    #[arg(
        long,
        env = "ASPEN_S3_NAMES",
        value_name = "NAME",
        value_delimiter = ',',
        requires = "s3_port"
    )]
    pub s3_names: Vec<String>,
}

/// S3 as a part of a node. Nodes without an S3 port keep the blobs of objects too.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    site.tables.restorable("bucket", crate::undo::buckets);
    site.tables.restorable("object", crate::undo::objects);
    let leader = site.clone();
    let catalog = Catalog(site.store.clone(), site.member.clone());
    let rows = catalog.clone();
    let tidy = async move { leader.while_leading(|_| cleanup::run(&catalog)).await };
    let part = Part::service(KeyService(site.clone().into())).tables(&TABLES).work(tidy);
    let Some(port) = settings.s3_port else { return Ok(part.into()) };
    let names = Names::new(&settings.s3_names).map_err(|name| {
        InvalidSetting::new(
            "--s3-names",
            format!("{name:?} is not a host name; leave out the scheme and the port"),
        )
    })?;
    let transfers = Transfers::new(settings.s3_memory_mib.unwrap_or(DEFAULT_S3_MEMORY_MIB)).into();
    let blobs = site.blobs.clone();
    Ok(WebPart::from(part).listener(port, |context| S3Listener {
        catalog: rows,
        transfers,
        blobs,
        names,
        has_tls: context.config.tls.is_some(),
    }))
}

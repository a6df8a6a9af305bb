//! The `aspen dns zone` command: manages DNS zones.

use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns, list_pages};
use aspen_dns::limits::MAX_DNS_RESULTS;
use aspen_dns::{DnsDeleteZone, DnsGetZone, DnsListZones, DnsSetZone, DnsZone, Domain};
use clap::Subcommand;
use net_commands::input::confirm;
use serde_json::json;

use super::parse_ttl;

const ZONE: Columns<DnsZone> = columns!(|it| {
    name: it.name.as_str(),
    is_enabled: it.is_enabled,
    serial: it.serial,
    description: it.description;
    default_ttl_seconds: it.default_ttl_seconds,
});

#[derive(Debug, Subcommand)]
pub(crate) enum ZoneCommand {
    /// Create a zone. The cluster then answers for all names in it, also for those that do not exist.
    #[command(after_help = "\
Examples:
  aspen dns zone create example.com
  aspen dns zone create dev.example.com --ttl 1m --description 'test machines'")]
    Create {
        /// The name.
        name: Domain,
        /// Time for which resolvers may keep records that have no time of their own [default: 5m]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        ttl: Option<u32>,
        /// What the zone is for.
        #[arg(long)]
        description: Option<String>,
    },
    /// Change a zone.
    #[command(after_help = "\
Examples:
  aspen dns zone set example.com --disable
  aspen dns zone set example.com --enable --ttl 1h")]
    Set {
        /// The name.
        name: Domain,
        /// Answer as if the zone and its records did not exist.
        #[arg(long, conflicts_with = "enable")]
        disable: bool,
        /// Answer for the zone again.
        #[arg(long)]
        enable: bool,
        /// Time for which resolvers may keep records that have no time of their own.
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        ttl: Option<u32>,
        /// What the zone is for.
        #[arg(long)]
        description: Option<String>,
    },
    /// List zones.
    #[command(after_help = "Example:\n  aspen dns zone ls")]
    Ls,
    /// Show a zone.
    #[command(after_help = "Example:\n  aspen dns zone show example.com")]
    Show {
        /// The name.
        name: Domain,
    },
    /// Delete a zone.
    #[command(after_help = "\
Examples:
  aspen dns zone rm example.com              its records stay, and are still answered
  aspen dns zone rm example.com --records    deletes them too")]
    Rm {
        /// The name.
        name: Domain,
        /// Delete its records too. Those of zones below it stay.
        #[arg(long)]
        records: bool,
        /// Do not ask before deleting records.
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) async fn run(client: &Client, command: ZoneCommand) -> Result<Outcome, Failure> {
    match command {
        ZoneCommand::Create { name, ttl, description } => {
            let is_enabled = Some(true);
            let set = DnsSetZone { name, is_enabled, default_ttl_seconds: ttl, description };
            change(client, set).await
        }
        ZoneCommand::Set { name, disable, enable, ttl, description } => {
            get(client, &name).await?;
            let is_enabled = (disable || enable).then_some(enable);
            let set = DnsSetZone { name, is_enabled, default_ttl_seconds: ttl, description };
            change(client, set).await
        }
        ZoneCommand::Ls => {
            let list = DnsListZones { limit: MAX_DNS_RESULTS as u32, after: None };
            list_pages(client, list, usize::MAX, &ZONE, "no zones", |page| {
                (page.zones, page.damaged_count)
            })
            .await
        }
        ZoneCommand::Show { name } => Ok(Outcome::record(&ZONE, &get(client, &name).await?)),
        ZoneCommand::Rm { name, records, yes } => {
            if records && !yes {
                confirm(&format!("Delete the zone {name} with all its records?"))?;
            }
            let delete = DnsDeleteZone { name: name.clone(), should_delete_records: records };
            let result = client.send(delete).await?;
            let text = match (result.was_deleted, records) {
                (false, _) => format!("there is no zone {name}"),
                (true, true) => format!("deleted with {} records", result.deleted_records),
                (true, false) => "deleted".to_owned(),
            };
            let json = json!({ "was_deleted": result.was_deleted,
                               "deleted_records": result.deleted_records });
            Ok(Outcome::new(json, text))
        }
    }
}

async fn change(client: &Client, set: DnsSetZone) -> Result<Outcome, Failure> {
    client.send(set).await?;
    Ok(Outcome::new(json!({ "status": "success" }), "ok"))
}

async fn get(client: &Client, name: &Domain) -> Result<DnsZone, Failure> {
    let zone = client.send(DnsGetZone { name: name.clone() }).await?.zone;
    zone.ok_or_else(|| Failure::not_found(format!("there is no zone {name}")))
}

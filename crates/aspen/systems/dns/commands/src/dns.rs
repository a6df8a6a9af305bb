//! The `aspen dns` command: records and zones. Defines the arguments, and the request that each subcommand
//! sends.

mod zone;

use aspen_client::Client;
use aspen_command::show::duration;
use aspen_command::values::shown_value;
use aspen_command::{Columns, Failure, Outcome, Text, columns, list_pages};
use aspen_dns::limits::{MAX_DNS_RESULTS, MAX_DNS_TTL};
use aspen_dns::{
    DnsDeleteRecords, DnsGetRecords, DnsRecord, DnsResolve, DnsScanRecords, DnsSetRecord, Domain,
    RecordData, RecordType,
};
use clap::Subcommand;
use net_commands::input::parse_duration;
use serde_json::{Value, json};
pub(crate) use zone::ZoneCommand;

const RECORD: Columns<DnsRecord> = columns!(|it| {
    name: it.domain.as_str(),
    type: it.record_type.name(),
    ttl_seconds: it.ttl_seconds,
    values: values(it).join(", ");
    data: serde_json::from_str::<Value>(&it.data_json).ok(),
});

#[derive(Debug, Subcommand)]
pub(crate) enum DnsCommand {
    /// Set the values of a record type of a name, in place of the old ones.
    #[command(after_help = "\
Examples:
  aspen dns set api.example.com A 10.0.0.5 10.0.0.6
  aspen dns set '*.dev.example.com' AAAA fd00::5 --ttl 1m
  aspen dns set www.example.com CNAME web.example.com
  aspen dns set example.com MX '10 mail.example.com' '20 backup.example.com'
  aspen dns set example.com TXT 'v=spf1 mx -all'
  aspen dns set _sip._tcp.example.com SRV '1 5 5060 sip.example.com'
  aspen dns set example.com CAA '0 issue ca.example.net'

Nodes with --dns-port answer queries: dig @127.0.0.1 -p 5300 api.example.com")]
    Set {
        /// The name. "*.example.com" stands for all names below example.com that have no records.
        name: Domain,
        /// The type: A, AAAA, CNAME, MX, TXT, SRV, NS, SOA, PTR or CAA.
        #[arg(value_name = "TYPE", value_parser = parse_type)]
        record_type: RecordType,
        /// The values, as in a zone file.
        #[arg(required = true, value_name = "VALUE")]
        values: Vec<String>,
        /// Time for which resolvers may keep the values [default: that of the zone, or 5m]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        ttl: Option<u32>,
    },
    /// Show the records of a name.
    #[command(
        alias = "show",
        after_help = "\
Examples:
  aspen dns get api.example.com
  aspen --json dns get example.com MX"
    )]
    Get {
        /// The name.
        name: Domain,
        /// Only records of this type.
        #[arg(value_name = "TYPE", value_parser = parse_type)]
        record_type: Option<RecordType>,
    },
    /// List records.
    #[command(after_help = "Examples:\n  aspen dns ls\n  aspen dns ls api.")]
    Ls {
        /// Only names that begin like this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Most records to show.
        #[arg(long, default_value_t = MAX_DNS_RESULTS)]
        limit: usize,
    },
    /// Delete the records of a name.
    #[command(after_help = "\
Examples:
  aspen dns rm api.example.com
  aspen dns rm example.com TXT")]
    Rm {
        /// The name.
        name: Domain,
        /// Only records of this type.
        #[arg(value_name = "TYPE", value_parser = parse_type)]
        record_type: Option<RecordType>,
    },
    /// Resolve a name with its wildcards and aliases.
    #[command(after_help = "\
Examples:
  aspen dns resolve www.example.com
  aspen dns resolve example.com MX")]
    Resolve {
        /// The name.
        name: Domain,
        /// The type.
        #[arg(value_name = "TYPE", value_parser = parse_type, default_value = "A")]
        record_type: RecordType,
    },
    /// Manage zones: names with all names below them.
    #[command(subcommand)]
    Zone(ZoneCommand),
}

fn parse_type(text: &str) -> Result<RecordType, String> {
    let found = RecordType::ALL.iter().find(|known| known.name().eq_ignore_ascii_case(text));
    let names = || RecordType::ALL.iter().map(|known| known.name()).collect::<Vec<_>>().join(", ");
    found.copied().ok_or_else(|| format!("expected one of {}", names()))
}

fn parse_ttl(text: &str) -> Result<u32, String> {
    let ttl = parse_duration(text)?;
    let seconds = (ttl <= MAX_DNS_TTL && ttl.subsec_nanos() == 0).then_some(ttl.as_secs());
    let seconds = seconds.and_then(|seconds| u32::try_from(seconds).ok());
    seconds.ok_or_else(|| format!("expected whole seconds, 0s to {}s", MAX_DNS_TTL.as_secs()))
}

pub(super) async fn run(client: &Client, command: DnsCommand) -> Result<Outcome, Failure> {
    match command {
        DnsCommand::Set { name, record_type, values, ttl } => {
            let data = RecordData::from_texts(record_type, &values);
            let data = data.map_err(|error| Failure::usage(error.to_string()))?;
            let data_json = data.to_json().to_string();
            let set = DnsSetRecord { domain: name, record_type, ttl_seconds: ttl, data_json };
            client.send(set).await?;
            Ok(Outcome::new(json!({ "status": "success" }), "ok"))
        }
        DnsCommand::Get { name, record_type } => {
            let get = DnsGetRecords { domain: name.clone(), record_type };
            let records = client.send(get).await?.records;
            if records.is_empty() {
                Err(Failure::not_found(missing(&name, record_type)))
            } else {
                Ok(answer(&records))
            }
        }
        DnsCommand::Ls { prefix, limit } => {
            let scan = DnsScanRecords {
                prefix,
                limit: limit.clamp(1, MAX_DNS_RESULTS) as u32,
                after: None,
            };
            list_pages(client, scan, limit, &RECORD, "no records", |page| {
                (page.records, page.damaged_count)
            })
            .await
        }
        DnsCommand::Rm { name, record_type } => {
            let delete = DnsDeleteRecords { domain: name.clone(), record_type };
            let count = client.send(delete).await?.count;
            let text = match count {
                0 => missing(&name, record_type),
                _ => "deleted".to_owned(),
            };
            Ok(Outcome::new(json!({ "was_deleted": count > 0, "count": count }), text))
        }
        DnsCommand::Resolve { name, record_type } => {
            let resolve = DnsResolve { domain: name.clone(), record_type };
            let found = client.send(resolve).await?;
            if found.was_found {
                Ok(answer(&found.records))
            } else {
                Err(Failure::not_found(missing(&name, Some(record_type))))
            }
        }
        DnsCommand::Zone(command) => zone::run(client, command).await,
    }
}

fn missing(name: &Domain, record_type: Option<RecordType>) -> String {
    match record_type {
        Some(record_type) => format!("{name} has no {} record", record_type.name()),
        None => format!("{name} has no records"),
    }
}

/// The values of a record, as in a zone file.
fn values(record: &DnsRecord) -> Vec<String> {
    let data = RecordData::from_json(record.record_type, &record.data_json);
    data.map_or_else(|_| vec![record.data_json.clone()], |data| data.texts())
}

/// Prints a line for each value, as `dig` does. A table would cut long values.
fn answer(records: &[DnsRecord]) -> Outcome {
    let mut lines = Vec::new();
    for record in records {
        let ttl = record.ttl_seconds.map_or("-".into(), |ttl| duration(u64::from(ttl) * 1_000));
        let start =
            format!("{}\t{}\t{}", record.domain, ttl.replace(' ', ""), record.record_type.name());
        lines.extend(
            values(record).iter().map(|it| format!("{start}\t{}", shown_value(it.as_bytes()))),
        );
    }
    Outcome { text: Text::lines(&lines), ..Outcome::list(&RECORD, records, "no records") }
}

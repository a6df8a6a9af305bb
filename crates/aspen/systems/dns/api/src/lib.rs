//! DNS records and zones over the replicated store: requests, validation, and how a name is resolved.
//!
//! [`Names`] holds records in memory and resolves names without waiting. `aspen-dns-server` keeps one up to
//! date and answers DNS packets from it, so this crate needs no sockets and clients can link it.
//!
//! Invariants: a row holds valid data; a name with an alias has no other records; each change of a zone or its
//! records raises the zone's serial number.

mod data;
mod domain;
mod fields;
pub mod limits;
mod names;
mod records;
mod requests;
mod rows;
mod service;
mod text;
mod zones;

pub use data::{Caa, Mx, RecordData, RecordType, Soa, Srv};
pub use domain::{Domain, DomainError};
pub use fields::InvalidData;
pub use names::{Answer, Authority, End, Found, Names, Wanted};
pub use requests::{
    DnsDeleteRecords, DnsDeleteZone, DnsDeleted, DnsGetRecords, DnsGetZone, DnsGot, DnsListZones,
    DnsRecord, DnsResolve, DnsResolved, DnsScanRecords, DnsScanned, DnsSet, DnsSetRecord,
    DnsSetZone, DnsZone, DnsZoneDeleted, DnsZoneGot, DnsZonesListed, each_request,
};
pub use rows::{RECORDS, RecordSet, StoredZone, TABLES, ZONES};
pub use service::DnsService;

/// The domain of services and nodes, which the registry and the members of the cluster fill.
pub const SERVICES_DOMAIN: &str = "aspen";
/// The start of the keys of all rows.
pub const DNS_PREFIX: &str = domain::PREFIX;

//! The rows in which the store keeps DNS records and zones.

use aspen_api::codec::Wire;
use aspen_api::record;
use aspen_table::requests::{Cell, ColumnType};
use aspen_table::{AnyTable, Column, Table};
use bytes::Bytes;

use crate::limits::{MAX_DNS_DATA_BYTES, MAX_ZONE_DESCRIPTION_BYTES};
use crate::{Domain, RecordData, RecordType};

/// The values of each record type of a name.
pub const RECORDS: Table<(Domain, RecordType), RecordSet> =
    Table::<(Domain, RecordType), RecordSet>::with_codec(
        "dns_records",
        "dns:_record:{}:{}",
        encode,
        decode,
    )
    .key_columns(2)
    .columns(&[
        Column::text("name", |(name, _), _| name.to_string()),
        Column::text("record_type", |(_, of), _| of.to_string()),
        Column::new("ttl_seconds", ColumnType::Number, |_, set, _| {
            Cell::number(set.ttl_seconds.map(u64::from))
        }),
        Column::text("data", |_, set| set.data.to_json().to_string()),
    ]);
/// The settings of each zone.
pub const ZONES: Table<Domain, StoredZone> =
    Table::<Domain, StoredZone>::new("dns_zones", "dns:_zone:{}").key_columns(1).columns(&[
        Column::text("name", |name, _| name.to_string()),
        Column::flag("is_enabled", |_, zone| zone.is_enabled),
        Column::text("description", |_, zone| zone.description.clone()),
    ]);
/// Each change of a record rewrites the empty row of its zone here. The zone's serial number is the revision of
/// this row or of the zone, whichever is newer.
pub(crate) const CHANGES: Table<Domain, Bytes> = Table::raw("dns_changes", "dns:_change:{}");

/// All tables of DNS.
pub const TABLES: [&dyn AnyTable; 3] = [&RECORDS, &ZONES, &CHANGES];

record! {
    /// The stored values of one record type.
    pub struct StoredRecord {
        /// Their type.
        pub record_type: RecordType,
        /// Time for which resolvers may keep them.
        pub ttl_seconds: Option<u32>,
        /// Their JSON.
        pub data_json: String [MAX_DNS_DATA_BYTES],
    }

    /// A zone's stored settings.
    pub struct StoredZone {
        /// Whether its names are answered.
        pub is_enabled: bool,
        /// Time for which resolvers may keep records that have no time of their own.
        pub default_ttl_seconds: Option<u32>,
        /// What it is for.
        pub description: String [MAX_ZONE_DESCRIPTION_BYTES],
    }
}

/// The values of one record type of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSet {
    /// Time for which resolvers may keep them; absent takes that of the zone.
    pub ttl_seconds: Option<u32>,
    /// The values.
    pub data: RecordData,
}

fn encode(RecordSet { ttl_seconds, data }: &RecordSet) -> Result<Bytes, String> {
    let record_type = data.record_type();
    let data_json = data.to_json().to_string();
    let stored = StoredRecord { record_type, ttl_seconds: *ttl_seconds, data_json };
    stored.check().map(|()| stored.to_bytes()).map_err(|error| error.to_string())
}

fn decode(value: Bytes) -> Result<RecordSet, String> {
    let stored = StoredRecord::from_newer(value).map_err(|error| error.to_string())?;
    let data = RecordData::from_json(stored.record_type, &stored.data_json);
    Ok(RecordSet {
        ttl_seconds: stored.ttl_seconds,
        data: data.map_err(|error| error.to_string())?,
    })
}

impl StoredZone {
    /// A zone that answers, with nothing else set.
    pub(crate) fn new() -> Self {
        Self { is_enabled: true, default_ttl_seconds: None, description: String::new() }
    }
}

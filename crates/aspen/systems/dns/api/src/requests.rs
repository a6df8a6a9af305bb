//! The API requests that manage DNS records and zones, and their replies.

use aspen_api::kv::Consistency;
use aspen_api::{Key, Kind, Needs, Role, Scope, family, record, request};

use crate::limits::{
    MAX_DNS_DATA_BYTES, MAX_DNS_RESULTS, MAX_DOMAIN_BYTES, MAX_ZONE_DESCRIPTION_BYTES,
};
use crate::{Domain, RecordType};

fn needs(role: Role, domain: &Domain) -> Needs<'_> {
    Needs::role(role, Scope::Dns, domain.as_str())
}

/// Lists and aliases can lead to any name.
fn read_all() -> Needs<'static> {
    Needs::role(Role::Read, Scope::Dns, "")
}

record! {
    /// The values of one record type of a name.
    pub struct DnsRecord {
        /// The name.
        pub domain: Domain,
        /// The type.
        pub record_type: RecordType,
        /// Time for which resolvers may keep the values; absent takes that of the zone.
        pub ttl_seconds: Option<u32>,
        /// The values as JSON; see [`RecordData`](crate::RecordData).
        pub data_json: String [MAX_DNS_DATA_BYTES],
    }

    /// The answer to [`DnsSetRecord`] and [`DnsSetZone`].
    pub struct DnsSet {}

    /// The answer to [`DnsGetRecords`].
    pub struct DnsGot {
        /// The records, by type.
        pub records: Vec<DnsRecord> [RecordType::ALL.len()],
    }

    /// The answer to [`DnsDeleteRecords`].
    pub struct DnsDeleted {
        /// How many types were deleted.
        pub count: u32,
    }

    /// The answer to [`DnsScanRecords`].
    pub struct DnsScanned {
        /// The records, by name and type.
        pub records: Vec<DnsRecord> [MAX_DNS_RESULTS],
        /// Where the next page begins; absent on the last page.
        pub next_after: Option<Key>,
        /// How many damaged rows are left out.
        pub damaged_count: u32,
    }

    /// The answer to [`DnsResolve`].
    pub struct DnsResolved {
        /// Whether the name has records of the type.
        pub was_found: bool,
        /// First the aliases that were followed, then the records that were asked for.
        pub records: Vec<DnsRecord> [MAX_DNS_RESULTS],
    }

    /// A zone: a name with all names below it.
    pub struct DnsZone {
        /// The name.
        pub name: Domain,
        /// Whether its names are answered.
        pub is_enabled: bool,
        /// Time for which resolvers may keep records that have no time of their own.
        pub default_ttl_seconds: Option<u32>,
        /// What it is for.
        pub description: String [MAX_ZONE_DESCRIPTION_BYTES],
        /// Rises with each change of the zone.
        pub serial: u32,
    }

    /// The answer to [`DnsGetZone`].
    pub struct DnsZoneGot {
        /// The zone; absent if there is none of this name.
        pub zone: Option<DnsZone>,
    }

    /// The answer to [`DnsListZones`].
    pub struct DnsZonesListed {
        /// The zones, by name.
        pub zones: Vec<DnsZone> [MAX_DNS_RESULTS],
        /// The name behind which there are more; absent on the last page.
        pub next_after: Option<Domain>,
        /// How many damaged rows are left out.
        pub damaged_count: u32,
    }

    /// The answer to [`DnsDeleteZone`].
    pub struct DnsZoneDeleted {
        /// Whether there was a zone.
        pub was_deleted: bool,
        /// How many records were deleted with it.
        pub deleted_records: u64,
    }
}

request! {
    /// Replaces the values of one record type of a name.
    ///
    /// `INVALID_REQUEST` names the field that is wrong. `CONFLICT` if the name would have an alias and other
    /// records.
    pub struct DnsSetRecord {
        /// The name.
        pub domain: Domain,
        /// The type.
        pub record_type: RecordType,
        /// Time for which resolvers may keep the values; absent takes that of the zone.
        pub ttl_seconds: Option<u32>,
        /// The values as JSON; see [`RecordData`](crate::RecordData).
        pub data_json: String [MAX_DNS_DATA_BYTES],
    }
    number: family::DNS, 0;
    reply: DnsSet;
    kind: |_| Kind::Write;
    needs: |set| needs(Role::Write, &set.domain);
    audit: |it| format!("set the DNS record {} {} to {:.200}", it.domain, it.record_type, it.data_json);

    /// Reads the records of a name as they are stored.
    pub struct DnsGetRecords {
        /// The name.
        pub domain: Domain,
        /// The type; absent reads all types.
        pub record_type: Option<RecordType>,
    }
    number: family::DNS, 1;
    reply: DnsGot;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |get| needs(Role::Read, &get.domain);

    /// Deletes records of a name.
    pub struct DnsDeleteRecords {
        /// The name.
        pub domain: Domain,
        /// The type; absent deletes all types.
        pub record_type: Option<RecordType>,
    }
    number: family::DNS, 2;
    reply: DnsDeleted;
    kind: |_| Kind::Write;
    needs: |delete| needs(Role::Write, &delete.domain);
    audit: |it| match &it.record_type {
        Some(record_type) => format!("remove the DNS record {} {record_type}", it.domain),
        None => format!("remove the DNS records of {}", it.domain),
    };

    /// Lists records.
    pub struct DnsScanRecords {
        /// What their names must begin with.
        pub prefix: String [MAX_DOMAIN_BYTES],
        /// The most records wanted, at most 1,000.
        pub limit: u32,
        /// Where the page begins.
        pub after: Option<Key>,
    }
    number: family::DNS, 3;
    reply: DnsScanned;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| read_all();
    next: |scan, page| page.next_after.clone().map(|after| Self {
        after: Some(after),
        ..scan.clone()
    });

    /// Resolves a name with its wildcards and aliases, as the DNS port does. Names below `.aspen` are resolved
    /// there alone.
    pub struct DnsResolve {
        /// The name.
        pub domain: Domain,
        /// The type.
        pub record_type: RecordType,
    }
    number: family::DNS, 4;
    reply: DnsResolved;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| read_all();

    /// Creates or changes a zone.
    pub struct DnsSetZone {
        /// The name.
        pub name: Domain,
        /// Whether its names are answered; absent leaves it, and is true for a new zone.
        pub is_enabled: Option<bool>,
        /// Time for which resolvers may keep records that have no time of their own; absent leaves it.
        pub default_ttl_seconds: Option<u32>,
        /// What it is for; absent leaves it.
        pub description: Option<String> [MAX_ZONE_DESCRIPTION_BYTES],
    }
    number: family::DNS, 5;
    reply: DnsSet;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.name);
    audit: |it| format!("set the DNS zone {}", it.name);

    /// Reads a zone.
    pub struct DnsGetZone {
        /// Its name.
        pub name: Domain,
    }
    number: family::DNS, 6;
    reply: DnsZoneGot;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |it| needs(Role::Read, &it.name);

    /// Lists zones.
    pub struct DnsListZones {
        /// The most zones wanted, at most 1,000.
        pub limit: u32,
        /// The name behind which the page begins.
        pub after: Option<Domain>,
    }
    number: family::DNS, 7;
    reply: DnsZonesListed;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| read_all();
    next: |list, page| page.next_after.clone().map(|after| Self {
        after: Some(after),
        ..list.clone()
    });

    /// Deletes a zone. Its records stay unless their deletion is asked for.
    pub struct DnsDeleteZone {
        /// Its name.
        pub name: Domain,
        /// Whether to delete its records too. Records of zones below it stay.
        pub should_delete_records: bool,
    }
    number: family::DNS, 8;
    reply: DnsZoneDeleted;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.name);
    audit: |it| format!("remove the DNS zone {}", it.name);
}

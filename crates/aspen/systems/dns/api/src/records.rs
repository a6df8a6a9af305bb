//! Handlers of the API requests that manage DNS records.
//!
//! Invariants: a name with an alias has no other records; every change of a record raises the serial number of
//! its zone.

use std::sync::Arc;

use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_table::{AnyStore, Row, RowKey, Scan, Transactor, Txn, count_damaged};
use bytes::Bytes;

use crate::limits::{MAX_DNS_ALIASES, MAX_DNS_RESULT_BYTES, MAX_DNS_RESULTS, MAX_DNS_TTL};
use crate::names::{End, Found, Names, Wanted};
use crate::requests::{
    DnsDeleteRecords, DnsDeleted, DnsGetRecords, DnsGot, DnsRecord, DnsResolve, DnsResolved,
    DnsScanRecords, DnsScanned, DnsSet, DnsSetRecord,
};
use crate::rows::{CHANGES, RECORDS, RecordSet, ZONES};
use crate::{Domain, RecordData, RecordType, SERVICES_DOMAIN};

/// A right over one of these names would read like a right over all zones.
const RESERVED_NAMES: [&str; 2] = ["_zone", "_change"];

/// Refuses names that records and zones cannot have.
pub(crate) fn ensure_own(name: &Domain) -> Result<(), ApiError> {
    if name.is_within(SERVICES_DOMAIN) {
        let text = format!(
            "names below .{SERVICES_DOMAIN} are those of services and nodes; use \"aspen service register\""
        );
        return Err(invalid(text));
    }
    if RESERVED_NAMES.contains(&name.as_str()) {
        Err(invalid(format!("the name {name} is reserved")))
    } else {
        Ok(())
    }
}

pub(crate) fn ensure_ttl(ttl_seconds: Option<u32>) -> Result<(), ApiError> {
    let most = MAX_DNS_TTL.as_secs();
    match ttl_seconds {
        Some(ttl) if u64::from(ttl) > most => {
            Err(invalid(format!("the TTL is {ttl} s; it must be 0 to {most} s")))
        }
        _ => Ok(()),
    }
}

/// The keys of all records that a name can have.
fn record_keys(name: &Domain) -> impl Iterator<Item = (Domain, RecordType)> {
    RecordType::ALL.iter().map(|record_type| (name.clone(), *record_type))
}

/// The zones that a name can belong to, the closest first.
fn zone_names(name: &Domain) -> Vec<Domain> {
    name.with_parents().flat_map(str::parse).collect()
}

/// Reads the types of a name's records, and the zone that the name belongs to.
async fn find(txn: &Txn, name: &Domain) -> Result<(Vec<RecordType>, Option<Domain>), ApiError> {
    let zones = zone_names(name);
    let keys = record_keys(name).map(|key| RECORDS.key(&key));
    let keys = keys.chain(zones.iter().map(|zone| ZONES.key(zone)));
    txn.load(keys.collect::<Result<_, _>>()?).await?;
    // No value is decoded, so that a damaged record can be replaced or deleted.
    let records = record_keys(name).filter(|key| txn.written(&RECORDS, key).is_some());
    let zone = zones.into_iter().find(|zone| txn.written(&ZONES, zone).is_some());
    Ok((records.map(|(_, record_type)| record_type).collect(), zone))
}

fn raise_serial(txn: &Txn, zone: Option<Domain>) {
    if let Some(zone) = zone {
        txn.set(&CHANGES, &zone, &Bytes::new());
    }
}

pub(crate) async fn set(
    store: Arc<AnyStore>,
    _: Caller,
    request: DnsSetRecord,
) -> Result<DnsSet, ApiError> {
    let DnsSetRecord { domain, record_type, ttl_seconds, data_json } = request;
    ensure_own(&domain)?;
    ensure_ttl(ttl_seconds)?;
    let data = RecordData::from_json(record_type, &data_json);
    let data = data.map_err(|error| invalid(error.to_string()))?;
    let domain = &domain;
    let set = &RecordSet { ttl_seconds, data };
    let change = |txn: Txn| async move {
        let (types, zone) = find(&txn, domain).await?;
        let is_alias = |one: RecordType| one == RecordType::Cname;
        if let Some(other) =
            types.into_iter().find(|other| is_alias(*other) != is_alias(record_type))
        {
            let new = record_type.name();
            let old = other.name();
            let text = format!(
                "{domain} cannot have a {new} record beside its {old} record: an alias (CNAME) has no other \
                 records. Delete the {old} record first"
            );
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        txn.set(&RECORDS, &(domain.clone(), record_type), set);
        raise_serial(&txn, zone);
        Ok(DnsSet {})
    };
    Transactor::new((*store).clone()).run(change).await
}

pub(crate) async fn delete(
    store: Arc<AnyStore>,
    _: Caller,
    DnsDeleteRecords { domain, record_type }: DnsDeleteRecords,
) -> Result<DnsDeleted, ApiError> {
    let domain = &domain;
    let change = |txn: Txn| async move {
        let (mut types, zone) = find(&txn, domain).await?;
        types.retain(|one| record_type.is_none_or(|wanted| wanted == *one));
        types.iter().for_each(|one| txn.delete(&RECORDS, &(domain.clone(), *one)));
        raise_serial(&txn, zone.filter(|_| !types.is_empty()));
        Ok(DnsDeleted { count: types.len() as u32 })
    };
    Transactor::new((*store).clone()).run(change).await
}

fn shown(domain: Domain, ttl_seconds: Option<u32>, data: &RecordData) -> DnsRecord {
    let record_type = data.record_type();
    let data_json = data.to_json().to_string();
    DnsRecord { domain, record_type, ttl_seconds, data_json }
}

pub(crate) async fn get(
    store: Arc<AnyStore>,
    _: Caller,
    DnsGetRecords { domain, record_type }: DnsGetRecords,
) -> Result<DnsGot, ApiError> {
    let keys = record_keys(&domain).filter(|key| record_type.is_none_or(|wanted| wanted == key.1));
    let keys: Vec<_> = keys.collect();
    let rows = RECORDS.get_many(&*store, &keys, None).await?.into_iter().flatten();
    let records = rows.map(|row| shown(row.key.0, row.value.ttl_seconds, &row.value.data));
    Ok(DnsGot { records: records.collect() })
}

pub(crate) fn check_limit(limit: u32) -> Result<usize, ApiError> {
    if (1..=MAX_DNS_RESULTS).contains(&(limit as usize)) {
        Ok(limit as usize)
    } else {
        Err(invalid(format!("the limit is {limit}; it must be 1 to {MAX_DNS_RESULTS}")))
    }
}

pub(crate) async fn scan(
    store: Arc<AnyStore>,
    _: Caller,
    DnsScanRecords { prefix, limit, after }: DnsScanRecords,
) -> Result<DnsScanned, ApiError> {
    let limit = check_limit(limit)?;
    let unknown = || invalid("the list cannot continue at this key; start it again");
    let after = after.map(|key| RECORDS.parse(&key).ok_or_else(unknown)).transpose()?;
    let scan = RECORDS.scan().starting_with(&prefix.to_ascii_lowercase());
    let mut scan = scan.continuing(after.as_ref()).limit(limit + 1);
    let mut records = Vec::<DnsRecord>::new();
    let mut bytes = 0;
    let mut damaged = Vec::new();
    while let Some(page) = scan.next_page(&*store).await? {
        damaged.extend(page.damaged);
        for Row { key: (domain, _), value, .. } in page.rows {
            if records.len() == limit || bytes > MAX_DNS_RESULT_BYTES {
                let last = records
                    .last()
                    .map(|last| RECORDS.key(&(last.domain.clone(), last.record_type)));
                let next_after = last.transpose()?;
                let damaged_count = count_damaged(&damaged, next_after.as_ref());
                return Ok(DnsScanned { records, next_after, damaged_count });
            }
            let record = shown(domain, value.ttl_seconds, &value.data);
            bytes += record.data_json.len();
            records.push(record);
        }
    }
    Ok(DnsScanned { records, next_after: None, damaged_count: count_damaged(&damaged, None) })
}

/// Reads what a lookup of a name may need.
async fn load(store: &AnyStore, name: &Domain, names: &mut Names) -> Result<(), ApiError> {
    let wildcards = name.with_parents().skip(1).flat_map(|above| format!("*.{above}").parse());
    let owners: Vec<Domain> = wildcards.chain([name.clone()]).collect();
    let keys: Vec<_> = owners.iter().flat_map(record_keys).collect();
    let mut records = RECORDS.get_many(store, &keys, None).await?;
    let mut zones = zone_names(name);
    if records.iter().flatten().any(|row| row.key.0 != *name) {
        // The closest name that exists may keep a wildcard from standing for this name.
        let record = closest(store, RECORDS.scan(), name, |key| &key.0).await?;
        records.extend(RECORDS.get_many(store, record.as_slice(), None).await?);
        zones.extend(closest(store, ZONES.scan(), name, |zone| zone).await?);
    }
    for row in records.into_iter().flatten() {
        names.set_record((row.key.clone(), Some(row)));
    }
    for row in ZONES.get_many(store, &zones, None).await?.into_iter().flatten() {
        names.set_zone((row.key.clone(), Some(row)));
    }
    Ok(())
}

/// The key that shares the most labels with a name. Keys are not sorted by their last labels, so all are
/// read.
async fn closest<K: RowKey, V>(
    store: &AnyStore,
    mut scan: Scan<K, V>,
    name: &Domain,
    name_of: fn(&K) -> &Domain,
) -> Result<Option<K>, ApiError> {
    let shared =
        |key: &K| name.with_parents().filter(|above| name_of(key).is_within(above)).count();
    let mut closest = None;
    while let Some(keys) = scan.next_keys(store).await? {
        closest = keys.into_iter().chain(closest).max_by_key(shared);
    }
    Ok(closest)
}

pub(crate) async fn resolve(
    store: Arc<AnyStore>,
    _: Caller,
    DnsResolve { domain, record_type }: DnsResolve,
) -> Result<DnsResolved, ApiError> {
    let mut names = Names::default();
    let mut read = Vec::new();
    let mut next = Some(domain.clone());
    while let Some(name) = next.take().filter(|_| read.len() <= MAX_DNS_ALIASES) {
        load(&store, &name, &mut names).await?;
        read.push(name);
        // A wildcard answers for a name that is not read yet, although that name may have its own records.
        let answer = names.look_up(&domain, Wanted::Type(record_type));
        let owners = answer.records.iter().map(|found| found.name.clone());
        next = owners.chain(answer.open_alias()).find(|name| !read.contains(name));
    }
    let answer = names.look_up(&domain, Wanted::Type(record_type));
    let was_found = matches!(answer.end, End::Found | End::Zone(_));
    let zone = match answer.end {
        End::Zone(authority) => {
            let zone = authority.zone.parse().ok();
            zone.map(|zone| shown(zone, None, &RecordData::Soa(authority.soa)))
        }
        _ => None,
    };
    let records = answer
        .records
        .into_iter()
        .map(|Found { name, ttl_seconds, set }| shown(name, Some(ttl_seconds), &set.data));
    Ok(DnsResolved { was_found, records: records.chain(zone).collect() })
}

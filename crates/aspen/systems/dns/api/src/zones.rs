//! Handlers of the API requests that manage DNS zones.

use std::sync::Arc;

use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_table::{AnyStore, Row, Transactor, Txn, count_damaged};

use crate::Domain;
use crate::records::{check_limit, ensure_own, ensure_ttl};
use crate::requests::{
    DnsDeleteZone, DnsGetZone, DnsListZones, DnsSet, DnsSetZone, DnsZone, DnsZoneDeleted,
    DnsZoneGot, DnsZonesListed,
};
use crate::rows::{CHANGES, RECORDS, StoredZone, ZONES};

/// Records that one transaction deletes.
const DELETED_AT_ONCE: usize = 500;

pub(crate) async fn set(
    store: Arc<AnyStore>,
    _: Caller,
    DnsSetZone { name, is_enabled, default_ttl_seconds, description }: DnsSetZone,
) -> Result<DnsSet, ApiError> {
    ensure_own(&name)?;
    ensure_ttl(default_ttl_seconds)?;
    if name.as_str().starts_with('*') {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "a zone's name has no wildcard"));
    }
    let name = &name;
    let description = &description;
    let change = |txn: Txn| async move {
        let old = txn.get(&ZONES, name).await?.unwrap_or_else(StoredZone::new);
        let zone = StoredZone {
            is_enabled: is_enabled.unwrap_or(old.is_enabled),
            default_ttl_seconds: default_ttl_seconds.or(old.default_ttl_seconds),
            description: description.clone().unwrap_or(old.description),
        };
        txn.set(&ZONES, name, &zone);
        Ok(DnsSet {})
    };
    Transactor::new((*store).clone()).run(change).await
}

/// Zones with their serial numbers.
async fn shown(
    store: &AnyStore,
    rows: Vec<Row<Domain, StoredZone>>,
) -> Result<Vec<DnsZone>, ApiError> {
    let names: Vec<_> = rows.iter().map(|row| row.key.clone()).collect();
    let changes = CHANGES.get_many(store, &names, None).await?;
    let zones = rows.into_iter().zip(changes).map(|(row, change)| {
        let StoredZone { is_enabled, default_ttl_seconds, description } = row.value;
        let serial =
            change.map_or(row.revision, |change| change.revision.max(row.revision)).0 as u32;
        DnsZone { name: row.key, is_enabled, default_ttl_seconds, description, serial }
    });
    Ok(zones.collect())
}

pub(crate) async fn get(
    store: Arc<AnyStore>,
    _: Caller,
    DnsGetZone { name }: DnsGetZone,
) -> Result<DnsZoneGot, ApiError> {
    let row = ZONES.get(&*store, &name).await?;
    Ok(DnsZoneGot { zone: shown(&store, Vec::from_iter(row)).await?.pop() })
}

pub(crate) async fn list(
    store: Arc<AnyStore>,
    _: Caller,
    DnsListZones { limit, after }: DnsListZones,
) -> Result<DnsZonesListed, ApiError> {
    let page =
        ZONES.scan().continuing(after.as_ref()).limit(check_limit(limit)?).page(&*store).await?;
    let next = page.next.as_ref().map(|name| ZONES.key(name)).transpose()?;
    let damaged_count = count_damaged(&page.damaged, next.as_ref());
    Ok(DnsZonesListed {
        zones: shown(&store, page.rows).await?,
        next_after: page.next,
        damaged_count,
    })
}

/// Deletes all records of a zone, in several steps. Returns how many there were.
async fn delete_records(store: &AnyStore, name: &Domain) -> Result<u64, ApiError> {
    let mut zones = ZONES.scan();
    let mut below = Vec::new();
    while let Some(zones) = zones.next_keys(store).await? {
        below
            .extend(zones.into_iter().filter(|zone| zone != name && zone.is_within(name.as_str())));
    }
    let is_own = |domain: &Domain| {
        domain.is_within(name.as_str()) && !below.iter().any(|zone| domain.is_within(zone.as_str()))
    };
    let mut records = RECORDS.scan().limit(DELETED_AT_ONCE);
    let mut count = 0;
    while let Some(mut keys) = records.next_keys(store).await? {
        keys.retain(|(domain, _)| is_own(domain));
        if !keys.is_empty() {
            let deletions = keys.iter().map(|key| RECORDS.delete(key)).collect::<Result<_, _>>()?;
            store.write(deletions).await?;
        }
        count += keys.len() as u64;
    }
    Ok(count)
}

pub(crate) async fn delete(
    store: Arc<AnyStore>,
    _: Caller,
    DnsDeleteZone { name, should_delete_records }: DnsDeleteZone,
) -> Result<DnsZoneDeleted, ApiError> {
    if store.get(ZONES.key(&name)?).await?.item.is_none() {
        return Ok(DnsZoneDeleted { was_deleted: false, deleted_records: 0 });
    }
    let deleted_records =
        if should_delete_records { delete_records(&store, &name).await? } else { 0 };
    store.write(vec![CHANGES.delete(&name)?, ZONES.delete(&name)?]).await?;
    Ok(DnsZoneDeleted { was_deleted: true, deleted_records })
}

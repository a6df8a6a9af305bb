//! Restores zones with their records from a backup. It sends the usual requests, which check the records and
//! raise the serial numbers.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_api::{ApiError, KeyValueStore, invalid};
use aspen_dns::{DnsSetRecord, DnsSetZone, Domain, RECORDS, RecordSet, RecordType, ZONES};
use aspen_part::{Live, Undo};

pub(crate) async fn zones(undo: Arc<Undo>) -> Result<(), ApiError> {
    undo.reject_delete()?;
    let site = &undo.site;
    let all = undo.rows(&ZONES, ZONES.scan()).await?;
    let all: BTreeSet<_> = all.iter().map(|(name, _)| name.as_str()).collect();
    for (name, new_name, zone) in undo.named(&ZONES).await? {
        let live = ZONES.get(&site.store, &new_name).await?.map(|row| row.value);
        if undo.admit(new_name.as_str(), Live::of(live.as_ref(), &zone)) {
            // The request checks the name, but cannot clear a setting.
            let is_enabled = Some(zone.is_enabled);
            let create = DnsSetZone {
                name: new_name.clone(),
                is_enabled,
                default_ttl_seconds: None,
                description: None,
            };
            site.others.ask(&create).await?;
            site.store.write(vec![ZONES.set(&new_name, &zone)?]).await?;
        }
        // Records are not sorted by their zones.
        let mut rest = RECORDS.scan().range()?;
        while let Some(page) = undo.next_page(&mut rest).await? {
            for row in page {
                let Some((domain, _)) = RECORDS.parse(&row.key) else { continue };
                if domain.with_parents().find(|zone| all.contains(zone)) == Some(name.as_str()) {
                    let host = domain.as_str().strip_suffix(name.as_str()).unwrap_or_default();
                    let domain = format!("{host}{new_name}").parse::<Domain>();
                    let domain = domain.map_err(|error| invalid(error.to_string()))?;
                    record(&undo, domain, RECORDS.decode(&row.key, row.item.value)?).await?;
                }
            }
        }
    }
    Ok(())
}

async fn record(undo: &Undo, domain: Domain, saved: RecordSet) -> Result<(), ApiError> {
    let record_type = saved.data.record_type();
    let rows = RECORDS.scan().under(&domain).all(&undo.site.store).await?.rows;
    let is_alias = |of| of == RecordType::Cname;
    // A name with an alias has no other records.
    let live = if rows.iter().any(|row| is_alias(row.key.1) != is_alias(record_type)) {
        Live::Protected
    } else {
        Live::of(rows.iter().find(|row| row.key.1 == record_type).map(|row| &row.value), &saved)
    };
    if undo.admit(format!("{domain} {record_type}"), live) {
        let data_json = saved.data.to_json().to_string();
        let set = DnsSetRecord { domain, record_type, ttl_seconds: saved.ttl_seconds, data_json };
        undo.site.others.ask(&set).await?;
    }
    Ok(())
}

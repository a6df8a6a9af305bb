//! Holds DNS records and zones in memory, and resolves names from them.
//!
//! Names are sorted from the right, `com.example.api`, so that all names below one follow it.

use core::iter::successors;
use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_api::kv::Item;
use aspen_api::{Key, Revision};
use aspen_table::{Change, Row};

use crate::limits::{DEFAULT_DNS_TTL, MAX_DNS_ALIASES};
use crate::rows::{CHANGES, RECORDS, RecordSet, StoredZone, ZONES};
use crate::{Domain, RecordData, RecordType, Soa};

/// Records and zones in memory, which resolve names without a store.
#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<String, Name>);

#[derive(Clone, Debug, Default)]
struct Name {
    sets: BTreeMap<RecordType, Arc<RecordSet>>,
    zone: Option<(StoredZone, Revision)>,
    /// The last change of a record of the zone.
    changed: Option<Revision>,
}

/// Which records of a name are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The records of one type.
    Type(RecordType),
    /// The records of any one type.
    Any,
    /// Records of a type that no name here has.
    Other,
}

/// What the records say about a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The records: first the aliases that were followed, then the requested records.
    pub records: Vec<Found>,
    /// How the lookup ended.
    pub end: End,
}

/// Values of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The name. It has the values itself, or through a wildcard.
    pub name: Domain,
    /// Time for which resolvers may keep them.
    pub ttl_seconds: u32,
    /// The values.
    pub set: Arc<RecordSet>,
}

/// How a lookup ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The last records are the requested records.
    Found,
    /// The data of a zone was asked for, and this is it.
    Zone(Authority),
    /// The last name has no records of this type.
    NoData(Authority),
    /// The last name does not exist.
    NoName(Authority),
    /// This name has no records, and no zone that is enabled.
    Foreign(Domain),
    /// There are too many aliases.
    TooLong,
}

/// The zone that a name belongs to. A name without a zone is a zone of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// The name of the zone.
    pub zone: String,
    /// Its data.
    pub soa: Soa,
    /// Rises with each change of the zone.
    pub serial: u32,
}

impl Answer {
    /// The name behind the last alias, if the lookup ended before it found records of that name.
    pub fn open_alias(&self) -> Option<Domain> {
        match &self.records.last()?.set.data {
            RecordData::Cname(target) if self.end != End::Found => target.parse().ok(),
            _ => None,
        }
    }
}

/// A name that this server answers for.
struct ServedName<'n, 'd> {
    /// Its records, if it has any.
    name: Option<&'n Name>,
    /// The time for which resolvers may keep records that have no time of their own.
    ttl_seconds: u32,
    zone: &'d str,
    /// Whether neither the name nor any name below it exists.
    is_missing: bool,
}

/// `api.example.com` as `com.example.api`.
fn from_right(name: &str) -> String {
    let mut key = String::with_capacity(name.len());
    for label in name.rsplit('.') {
        if !key.is_empty() {
            key.push('.');
        }
        key.push_str(label);
    }
    key
}

impl Name {
    fn is_empty(&self) -> bool {
        self.sets.is_empty() && self.zone.is_none() && self.changed.is_none()
    }

    fn exists(&self) -> bool {
        !self.sets.is_empty() || self.zone.is_some()
    }

    fn serial(&self) -> u32 {
        let zone = self.zone.as_ref().map(|(_, revision)| *revision);
        let newest = zone.max(self.changed).unwrap_or_default();
        // Serial numbers begin again behind the largest one (RFC 1982).
        newest.0 as u32
    }
}

impl Names {
    /// Takes in what a row holds now; nothing if it is deleted or damaged. Rows of other tables are ignored.
    pub fn apply(&mut self, key: &Key, item: Option<Item>) {
        if let Some(record) = RECORDS.change(key, item.clone()) {
            self.set_record(record);
        } else if let Some(zone) = ZONES.change(key, item.clone()) {
            self.set_zone(zone);
        } else if let Some((name, row)) = CHANGES.change(key, item) {
            self.edit(&name, |known| known.changed = row.map(|row| row.revision));
        }
    }

    pub(crate) fn set_record(&mut self, (key, row): Change<(Domain, RecordType), RecordSet>) {
        self.edit(&key.0, |known| match row {
            Some(Row { value, .. }) => drop(known.sets.insert(key.1, Arc::new(value))),
            None => drop(known.sets.remove(&key.1)),
        });
    }

    pub(crate) fn set_zone(&mut self, (name, row): Change<Domain, StoredZone>) {
        self.edit(&name, |known| known.zone = row.map(|row| (row.value, row.revision)));
    }

    fn edit(&mut self, name: &Domain, change: impl FnOnce(&mut Name)) {
        let location = from_right(name.as_str());
        let known = self.0.entry(location.clone()).or_default();
        change(known);
        if known.is_empty() {
            self.0.remove(&location);
        }
    }

    /// Whether any name below this one exists.
    fn has_below(&self, key: &str) -> bool {
        let start = format!("{key}.");
        let below = self.0.range(start.clone()..).take_while(|(key, _)| key.starts_with(&start));
        below.map(|(_, name)| name).any(Name::exists)
    }

    /// Finds a name, or the wildcard that stands for it. `None` if it is not for this server to answer.
    fn location<'n, 'd>(&'n self, name: &'d str) -> Option<ServedName<'n, 'd>> {
        let key = from_right(name);
        // A name above this one is as long as its key, with which this key begins.
        let above = || successors(Some(&key[..]), |key| Some(key.rsplit_once('.')?.0));
        let zone = above().find_map(|key| Some((key.len(), &self.0.get(key)?.zone.as_ref()?.0)));
        if zone.is_some_and(|(_, zone)| !zone.is_enabled) {
            return None;
        }
        let own = |key: &str| self.0.get(key).filter(|found| !found.sets.is_empty());
        // Only the closest name that exists may have the wildcard (RFC 4592). A name with names below it
        // exists.
        let wildcard = || {
            let exists =
                |key: &&str| self.0.get(*key).is_some_and(Name::exists) || self.has_below(key);
            let closest = above().find(exists).filter(|closest| closest.len() < key.len())?;
            Some((closest.len(), own(&format!("{closest}.*"))?))
        };
        let found = own(&key).map(|found| (key.len(), found)).or_else(wildcard);
        let len = zone.map(|(len, _)| len).or(found.map(|(len, _)| len))?;
        let ttl_seconds = zone.and_then(|(_, zone)| zone.default_ttl_seconds);
        Some(ServedName {
            name: found.map(|(_, found)| found),
            ttl_seconds: ttl_seconds.unwrap_or(DEFAULT_DNS_TTL.as_secs() as u32),
            zone: &name[name.len() - len..],
            is_missing: found.is_none() && len < name.len() && !self.has_below(&key),
        })
    }

    /// The data of a zone, as its records or the default has it.
    fn authority(&self, zone: &str) -> Authority {
        let known = self.0.get(&from_right(zone));
        let own = known.and_then(|known| known.sets.get(&RecordType::Soa));
        let soa = match own.map(|set| &set.data) {
            Some(RecordData::Soa(soa)) => soa.clone(),
            _ => Soa {
                mname: format!("ns.{zone}"),
                rname: format!("hostmaster.{zone}"),
                refresh: 7_200,
                retry: 900,
                expire: 1_209_600,
                minimum: 300,
            },
        };
        let serial = known.map_or(0, Name::serial).max(1);
        Authority { zone: zone.to_owned(), soa, serial }
    }

    /// The NS record of a zone that has none of its own: the first name server in its SOA record.
    fn name_server(&self, zone: &str) -> Option<Arc<RecordSet>> {
        self.0.get(&from_right(zone))?.zone.as_ref()?;
        let data = RecordData::Ns(vec![self.authority(zone).soa.mname]);
        Some(Arc::new(RecordSet { ttl_seconds: None, data }))
    }

    /// Resolves a name with its wildcards and aliases.
    pub fn look_up(&self, name: &Domain, wanted: Wanted) -> Answer {
        let mut name = name.clone();
        let mut records = Vec::new();
        for _ in 0..=MAX_DNS_ALIASES {
            let Some(location) = self.location(name.as_str()) else {
                return Answer { records, end: End::Foreign(name) };
            };
            if wanted == Wanted::Type(RecordType::Soa) && location.zone == name.as_str() {
                return Answer { records, end: End::Zone(self.authority(location.zone)) };
            }
            let set = |record_type| location.name.and_then(|found| found.sets.get(&record_type));
            // The data of a zone is no answer without the zone's serial number.
            let is_plain = |set: &&Arc<RecordSet>| set.data.record_type() != RecordType::Soa;
            let alias = set(RecordType::Cname);
            let set = match wanted {
                Wanted::Type(record_type) => set(record_type),
                Wanted::Any => location.name.and_then(|found| found.sets.values().find(is_plain)),
                Wanted::Other => None,
            };
            let wants_server = wanted == Wanted::Type(RecordType::Ns) && set.or(alias).is_none();
            let server = wants_server.then(|| self.name_server(name.as_str())).flatten();
            let Some(found) = set.or(alias).or(server.as_ref()) else {
                let authority = self.authority(location.zone);
                let end = if location.is_missing {
                    End::NoName(authority)
                } else {
                    End::NoData(authority)
                };
                return Answer { records, end };
            };
            let ttl_seconds = found.ttl_seconds.unwrap_or(location.ttl_seconds);
            records.push(Found { name, ttl_seconds, set: found.clone() });
            match &found.data {
                RecordData::Cname(target) if set.is_none() => match target.parse() {
                    Ok(target) => name = target,
                    Err(_) => return Answer { records, end: End::TooLong },
                },
                _ => return Answer { records, end: End::Found },
            }
        }
        Answer { records, end: End::TooLong }
    }
}

//! Secrets with versions. All versions of a secret are one row, so each change is atomic.

use std::collections::BTreeMap;

use aspen_wasm_guest_sdk::host::{self, SqlQuery};
use aspen_wasm_guest_sdk::{Data, HostError, Value, json};
use serde::{Deserialize, Serialize};

use crate::rows::{Named, Row};
use crate::{Result, invalid};

/// A further version replaces the oldest.
const MAX_VERSIONS: usize = 10;
const MAX_SECRET_BYTES: usize = 32 << 10;
const PAGE: u32 = 100;

#[derive(Default, Serialize, Deserialize)]
struct Secret {
    updated_ms: u64,
    current: u64,
    versions: BTreeMap<u64, Version>,
}

impl Row for Secret {
    const KIND: &str = "secret";
}

#[derive(Serialize, Deserialize)]
struct Version {
    created_ms: u64,
    state: State,
    /// JSON as text, so that a deeply nested secret cannot make its row unreadable.
    data: String,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Active,
    Deleted,
    Destroyed,
}

impl Secret {
    /// A version that still has its data. The default is the newest.
    fn version(&mut self, number: Option<u64>) -> Result<&mut Version> {
        let number = number.unwrap_or(self.current);
        let found = self.versions.get_mut(&number).filter(|it| it.state != State::Destroyed);
        let text = format!("version {number} does not exist, or was destroyed");
        found.ok_or_else(|| HostError::new("NOT_FOUND", text))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Put {
    name: String,
    data: Value,
    /// The version that must be the newest; 0 for a new secret.
    cas: Option<u64>,
}

pub fn put(Put { name, data, cas }: Put) -> Result<Value> {
    let data = data.to_string();
    let now_ms = host::current_time_ms()?;
    if data.len() > MAX_SECRET_BYTES {
        return Err(invalid(format!("a secret has at most {MAX_SECRET_BYTES} bytes")));
    }
    let secret = Secret::upsert(&name, |old| {
        let Secret { current, mut versions, .. } = old.unwrap_or_default();
        if cas.is_some_and(|expected| expected != current) {
            let text = format!("the newest version is {current}; read it, and try again");
            return Err(HostError::new("CAS_CONFLICT", text));
        }
        let version = Version { created_ms: now_ms, state: State::Active, data: data.clone() };
        versions.insert(current + 1, version);
        if versions.len() > MAX_VERSIONS {
            versions.pop_first();
        }
        Ok(Secret { updated_ms: now_ms, current: current + 1, versions })
    })?;
    Ok(json!(secret.current))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Select {
    name: String,
    version: Option<u64>,
}

pub fn get(Select { name, version }: Select) -> Result<Value> {
    let mut secret = Secret::load(&name)?;
    let number = version.unwrap_or(secret.current);
    let found = secret.version(version)?;
    if found.state == State::Deleted {
        let text = format!("version {number} is deleted; undelete restores it");
        return Err(HostError::new("NOT_FOUND", text));
    }
    Ok(json!({ "version": number, "data": found.data.parse::<Value>()? }))
}

pub fn set_state(Select { name, version }: Select, state: State) -> Result<Value> {
    Secret::update(&name, |secret| {
        let version = secret.version(version)?;
        version.state = state;
        if state == State::Destroyed {
            version.data.clear();
        }
        Ok(())
    })?;
    Ok(json!(state))
}

pub fn history(Named { name }: Named) -> Result<Value> {
    let line = |(number, it): (u64, Version)| json!({ "version": number, "created_ms": it.created_ms, "state": it.state });
    Ok(Secret::load(&name)?.versions.into_iter().map(line).collect())
}

pub fn remove(Named { name }: Named) -> Result<Value> {
    let key = Secret::key(&name)?;
    host::kv_get_value(&key)?.ok_or_else(|| Secret::missing(&name))?;
    host::kv_delete_key(key).map(|()| json!("removed"))
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct List {
    prefix: String,
    cursor: Option<Data>,
}

pub fn list(List { prefix, cursor }: List) -> Result<Value> {
    let page = host::kv_scan_full(Secret::prefix() + &prefix, PAGE, cursor)?;
    let names = page.entries.iter().map(|it| Data::from(&it.key[Secret::prefix().len()..]));
    Ok(json!({ "names": names.collect::<Vec<_>>(), "cursor": page.continuation_token }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stale {
    older_than_ms: u64,
}

/// The secrets that are due for a new version, oldest first.
pub fn stale(Stale { older_than_ms }: Stale) -> Result<Value> {
    let before_ms = host::current_time_ms()?.saturating_sub(older_than_ms);
    let found = host::execute_sql(&SqlQuery::new(
        "SELECT key, (value->>'updated_ms')::bigint AS at FROM kv \
         WHERE starts_with(key, $1) AND (value->>'updated_ms')::bigint <= $2 ORDER BY at, key",
        &[json!(Secret::prefix()), json!(before_ms)],
    ))?;
    let names =
        found.rows.iter().filter_map(|row| row[0].as_str()?.strip_prefix(&Secret::prefix()));
    Ok(json!({ "names": names.collect::<Vec<_>>(), "is_truncated": found.is_truncated }))
}

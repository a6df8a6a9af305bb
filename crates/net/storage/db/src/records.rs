//! The collection of records: a key-value map with values of any type.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use net_wire::record;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::collection::{Collection, Write};
use crate::model::split_map;
use crate::{Change, Changes, DbError, FoldError, Model};

/// Maximum size of a key in bytes.
const MAX_KEY_BYTES: usize = 1_024;
/// Maximum size in bytes of a value, as JSON.
const MAX_VALUE_BYTES: usize = 1 << 20;

const PUT: u8 = 0x40;
const REMOVED: u8 = 0x41;

record! {
    /// A value of a key.
    pub struct Put {
        /// The key.
        pub key: String [MAX_KEY_BYTES],
        /// JSON.
        pub value: String [MAX_VALUE_BYTES],
    }

    /// A key without a value.
    pub struct Removed {
        /// The key.
        pub key: String [MAX_KEY_BYTES],
    }
}

/// All records of a collection: JSON by key.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RecordState(BTreeMap<String, Arc<str>>);

impl Model for RecordState {
    const NAME: &str = "records";

    fn apply(&mut self, change: &Change) -> Result<(), FoldError> {
        match change.dispatch {
            PUT => {
                let Put { key, value } = change.body()?;
                self.0.insert(key, value.into());
            }
            REMOVED => {
                self.0.remove(&change.body::<Removed>()?.key);
            }
            _ => return Err(change.unknown()),
        }
        Ok(())
    }

    fn split(&mut self, bytes: usize) -> Option<Self> {
        let bytes_of = |key: &String, value: &Arc<str>| (key.len() + value.len()) * 2;
        split_map(&mut self.0, bytes, bytes_of).map(Self)
    }

    fn merge(&mut self, rows: Self) {
        self.0.extend(rows.0);
    }
}

/// A collection of values of one type.
pub struct Records<T> {
    pub(crate) rows: Arc<Collection<RecordState>>,
    pub(crate) value: PhantomData<fn(T) -> T>,
}

impl<T: Serialize + DeserializeOwned> Records<T> {
    fn decode(text: &str) -> Result<T, DbError> {
        serde_json::from_str(text).map_err(|error| DbError::Invalid(error.to_string()))
    }

    /// Stores a value, and replaces an older one.
    pub async fn put(&self, key: &str, value: &T) -> Result<Write, DbError> {
        if key.is_empty() {
            return Err(DbError::Invalid("the key is empty".to_owned()));
        }
        let value =
            serde_json::to_string(value).map_err(|error| DbError::Invalid(error.to_string()))?;
        let token = self.rows.write(PUT, &Put { key: key.to_owned(), value }).await?;
        Ok(Write::new(0, token))
    }

    /// Removes a value.
    pub async fn delete(&self, key: &str) -> Result<Write, DbError> {
        self.rows.find(("record", key), |state| state.0.get(key).map(drop)).await?;
        let token = self.rows.write(REMOVED, &Removed { key: key.to_owned() }).await?;
        Ok(Write::new(0, token))
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Result<Option<T>, DbError> {
        self.rows.read(|state| state.0.get(key).map(|text| Self::decode(text)).transpose())
    }

    /// Keys that begin with a text, with their values, in the order of the keys.
    pub fn list(&self, prefix: &str) -> Result<Vec<(String, T)>, DbError> {
        self.rows.read(|state| {
            let rows = state.0.range(prefix.to_owned()..);
            let rows = rows.take_while(|(key, _)| key.starts_with(prefix));
            rows.map(|(key, text)| Ok((key.clone(), Self::decode(text)?))).collect()
        })
    }

    /// Waits until this node has every value that was written before this call, on any node.
    pub async fn refresh(&self) -> Result<(), DbError> {
        self.rows.refresh().await
    }

    /// Tells of changes from now on.
    pub fn changes(&self) -> Changes {
        self.rows.changes()
    }
}

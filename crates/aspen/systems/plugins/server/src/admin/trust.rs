//! Manages the list of trusted plugin authors.

use aspen_api::{ApiError, ErrorCode};
use aspen_plugin_api::limits::MAX_TRUSTED_KEYS;
use aspen_plugin_api::requests::{AddAuthor, Author, Authors, PluginDone, RemoveAuthor};
use net_types::EntityId;

use crate::catalog::{AuthorRecord, Catalog};

/// A public key as the catalog writes it.
fn canonical(key: &str) -> Result<String, ApiError> {
    let parsed = key.parse::<EntityId>().map(|key| key.to_string());
    parsed.map_err(|_| {
        let text = format!(
            "{key:?} is no public key: it has 64 hexadecimal digits, as \"cargo aspen-plugin keygen\" prints them"
        );
        ApiError::new(ErrorCode::InvalidRequest, text)
    })
}

pub(super) fn add(
    catalog: &mut Catalog,
    request: &AddAuthor,
    now_ms: u64,
) -> Result<PluginDone, ApiError> {
    let key = canonical(&request.key)?;
    if catalog.authors.len() >= MAX_TRUSTED_KEYS && !catalog.authors.contains_key(&key) {
        let text = format!("the cluster trusts {MAX_TRUSTED_KEYS} authors, which is the limit");
        return Err(ApiError::new(ErrorCode::Conflict, text));
    }
    let record = AuthorRecord { name: String::new(), added_at_ms: now_ms };
    catalog.authors.entry(key).or_insert(record).name.clone_from(&request.name);
    Ok(PluginDone {})
}

pub(super) fn remove(
    catalog: &mut Catalog,
    request: &RemoveAuthor,
) -> Result<PluginDone, ApiError> {
    let key = canonical(&request.key)?;
    match catalog.authors.remove(&key) {
        Some(_) => Ok(PluginDone {}),
        None => {
            let text = format!("the cluster does not trust the key {key}");
            Err(ApiError::new(ErrorCode::NotFound, text))
        }
    }
}

pub(super) fn list(catalog: &Catalog) -> Authors {
    let authors = catalog.authors.iter().map(|(key, author)| Author {
        key: key.clone(),
        name: author.name.clone(),
        added_at_ms: author.added_at_ms,
    });
    Authors { authors: authors.collect() }
}

//! Restores buckets and single objects from a backup.

use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode, KeyValueStore, invalid};
use aspen_part::{Live, Undo};
use aspen_table::AnyTable;

use crate::rows::{BUCKETS, OBJECTS, object_key};

pub(crate) async fn buckets(undo: Arc<Undo>) -> Result<(), ApiError> {
    for (name, new_name, row) in undo.named(&BUCKETS).await? {
        if !s3s::path::check_bucket_name(&new_name) {
            return Err(invalid(format!(
                "invalid bucket name {new_name:?}: use 3 to 63 lower-case letters, digits and hyphens"
            )));
        }
        let exists = BUCKETS.get(&undo.site.store, &new_name).await?.is_some();
        if undo.admit(&new_name, if exists { Live::Same } else { Live::Absent }) {
            undo.site.store.write(vec![BUCKETS.set(&new_name, &row)?]).await?;
        }
        undo.copy_rows(OBJECTS.prefix(), (&format!("{name}/"), &format!("{new_name}/")), true)
            .await?;
    }
    Ok(())
}

/// An object's name is `BUCKET/KEY`.
pub(crate) async fn objects(undo: Arc<Undo>) -> Result<(), ApiError> {
    let wanted = &undo.wanted;
    let is_valid = |(bucket, key): &(&str, &str)| {
        wanted.name.contains('/')
            && (wanted.is_prefix || !key.is_empty())
            && object_key(bucket, key).is_ok()
    };
    let Some((bucket, _)) = wanted.new_name.split_once('/').filter(is_valid) else {
        return Err(invalid("invalid name of an object: write BUCKET/KEY, also after --as"));
    };
    if BUCKETS.get(&undo.site.store, &bucket.to_owned()).await?.is_none() {
        let text = format!(
            "there is no bucket {bucket}. Create it, or restore it with --only bucket:{bucket}"
        );
        return Err(ApiError::new(ErrorCode::NotFound, text));
    }
    undo.copy_rows(OBJECTS.prefix(), (&wanted.name, &wanted.new_name), wanted.is_prefix).await
}

//! Restores buckets and single objects from a backup: the latest versions, and no older ones.
//!
//! Invariant: in a bucket with versions, a restore only adds versions. So it breaks no lock.

use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeyValueStore, Prefix, invalid};
use aspen_part::{Live, Undo};
use aspen_table::AnyTable;

use crate::buckets::failed;
use crate::catalog::Catalog;
use crate::conditions::WriteConditions;
use crate::controls::Controls;
use crate::rows::{BUCKETS, BucketRow, OBJECTS, Versioning, object_key};

pub(crate) async fn buckets(undo: Arc<Undo>) -> Result<(), ApiError> {
    for (name, new_name, mut row) in undo.named(&BUCKETS).await? {
        if !s3s::path::check_bucket_name(&new_name) {
            return Err(invalid(format!(
                "invalid bucket name {new_name:?}: use 3 to 63 lower-case letters, digits and hyphens"
            )));
        }
        // A copy is for inspection. It is not public, does not expire, and can be deleted.
        if name != new_name {
            row = BucketRow {
                versioning: row.versioning,
                tags: row.tags,
                ..BucketRow::new(row.created_ms)
            };
        }
        let live = BUCKETS.get(&undo.site.store, &new_name).await?.map(|live| live.value);
        if name != new_name || live.as_ref().unwrap_or(&row).versioning != Versioning::Off {
            undo.reject_delete()?;
        }
        if undo.admit(&new_name, if live.is_some() { Live::Same } else { Live::Absent }) {
            undo.site.store.write(vec![BUCKETS.set(&new_name, &row)?]).await?;
        }
        let prefixes = (&*format!("{name}/"), &*format!("{new_name}/"));
        copy(&undo, &live.unwrap_or(row), prefixes, true).await?;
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
    let Some(live) = BUCKETS.get(&undo.site.store, &bucket.to_owned()).await? else {
        let text = format!(
            "there is no bucket {bucket}. Create it, or restore it with --only bucket:{bucket}"
        );
        return Err(ApiError::new(ErrorCode::NotFound, text));
    };
    copy(&undo, &live.value, (&wanted.name, &wanted.new_name), wanted.is_prefix).await
}

/// Restores the objects with a name or a prefix in the backup under another one, which is in `target`.
async fn copy(
    undo: &Undo,
    target: &BucketRow,
    (from, to): (&str, &str),
    is_prefix: bool,
) -> Result<(), ApiError> {
    if target.versioning == Versioning::Off && from == to && target.block.is_none() {
        return undo.copy_rows(OBJECTS.prefix(), (from, to), is_prefix).await;
    }
    undo.reject_delete()?;
    let catalog = Catalog(undo.site.store.clone(), undo.site.member.clone());
    let start = format!("{}{from}", OBJECTS.prefix());
    let range = if is_prefix {
        Prefix::new(start.clone()).map(KeyRange::from).ok()
    } else {
        Key::new(start.clone()).map(|key| KeyRange::from(&key)).ok()
    };
    let mut rest = Some(range.ok_or_else(|| invalid("the name is too long"))?);
    while let Some(page) = undo.next_page(&mut rest).await? {
        for row in page {
            let name = [to.as_bytes(), &row.key.as_bytes()[start.len()..]].concat();
            let name = String::from_utf8_lossy(&name);
            let (bucket, key) = name.split_once('/').unwrap_or_default();
            let mut saved = OBJECTS.decode(&row.key, row.item.value.clone())?;
            let live = OBJECTS.get(&catalog.0, &object_key(bucket, key).map_err(failed)?).await?;
            let live = live.as_ref().map(|live| (live.value.data, &live.value.properties));
            let state = Live::of(live.as_ref(), &(saved.data, &saved.properties));
            if undo.admit(&*name, state) {
                undo.saved.bring_blobs(&[row], false).await?;
                if from != to {
                    saved.controls = Controls { tags: saved.controls.tags, ..Controls::default() };
                }
                saved.controls.fit(target);
                if target.versioning != Versioning::Off {
                    // Clients order versions by their dates.
                    saved.modified_ms = catalog.now_ms();
                }
                let conditions = WriteConditions { if_match: None, is_new: state == Live::Absent };
                catalog.put_object(bucket, key, Some(&saved), &conditions).await.map_err(failed)?;
            } else if state == Live::Same {
                undo.repair(&[row]).await?;
            }
        }
    }
    Ok(())
}

//! Versions, locks and expiry on a store in memory. The tests with boto3 cover the protocol.

use std::sync::Arc;

use aspen_blobs::Fence;
use aspen_kv::{MemoryStore, Store};
use aspen_part::testing::SingleNode;
use aspen_table::{AnyStore, Hex};
use net_blobs::{BlobHash, Part};
use s3s::dto::ListObjectVersionsInput;

use crate::catalog::Catalog;
use crate::conditions::WriteConditions;
use crate::controls::{Controls, DAY_MS, Mode, Retention};
use crate::expiry::Pass;
use crate::history::VersionId;
use crate::rows::{
    BUCKETS, BucketRow, ObjectRow, PARTS, PartRow, Properties, UPLOADS, UploadRow, Versioning,
};
use crate::small::SmallPut;
use crate::{row_codec, versions};

/// A bucket `b`. The clock of its node stands just after midnight.
async fn bucket(versioning: Versioning, rules: &str) -> Catalog {
    let catalog = Catalog(AnyStore::new(Store(Arc::new(MemoryStore::new()))), Arc::new(SingleNode));
    let lifecycle = Some(format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>"));
    let row = BucketRow { versioning, lifecycle, has_object_lock: true, ..BucketRow::default() };
    catalog.create_bucket("b", &row).await.unwrap();
    catalog
}

fn rule(text: &str) -> String {
    format!("<Rule><Status>Enabled</Status>{text}</Rule>")
}

fn data(bytes: u64) -> Part {
    Part { hash: BlobHash([0; 32]), bytes, is_node: false }
}

/// An object that tests know by its size.
fn object(catalog: &Catalog, bytes: u64, controls: Controls) -> ObjectRow {
    ObjectRow {
        data: data(bytes),
        inline: None,
        etag: String::new(),
        modified_ms: catalog.now_ms(),
        properties: Properties::default(),
        parts: 0,
        checksum: None,
        version: VersionId::default(),
        controls,
    }
}

async fn put(catalog: &Catalog, name: &str, bytes: u64, controls: Controls) {
    let object = object(catalog, bytes, controls);
    catalog.put_object("b", name, Some(&object), &WriteConditions::default()).await.unwrap();
}

/// The sizes of the versions that a pass at a later time leaves, and the number of delete markers.
async fn left_at(catalog: &Catalog, now_ms: u64) -> (Vec<u64>, usize) {
    let bucket = &BUCKETS.get(&catalog.0, &"b".to_owned()).await.unwrap().unwrap();
    Pass { catalog, bucket, now_ms }.run().await.unwrap();
    let input = ListObjectVersionsInput { bucket: "b".into(), ..Default::default() };
    let (entries, _) = versions::entries(catalog, &input, 99).await.unwrap();
    let sizes: Vec<_> =
        entries.iter().filter_map(|it| Some(it.1.as_ref()?.object.as_ref()?.data.bytes)).collect();
    let markers = entries.len() - sizes.len();
    (sizes, markers)
}

#[tokio::test]
async fn an_object_expires_at_the_midnight_after_its_days_if_it_meets_all_conditions() {
    let filter = "<Filter><And><Prefix>logs/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag>\
                  <ObjectSizeLessThan>4</ObjectSizeLessThan></And></Filter>";
    let rules = rule(&format!("{filter}<Expiration><Days>2</Days></Expiration>"))
        + &rule("<Expiration><Days>1</Days></Expiration>").replace("Enabled", "Disabled");
    let catalog = bucket(Versioning::Off, &rules).await;
    let tagged = Controls { tags: [("k".into(), "v".into())].into(), ..Controls::default() };
    put(&catalog, "a", 1, tagged.clone()).await;
    put(&catalog, "logs/a", 2, tagged.clone()).await;
    put(&catalog, "logs/b", 3, Controls::default()).await;
    put(&catalog, "logs/c", 4, tagged).await;
    assert_eq!(left_at(&catalog, 3 * DAY_MS - 1).await, (vec![1, 2, 3, 4], 0));
    assert_eq!(left_at(&catalog, 3 * DAY_MS).await, (vec![1, 3, 4], 0));
}

#[tokio::test]
async fn old_versions_expire_except_the_newest_and_the_locked_ones() {
    let old = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
               <NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>";
    let catalog = bucket(Versioning::Enabled, &rule(old)).await;
    let retention = Some(Retention { mode: Mode::Governance, until_ms: u64::MAX });
    put(&catalog, "a", 1, Controls { retention, ..Controls::default() }).await;
    for (name, bytes) in [("a", 2), ("a", 3), ("a", 4), ("b", 5), ("b", 6)] {
        put(&catalog, name, bytes, Controls::default()).await;
    }
    assert_eq!(left_at(&catalog, DAY_MS).await, (vec![4, 3, 2, 1, 6, 5], 0));
    assert_eq!(left_at(&catalog, 2 * DAY_MS).await, (vec![4, 3, 1, 6, 5], 0));
}

#[tokio::test]
async fn a_delete_marker_stays_until_the_versions_behind_it_are_gone() {
    let rules = rule("<Expiration><Days>1</Days></Expiration>")
        + &rule(
            "<NoncurrentVersionExpiration><NoncurrentDays>9</NoncurrentDays></NoncurrentVersionExpiration>",
        );
    let catalog = bucket(Versioning::Enabled, &rules).await;
    put(&catalog, "a", 1, Controls::default()).await;
    for day in [2, 9] {
        assert_eq!(left_at(&catalog, day * DAY_MS).await, (vec![1], 1));
    }
    assert!(left_at(&catalog, 10 * DAY_MS).await.0.is_empty());
    assert_eq!(left_at(&catalog, 10 * DAY_MS).await, (vec![], 0));
    catalog.ensure_empty("b").await.unwrap();
}

#[tokio::test]
async fn an_upload_ends_by_a_rule_or_a_week_after_its_last_part() {
    let abort = "<Prefix>tmp/</Prefix><AbortIncompleteMultipartUpload>\
                 <DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
    let catalog = bucket(Versioning::Off, &rule(abort)).await;
    let txn = catalog.begin();
    for (name, id, part_day) in [("idle", "1", 0), ("slow", "2", 3), ("tmp/a", "3", 1)] {
        let upload = UploadRow {
            created_ms: 0,
            properties: Properties::default(),
            controls: Controls::default(),
        };
        txn.set(&UPLOADS, &("b".into(), format!("{name}\0{id}")), &upload);
        let part = PartRow { data: data(1), etag: String::new(), modified_ms: part_day * DAY_MS };
        txn.set(&PARTS, &(id.into(), Hex(1)), &part);
    }
    assert!(txn.commit().await.unwrap());
    for (day, ids) in [(0, "123"), (1, "12"), (7, "2"), (10, "")] {
        left_at(&catalog, day * DAY_MS).await;
        let parts = PARTS.scan().keys(&catalog.0, 9).await.unwrap();
        assert_eq!(parts.into_iter().map(|(id, _)| id).collect::<String>(), ids, "day {day}");
        assert_eq!(UPLOADS.scan().keys(&catalog.0, 9).await.unwrap().len(), ids.len());
    }
}

#[tokio::test]
async fn a_sweep_between_a_blob_and_its_row_fails_the_commit() {
    let catalog = bucket(Versioning::Off, "").await;
    let put = SmallPut {
        catalog: &catalog,
        bucket: "b",
        name: "a",
        conditions: &WriteConditions::default(),
    };
    let object = object(&catalog, 1, Controls::default());
    // The first sweep creates the row of the fence, and the second changes it.
    for _ in 0..2 {
        let fence = Fence::read(&catalog.0).await.unwrap();
        Fence::advance(&catalog.0).await.unwrap();
        assert!(put.try_commit(&object, Some(fence)).await.unwrap().is_none());
        assert!(catalog.object("b", "a").await.is_err());
    }
    let fence = Fence::read(&catalog.0).await.unwrap();
    assert!(put.try_commit(&object, Some(fence)).await.unwrap().is_some());
}

#[tokio::test]
async fn inline_contents_stay_with_an_older_version_and_need_no_blob() {
    let catalog = bucket(Versioning::Enabled, "").await;
    let conditions = WriteConditions::default();
    for contents in [&b""[..], b"\0a\0"] {
        let inline = Some(contents.into());
        let tiny =
            ObjectRow { inline, ..object(&catalog, contents.len() as u64, Controls::default()) };
        let id = catalog.put_object("b", "a", Some(&tiny), &conditions).await.unwrap();
        put(&catalog, "a", 9, Controls::default()).await;
        let older = catalog.version("b", "a", Some(id.shown())).await.unwrap();
        assert_eq!((older.blob(), older.inline.as_deref()), (None, Some(contents)));
        assert!(catalog.object("b", "a").await.unwrap().blob().is_some());

        let row = row_codec::encode(&tiny).unwrap();
        assert!(row.ends_with(&[b"}\0", contents].concat()));
        assert!(row_codec::decode::<ObjectRow>([&row[..], b"x"].concat().into()).is_err());
    }
}

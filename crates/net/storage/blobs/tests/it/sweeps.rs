//! Sweeps and collections beside uploads.

use std::io::Cursor;
use std::time::Duration;

use net_blobs::{BlobError, BlobHash, KeepOptions, Needed, Sweep};

use crate::mesh::{Mesh, noise};

fn needed(rows: &[BlobHash], held: &[BlobHash]) -> Result<Needed, BlobError> {
    let by_name = [("rows", rows.iter().copied().collect())].into();
    Ok(Needed { by_name, held: held.iter().copied().collect() })
}

/// A sweep for which all blobs so far are old enough. Names have times in milliseconds.
async fn sweep() -> Sweep {
    tokio::time::sleep(Duration::from_millis(5)).await;
    Sweep::of(Duration::ZERO)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_keeps_the_pieces_of_an_upload_until_it_ends() {
    let mesh = Mesh::start(1).await;
    let blobs = mesh.blobs(0);
    let removed = async || {
        blobs.collect(Duration::ZERO, false).await.unwrap().pop_first().unwrap().1.unwrap().bytes
    };
    blobs.send(Cursor::new(noise(1, 100))).await.unwrap();
    let upload = async {
        blobs.send(Cursor::new(noise(2, 200))).await?;
        Ok::<_, BlobError>(removed().await)
    };
    assert_eq!(blobs.uploading(upload).await.unwrap(), 100, "only the older piece");
    assert_eq!(removed().await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_keeps_what_is_held_or_stored_again_while_it_reads_the_rows() {
    let mesh = Mesh::start(1).await;
    let blobs = mesh.blobs(0);
    let options = KeepOptions::named("rows");
    let put = async |seed| blobs.put(Cursor::new(noise(seed, 100)), &options).await.unwrap().hash;
    let of_row = put(1).await;
    let held = put(2).await;
    let again = put(3).await;
    let unneeded = put(4).await;
    let read = async {
        put(3).await;
        needed(&[of_row], &[held])
    };
    assert_eq!(sweep().await.release(blobs, read).await.unwrap(), []);
    for hash in [of_row, held, again, unneeded] {
        assert_eq!(blobs.info(hash).await.unwrap().is_some(), hash != unneeded);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_keeps_a_needed_blob_again_or_reports_it_as_lost() {
    let mesh = Mesh::start(1).await;
    let blobs = mesh.blobs(0);
    let unnamed = blobs.send(Cursor::new(noise(1, 100))).await.unwrap().hash;
    let lost = BlobHash([7; 32]);
    let found = sweep().await.release(blobs, async { needed(&[unnamed, lost], &[]) }).await;
    assert_eq!(found.unwrap(), [("rows", lost)]);
    assert!(blobs.info(unnamed).await.unwrap().unwrap().names.contains_key("rows"));
}

//! Background maintenance of the blob store's files: compaction, a check after lost files, and the reserve for
//! a full disk.

use std::sync::Arc;

use crate::protocol::BlobResult;
use crate::segments::CompactionLevel;
use crate::store::Store;

impl Store {
    /// Maintains the files on a separate thread.
    pub(crate) fn maintain(self: &Arc<Self>) {
        let store = self.clone();
        net_task::spawn_blocking(move || {
            let maintained = store.checked(store.segments.maintain(CompactionLevel::Light));
            if let Err(error) = store.check_after_loss().and(maintained) {
                tracing::warn!(target: "net::blobs", %error, "cannot maintain the files of blobs; retrying");
            }
        });
    }

    /// If frames or segments are gone, notes which blobs lack pieces. Reads only the index and the trees.
    pub(crate) fn check_after_loss(&self) -> BlobResult<()> {
        if !self.segments.take_loss() {
            return Ok(());
        }
        let check = || {
            self.checked(self.pieces.note_missing_segments())?;
            self.for_each_record(|record| {
                if record.is_copy() && !self.is_whole(&record)? {
                    self.note_damage(&record.hash)
                } else {
                    Ok(())
                }
            })
        };
        check().inspect_err(|_| self.segments.note_loss())
    }
}

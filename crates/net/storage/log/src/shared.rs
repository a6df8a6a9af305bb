//! The lock around the log's state. Handles, readers and the writer share it.
//!
//! Invariant: no disk I/O and no completion callback runs under the lock.

use std::io;
use std::sync::{Arc, Mutex};

use crate::entry::Known;
use crate::error::LogError;
use crate::executor::Wake;
use crate::index::Position;
use crate::recover::{check_known, recover};
use crate::segment::Segment;
use crate::state::{LogOptions, State};
use net_disk::{Disk, DiskFile};
use net_types::{Guard, lock};

/// With space for fewer segments than these, a log starts with a small one.
const LOW_SPACE_SEGMENTS: u64 = 16;

/// Makes the records between two offsets, which were read just now, durable. A process may have ended
/// before it synced them, or because that failed: then the system still shows them, takes them for
/// written, and would sync nothing unless they are written again.
fn make_durable(file: &dyn DiskFile, from: u64, to: u64) -> io::Result<()> {
    let len = usize::try_from(to.saturating_sub(from)).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    file.read_at(&mut bytes, from)?;
    file.write_at(&bytes, from)?;
    file.sync_data()
}

/// The log, for all of its users. `D` are the completions of the callers that wait for the disk.
pub(crate) struct Shared<D> {
    pub disk: Arc<dyn Disk>,
    pub options: LogOptions,
    pub wake: Wake,
    /// Held by the thread of a pool that writes.
    pub write_lock: Mutex<()>,
    state: Mutex<State<D>>,
}

impl<D> Shared<D> {
    /// Reads the log `log_id`, which has what is `known` of it, from `disk` and queues the opening of a
    /// new segment.
    pub(crate) fn recover(
        disk: Arc<dyn Disk>,
        log_id: [u8; 16],
        known: Known,
        options: LogOptions,
    ) -> Result<Self, LogError> {
        let recovered = recover(&*disk, &log_id)?;
        check_known(recovered.as_ref(), known)?;
        if let Some(log) = &recovered
            && let Some(file) = log.segments.last().and_then(|last| last.file())
        {
            make_durable(&*file, log.durable, log.end)?;
            // The log continues in another segment.
            file.release(log.end)?;
        }
        recovered.iter().flat_map(|log| &log.segments).for_each(|segment| segment.close());
        let usage = disk.usage()?;
        let is_frugal = usage.available_bytes < LOW_SPACE_SEGMENTS * options.segment_bytes;
        let state = Mutex::new(State::new(log_id, options, is_frugal, recovered));
        Ok(Self { disk, options, wake: Wake::default(), write_lock: Mutex::new(()), state })
    }

    /// The state, locked.
    pub(crate) fn lock(&self) -> Guard<'_, State<D>> {
        // The state's methods do not panic between two changes that belong together.
        lock(&self.state)
    }

    /// Where the entry `index` is, or `None` if the log has no such entry.
    pub(crate) fn position(
        &self,
        index: u64,
    ) -> Result<Option<(Arc<Segment>, Position)>, LogError> {
        let state = self.lock();
        match state.index.position(index) {
            Some(position) => Ok(Some((state.segment(position)?, position))),
            None => Ok(None),
        }
    }

    /// Remembers that a read has met damage.
    pub(crate) fn note_damage(&self, error: &LogError) {
        if let LogError::Corrupt { from, .. } = error {
            self.lock().damage.get_or_insert_with(|| (*from, error.to_string()));
        }
    }

    /// Wakes the writer if it waits for work.
    pub(crate) fn wake_writer(&self) {
        let is_idle = self.lock().take_idle();
        if is_idle {
            self.wake.wake();
        }
    }
}

//! The log's writer, the only code that changes the files of an open log.
//!
//! The writer takes all queued records as one batch, writes them, syncs once and calls the completions (group
//! commit). It skips the sync if no caller waits for durability; a later batch then syncs the data.
//!
//! If the disk is full, the batch and all later records wait for a retry.
//!
//! Invariants:
//! - One batch is written at a time.
//! - A segment gets its final name only after its header is durable.
//! - A purge is durable before the segments that it empties are deleted.
//! - After a failed sync, nothing is written or acknowledged, whatever the cause.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use net_types::{Histogram, lock_for_disk};

use crate::error::LogError;
use crate::executor::WriterDrive;
use crate::segment::{FRESH_NAME, SPARE_NAME, Segment, file_name};
use crate::shared::Shared;
use crate::state::{Failure, Op};
use net_disk::{Disk, DiskFile, is_full};

/// Larger writes would lose more by writing each block twice than they gain from [`Segment::zero_ahead`].
const SMALL_WRITE_BYTES: usize = 32 << 10;

/// Called once when everything appended before it is durable (or written, if that is all it was told to wait
/// for), or cannot be.
pub trait Completion: Send + 'static {
    /// Runs on the writer's thread, and delays its next batch.
    fn complete(self, result: io::Result<()>);
}

/// Stops the writer when dropped, after it has written what is queued.
pub(crate) struct WriterHandle<D: Completion> {
    shared: Arc<Shared<D>>,
    thread: Option<JoinHandle<()>>,
    is_pooled: bool,
}

#[cfg(test)]
impl<D: Completion> WriterHandle<D> {
    /// A writer that moves only by [`write_batch`].
    pub(crate) fn manual(shared: Arc<Shared<D>>) -> Self {
        Self { shared, thread: None, is_pooled: false }
    }
}

impl<D: Completion> Drop for WriterHandle<D> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.closing = true;
        state.waits_for_space = false;
        state.retry();
        state.idle = false;
        drop(state);
        self.shared.wake.wake();
        if let Some(thread) = self.thread.take() {
            // The thread ends after its current batch; a panic in it has been reported already.
            let _ = thread.join();
        }
        if self.is_pooled {
            while work_once(&self.shared) {}
        }
    }
}

/// Cleans up after an interrupted start and opens the new segment that recovery queued.
pub(crate) fn start_writing<D: Completion>(shared: &Shared<D>) -> Result<(), LogError> {
    match shared.disk.remove(FRESH_NAME) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        Ok(()) | Err(_) => {}
    }
    write_batch(shared);
    let mut state = shared.lock();
    if let Some(failure) = &state.failure {
        return Err(LogError::Io(failure.to_io()));
    }
    state.waits_for_space = true;
    Ok(())
}

/// Starts the writer where `drive` says.
pub(crate) fn start<D: Completion>(
    shared: Arc<Shared<D>>,
    drive: WriterDrive,
) -> Result<WriterHandle<D>, LogError> {
    let of_writer = shared.clone();
    let is_pooled = matches!(drive, WriterDrive::Pool(_));
    let thread = match drive {
        WriterDrive::Thread => {
            let run = move || run_thread(&of_writer);
            Some(std::thread::Builder::new().name("log".into()).spawn(run)?)
        }
        WriterDrive::Task(delay) => {
            net_task::spawn(async move { run_task(&of_writer, &*delay).await });
            None
        }
        WriterDrive::Pool(pool) => {
            // The pool keeps a log only while there is work for it.
            let of_writer = Arc::downgrade(&of_writer);
            shared.wake.set_pool(move || {
                if let Some(shared) = of_writer.upgrade() {
                    let others = pool.clone();
                    pool.run(move || {
                        while work_once(&shared) {
                            // A busy log yields to other logs.
                            if others.is_busy() {
                                return shared.wake.wake();
                            }
                        }
                    });
                }
            });
            // From then on the state says that the writer waits.
            while work_once(&shared) {}
            None
        }
    };
    Ok(WriterHandle { shared, thread, is_pooled })
}

/// Writes a batch; false if there was nothing to do.
fn work_once<D: Completion>(shared: &Shared<D>) -> bool {
    let _guard = lock_for_disk(&shared.write_lock);
    let is_due = matches!(shared.next(), Next::Write);
    if is_due {
        write_batch(shared);
    }
    is_due
}

/// What the writer does next.
enum Next {
    Write,
    Wait,
    End,
}

impl<D> Shared<D> {
    /// What the writer does next.
    ///
    /// The idle flag is set under the lock under which work is queued, so that work which is queued
    /// later wakes the writer.
    fn next(&self) -> Next {
        let mut state = self.lock();
        if state.has_work() {
            return Next::Write;
        }
        if state.closing {
            return Next::End;
        }
        state.idle = true;
        Next::Wait
    }
}

async fn run_task<D: Completion>(shared: &Shared<D>, delay: &(dyn Fn() -> Duration + Send + Sync)) {
    loop {
        match shared.next() {
            Next::End => return,
            Next::Wait => shared.wake.woken().await,
            Next::Write => {
                tokio::time::sleep(delay()).await;
                write_batch(shared);
            }
        }
    }
}

fn run_thread<D: Completion>(shared: &Shared<D>) {
    shared.wake.set_thread();
    loop {
        match shared.next() {
            Next::End => return,
            Next::Wait => std::thread::park(),
            Next::Write => write_batch(shared),
        }
    }
}

/// Writes and syncs everything queued and calls the completions.
pub(crate) fn write_batch<D: Completion>(shared: &Shared<D>) {
    let Some(mut batch) = shared.lock().begin_batch() else { return };
    let mut files = Files { shared, dirty: batch.dirty.take(), syncs: Histogram::default() };
    let failed = shared.lock().failure.clone();
    let result = match failed {
        Some(failure) => Err(Stop::Failed(failure.to_io())),
        None => files.perform(&mut batch.ops, batch.is_buffered),
    };
    let Files { dirty, syncs, .. } = files;
    let failure = {
        let mut state = shared.lock();
        state.counters.syncs.merge(&syncs);
        let result = match result {
            Ok(()) => Ok(batch.end),
            Err(Stop::NoSpace(_)) if state.waits_for_space => return state.hold(batch),
            Err(Stop::NoSpace(error) | Stop::Failed(error)) => Err(Failure::new(&error)),
        };
        state.end_batch(result, dirty);
        state.failure.clone()
    };
    for done in batch.completions.into_iter().chain(batch.early) {
        done.complete(failure.as_ref().map_or(Ok(()), |failure| Err(failure.to_io())));
    }
}

/// Why a batch is not written.
enum Stop {
    /// The disk is full. What is left of the batch can be tried again.
    NoSpace(io::Error),
    /// What the disk holds is unknown.
    Failed(io::Error),
}

impl Stop {
    /// Of a call other than a sync: what it did not do can be done later.
    fn of_write(error: io::Error) -> Self {
        if is_full(&error) { Self::NoSpace(error) } else { Self::Failed(error) }
    }
}

/// The files during one batch.
struct Files<'a, D> {
    shared: &'a Shared<D>,
    /// The file that was written since its last sync.
    dirty: Option<Arc<dyn DiskFile>>,
    syncs: Histogram,
}

impl<D> Files<'_, D> {
    /// Carries out the work and takes it off the list as far as it is durable, or written if that suffices.
    fn perform(&mut self, ops: &mut VecDeque<Op>, is_buffered: bool) -> Result<(), Stop> {
        let mut removed = Vec::new();
        let written = self.write(ops, &mut removed, is_buffered);
        if is_buffered && removed.is_empty() && written.is_ok() {
            return written;
        }
        if !matches!(written, Err(Stop::Failed(_))) {
            self.sync().map_err(Stop::Failed)?;
            // Only once the purge is durable; otherwise a crash would lose entries that the log still
            // has.
            self.retire_in_order(removed);
        }
        written
    }

    fn write(
        &mut self,
        ops: &mut VecDeque<Op>,
        removed: &mut Vec<Arc<Segment>>,
        is_buffered: bool,
    ) -> Result<(), Stop> {
        while let Some(op) = ops.front() {
            match op {
                Op::Write(segment, offset, bytes) => {
                    let file = segment.open(&*self.shared.disk).map_err(Stop::Failed)?;
                    segment.set_file(file.clone());
                    file.write_at(bytes, *offset).map_err(Stop::of_write)?;
                    self.dirty = Some(file.clone());
                    if !is_buffered && bytes.len() <= SMALL_WRITE_BYTES {
                        segment.zero_ahead(offset + bytes.len() as u64);
                    }
                }
                Op::Open(segment, header) => {
                    // All earlier records are durable before a later segment exists, so that only
                    // the newest segment can have a torn end.
                    self.sync().map_err(Stop::Failed)?;
                    self.open(segment, header)?;
                }
                Op::Remove(segments) => removed.extend(segments.iter().cloned()),
                Op::Close(segment) => {
                    // Another handle of the file might not report a write that has failed.
                    self.sync().map_err(Stop::Failed)?;
                    segment.close();
                }
            }
            ops.pop_front();
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let Some(file) = self.dirty.take() else { return Ok(()) };
        let started = Instant::now();
        file.sync_data()?;
        self.syncs.add(started.elapsed());
        Ok(())
    }

    /// Makes the file of a segment. It gets its name once its header is durable, so a segment's
    /// file without a header is damage and never an interrupted start.
    fn open(&mut self, segment: &Segment, header: &[u8]) -> Result<(), Stop> {
        let disk = &*self.shared.disk;
        let fits = segment.capacity <= self.shared.options.segment_bytes;
        let spare =
            if fits { take_spare(disk, segment.capacity).map_err(Stop::of_write)? } else { None };
        let file = match spare {
            Some(file) => file,
            None => disk.create(FRESH_NAME, segment.capacity).map_err(Stop::of_write)?,
        };
        file.write_at(header, 0).map_err(Stop::of_write)?;
        file.sync_data().map_err(Stop::Failed)?;
        disk.rename(FRESH_NAME, &file_name(segment.sequence)).map_err(Stop::of_write)?;
        disk.sync_dir().map_err(Stop::Failed)?;
        segment.set_file(file);
        let before = self.shared.lock().before(segment.sequence);
        if let Some(before) = before {
            before.close();
        }
        Ok(())
    }

    /// Failing to free space is not fatal. But later segments must wait for the next purge then, since recovery
    /// takes a hole in the sequence for damage.
    fn retire_in_order(&self, removed: Vec<Arc<Segment>>) {
        if removed.is_empty() {
            return;
        }
        let mut left = std::mem::take(&mut self.shared.lock().unremoved);
        left.extend(removed);
        while let Some(segment) = left.front() {
            if let Err(error) = self.retire(segment) {
                tracing::warn!(segment = segment.sequence, %error, "cannot remove a purged segment");
                break;
            }
            left.pop_front();
        }
        self.shared.lock().unremoved = left;
    }

    /// Removes a segment, or keeps its file as the spare.
    fn retire(&self, segment: &Segment) -> io::Result<()> {
        let disk = &*self.shared.disk;
        let name = file_name(segment.sequence);
        // The end of a segment of an earlier opening may have been given back.
        let is_whole = segment.sequence >= self.shared.lock().first_opened;
        let is_reused = is_whole
            && segment.capacity == self.shared.options.segment_bytes
            && disk.open(SPARE_NAME).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        if !(is_reused && disk.rename(&name, SPARE_NAME).is_ok())
            && let Err(error) = disk.remove(&name)
            // An earlier attempt has come this far.
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
        // Durable one by one, oldest first: a crash must not leave a hole in the sequence.
        disk.sync_dir()
    }
}

/// The spare file as the fresh one, unless there is none of `capacity` bytes.
fn take_spare(disk: &dyn Disk, capacity: u64) -> io::Result<Option<Arc<dyn DiskFile>>> {
    match disk.rename(SPARE_NAME, FRESH_NAME) {
        Ok(()) => {
            let file = disk.open(FRESH_NAME)?;
            file.recycle()?;
            Ok((file.len()? >= capacity).then_some(file))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

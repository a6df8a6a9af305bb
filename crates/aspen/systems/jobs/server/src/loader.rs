//! Reads the rows that the job table needs: after an election, and before each batch of requests.
//!
//! Invariant: no read is older than the leader's last transaction. A read may be newer only if another leader
//! has written, and then the turn fails.

use std::collections::BTreeMap;

use aspen_api::kv::{BatchRead, Consistency};
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision};
use aspen_table::{AnyStore, Hex, RowKey, Scan};
use bytes::Bytes;

use crate::indexes::{END, ENTRIES, HEADS, LOADED, PARKED};
use crate::job_table::{Entry, IndexRead, JobTable};
use crate::rows::{self, OPEN, Row, STORED, TYPES};

/// Rows of one read. The row of a job has up to 25 KiB.
const BATCH: usize = 256;

pub(crate) fn superseded() -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, "another leader has changed the jobs")
}

/// This node's rows.
pub(crate) struct Loader<'s> {
    pub(crate) store: &'s AnyStore,
    /// The revision of the last transaction of jobs.
    pub(crate) head: Revision,
}

impl Loader<'_> {
    /// Reads what the last leader had in memory.
    pub(crate) async fn take_over(&self, table: &mut JobTable) -> Result<(), ApiError> {
        self.each_row(TYPES.scan(), |job_type, kept| table.load_type(job_type, kept)).await?;
        self.each_row(STORED.scan(), |_, stored| table.load_stored(stored)).await?;
        self.each_row(PARKED.scan(), |(job_type, _), sum| table.load_parked(job_type, sum)).await?;
        self.each_row(HEADS.scan(), |index, head| table.load_head(index, head)).await?;
        let mut numbers = Vec::new();
        self.each_row(LOADED.scan(), |Hex(number), _| numbers.push(number)).await?;
        for numbers in numbers.chunks(BATCH) {
            let jobs = self.jobs(numbers).await?;
            jobs.into_iter().flatten().for_each(|(row, bytes)| table.load(row, bytes));
        }
        self.read_firsts(table).await
    }

    /// Loads the parked jobs that are needed next.
    pub(crate) async fn refill(&self, table: &mut JobTable, now_ms: u64) -> Result<(), ApiError> {
        for index in table.wanted_indexes(now_ms) {
            if table.draft.can_load()
                && let Some(read) = table.refill_of(&index, now_ms)
            {
                let found = self.entries(table, &read).await?;
                table.refill(read, found);
            }
        }
        self.read_firsts(table).await
    }

    async fn read_firsts(&self, table: &mut JobTable) -> Result<(), ApiError> {
        for read in table.wanted_firsts().collect::<Vec<_>>() {
            let first = self.entries(table, &read).await?.first().map_or(END, |entry| entry.0);
            table.note_first(&read.index, first);
        }
        Ok(())
    }

    /// The values of those keys that exist.
    pub(crate) async fn values(&self, keys: &[Key]) -> Result<BTreeMap<Key, Bytes>, ApiError> {
        let mut found = BTreeMap::new();
        for keys in keys.chunks(BATCH) {
            let read =
                BatchRead { keys: keys.to_vec(), consistency: Consistency::Stale, revision: None };
            let read = self.store.batch_read(read).await?;
            self.ensure_current(read.revision)?;
            let rows = keys.iter().zip(read.items);
            found.extend(rows.filter_map(|(key, item)| Some((key.clone(), item?.value))));
        }
        Ok(found)
    }

    fn ensure_current(&self, read: Revision) -> Result<(), ApiError> {
        if read < self.head { Err(superseded()) } else { Ok(()) }
    }

    /// Visits the rows of a scan, with one page in memory.
    async fn each_row<K: RowKey, V>(
        &self,
        mut scan: Scan<K, V>,
        mut visit: impl FnMut(K, V),
    ) -> Result<(), ApiError> {
        while let Some(page) = scan.next_page(self.store).await? {
            page.rows.into_iter().for_each(|row| visit(row.key, row.value));
        }
        Ok(())
    }

    /// Unfinished jobs with the bytes of their rows. A damaged job is absent, so that it holds up no other.
    async fn jobs(&self, numbers: &[u64]) -> Result<Vec<Option<(Row, usize)>>, ApiError> {
        let keys: Vec<Key> = numbers.iter().map(|number| rows::key(&OPEN, &Hex(*number))).collect();
        let found = self.values(&keys).await?;
        let decode = |key| {
            let value = found.get(key)?;
            // A copy, so that the job does not keep the memory of other rows.
            let row = OPEN.decode(key, Bytes::copy_from_slice(value));
            let row = row.inspect_err(|error| tracing::warn!(%error, "a job is left out"));
            Some((row.ok()?, value.len()))
        };
        Ok(keys.iter().map(decode).collect())
    }

    async fn entries(&self, table: &JobTable, read: &IndexRead) -> Result<Vec<Entry>, ApiError> {
        let scan = ENTRIES.scan().under(&read.index).from(&read.index.entry(read.from));
        let mut scan = scan.limit(read.jobs + 1).consistency(Consistency::Stale);
        let mut found = Vec::new();
        while found.len() <= read.jobs
            && let Some(page) = scan.next_page(self.store).await?
        {
            self.ensure_current(page.revision)?;
            // The store still has the entries of the jobs that this turn has loaded.
            let positions = page.rows.iter().map(|row| (row.key.1.0, row.key.2.0));
            let mut positions: Vec<_> =
                positions.filter(|position| !table.is_loaded(position.1)).collect();
            while found.len() <= read.jobs && !positions.is_empty() {
                let rest = positions.split_off(positions.len().min(read.jobs + 1 - found.len()));
                let numbers: Vec<u64> = positions.iter().map(|position| position.1).collect();
                let jobs = self.jobs(&numbers).await?.into_iter().zip(positions);
                found.extend(jobs.filter_map(|(job, at)| job.map(|(row, bytes)| (at, row, bytes))));
                positions = rest;
            }
            scan = scan.limit(BATCH / 2);
        }
        Ok(found)
    }
}

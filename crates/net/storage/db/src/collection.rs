//! The code that all collections share: appends changes to a log, and follows that log.

use std::time::Duration;

use net_redex::{Log, Logs, Settings};
use net_types::OriginHash;
use net_wire::schema::Wire;

use crate::model::{ADDED, ALWAYS, REPLACED, encode, replace_all};
use crate::{
    Changes, DbError, FoldOptions, Folded, Model, OnError, Positioned, SavedState, Stored,
    WriteToken,
};

/// Time until the own state has an own write.
const APPLY_TIME: Duration = Duration::from_secs(30);

/// Bytes of rows in one event, about. One event of a log has 8 MiB at most.
const PART_BYTES: usize = 4 << 20;
/// Attempts to write all rows between two changes.
const COMPACTIONS: usize = 16;

/// A write that is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// The row, if the collection numbers its rows; otherwise 0.
    pub id: u64,
    token: WriteToken,
}

impl Write {
    pub(crate) fn new(id: u64, token: WriteToken) -> Self {
        Self { id, token }
    }

    /// With this, other nodes wait until they have the write.
    pub fn token(&self) -> WriteToken {
        self.token
    }
}

/// A log of changes, and the rows that are folded from it.
pub(crate) struct Collection<M: Model> {
    log: Log,
    origin: OriginHash,
    folded: Folded<Stored<M>>,
}

impl<M: Model> Collection<M> {
    /// Opens the collection of a log, which is created if it is missing and `is_created`.
    pub(crate) async fn open(
        logs: &Logs,
        name: &str,
        origin: OriginHash,
        is_created: bool,
    ) -> Result<Self, DbError> {
        let log = match logs.open(name).await {
            Ok(log) => log,
            Err(net_redex::LogsError::NotFound { .. }) if is_created => {
                logs.open_or_create(name, Settings::default()).await?
            }
            Err(error) => return Err(error.into()),
        };
        // A change that this version does not know must not keep it from all later ones.
        let options = FoldOptions { on_error: OnError::Skip, ..FoldOptions::default() };
        let folded = Folded::open(&log, options).await?;
        Ok(Self { log, origin, folded })
    }

    /// Appends a change, and waits until the own state has it.
    pub(crate) async fn write(
        &self,
        dispatch: u8,
        body: &impl Wire,
    ) -> Result<WriteToken, DbError> {
        body.check().map_err(|error| DbError::Invalid(error.to_string()))?;
        self.append(dispatch, &body.to_bytes()).await
    }

    async fn append(&self, dispatch: u8, body: &[u8]) -> Result<WriteToken, DbError> {
        let seq = self.log.append(encode(dispatch, self.origin, body)).await?;
        let token = WriteToken::new(&self.log, seq);
        self.folded.wait_for(token, APPLY_TIME).await?;
        Ok(token)
    }

    pub(crate) fn read<T>(&self, look: impl FnOnce(&M) -> T) -> T {
        self.folded.read(|stored| look(&stored.0))
    }

    /// A row that is there, on this node or after a look at all that was written.
    pub(crate) async fn find<T>(
        &self,
        (what, key): (&'static str, &str),
        find: impl Fn(&M) -> Option<T>,
    ) -> Result<T, DbError> {
        if let Some(found) = self.read(&find) {
            return Ok(found);
        }
        self.refresh().await?;
        self.read(find).ok_or_else(|| DbError::NotFound { what, key: key.to_owned() })
    }

    pub(crate) async fn refresh(&self) -> Result<(), DbError> {
        self.folded.refresh().await
    }

    pub(crate) async fn wait_for(&self, token: WriteToken, time: Duration) -> Result<(), DbError> {
        self.folded.wait_for(token, time).await
    }

    pub(crate) fn is_of(&self, token: WriteToken) -> bool {
        token.is_of(&self.log)
    }

    pub(crate) fn changes(&self) -> Changes {
        self.folded.changes()
    }

    pub(crate) async fn snapshot(&self) -> Result<SavedState, DbError> {
        self.refresh().await?;
        self.folded.snapshot()
    }

    /// Replaces all rows by those of a saved state.
    pub(crate) async fn restore(&self, saved: &SavedState) -> Result<WriteToken, DbError> {
        let mut rows = Positioned::<Stored<M>>::load(saved)?.state.0;
        let mut rest = rows.split(PART_BYTES);
        let mut token =
            self.append(REPLACED, &replace_all(ALWAYS, &rows).map_err(invalid)?).await?;
        while let Some(mut rows) = rest {
            rest = rows.split(PART_BYTES);
            token = self.append(ADDED, &serde_json::to_vec(&rows).map_err(invalid)?).await?;
        }
        Ok(token)
    }

    /// Writes all rows as one event and drops the changes before it, unless others write all the time. Fails if
    /// the rows do not fit into an event.
    pub(crate) async fn compact(&self) -> Result<bool, DbError> {
        for _ in 0..COMPACTIONS {
            self.refresh().await?;
            let (next, body) =
                self.folded.read_at(|next, stored| (next, replace_all(next, stored)));
            let token = self.append(REPLACED, &body.map_err(invalid)?).await?;
            if token.seq() == next {
                self.log.trim(next).await?;
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn invalid(error: serde_json::Error) -> DbError {
    DbError::Invalid(error.to_string())
}

//! The metadata stored with each checkpoint: the last applied entry and the membership at that entry.

use aspen_api::codec::{DecodeError, Input, Wire, put_varint};
use bytes::Bytes;
use net_log::EntryId;

use super::error::StoreError;
use crate::types::{MembershipRecord, SnapshotMeta, StoredMembership, entry_id, log_id};

/// How far the log is applied, and the members as of there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub applied: Option<EntryId>,
    pub membership: StoredMembership,
}

impl Progress {
    /// What a snapshot at this point covers.
    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.applied.map(log_id),
            last_membership: self.membership.clone(),
        }
    }
}

fn put_id(id: Option<EntryId>, out: &mut Vec<u8>) {
    out.push(id.is_some().into());
    if let Some(id) = id {
        put_varint(id.term, out);
        put_varint(id.index, out);
    }
}

fn take_id(input: &mut Input) -> Result<Option<EntryId>, DecodeError> {
    bool::take(input)?
        .then(|| Ok(EntryId { term: input.varint()?, index: input.varint()? }))
        .transpose()
}

fn take_membership(input: &mut Input) -> Result<StoredMembership, DecodeError> {
    let id = take_id(input)?;
    Ok(StoredMembership::new(id.map(log_id), MembershipRecord::take(input)?.0))
}

impl Progress {
    /// The note of the state's files.
    pub(super) fn to_note(&self) -> Bytes {
        let mut out = Vec::new();
        put_id(self.applied, &mut out);
        put_id(self.membership.log_id().as_ref().map(entry_id), &mut out);
        MembershipRecord(self.membership.membership().clone()).put(&mut out);
        out.into()
    }

    /// Reads a note; files that were never written have an empty one.
    pub(super) fn of_note(note: Bytes) -> Result<Self, StoreError> {
        if note.is_empty() {
            return Ok(Self::default());
        }
        let mut input = Input::new(note);
        let read = || {
            let progress =
                Self { applied: take_id(&mut input)?, membership: take_membership(&mut input)? };
            input.finish().map(|()| progress)
        };
        read().map_err(|_: DecodeError| StoreError::Damaged("unreadable progress".into()))
    }
}

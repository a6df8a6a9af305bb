//! The record of an object: its state, and the answers that its last transaction gave.
//!
//! An object has one transaction under way at a time. If a leader ends before it has answered, the answers are
//! in the record, and the next leader gives them to callers that retry.

use aspen_api::kv::Item;
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_api::{ClientId, RequestId, Revision, codec, record};
use bytes::Bytes;
use codec::{DecodeError, Wire};

use crate::limits::MAX_GROUPED_OPERATIONS;
use crate::machine::Machine;

record! {
    /// The answer to one request.
    pub struct StoredReply {
        /// Who asked.
        pub client: Bytes [16],
        /// The number of the request.
        pub counter: u64,
        /// The answer, as it was before the revision was known.
        pub answer: Bytes [MAX_VALUE_BYTES],
    }

    /// An object's stored state.
    pub struct Record {
        /// The state; absent if it is that of an object without a record.
        pub state: Option<Bytes> [MAX_VALUE_BYTES],
        /// What the transaction that wrote this answered.
        pub answered: Vec<StoredReply> [MAX_GROUPED_OPERATIONS],
    }
}

/// The name of a request in the memory of answers.
pub(crate) type PendingOperation = (ClientId, u64);

/// The name of a request.
pub(crate) fn asked(id: RequestId) -> PendingOperation {
    (id.client, id.counter)
}

impl StoredReply {
    pub(crate) fn new((client, counter): PendingOperation, answer: &impl Wire) -> Self {
        let client = Bytes::copy_from_slice(&client.0);
        Self { client, counter, answer: answer.to_bytes() }
    }
}

/// The answers that a transaction gave.
pub(crate) type Replies<M> = Vec<(PendingOperation, <M as Machine>::Reply)>;

/// Reads an object and the answers that its last transaction gave.
pub(crate) fn read<M: Machine>(item: &Item) -> Result<(M, Replies<M>), DecodeError> {
    let record = Record::from_bytes(item.value.clone())?;
    let machine = match record.state {
        Some(state) => M::decode(state, item)?,
        None => M::default(),
    };
    let answers = record.answered.into_iter().map(|answered| {
        let client = <[u8; 16]>::try_from(&answered.client[..]);
        let client = ClientId(client.map_err(|_| DecodeError::BadValue("client"))?);
        let mut answer = M::Reply::from_bytes(answered.answer)?;
        M::sign(&mut answer, Revision(item.mod_revision.0));
        Ok(((client, answered.counter), answer))
    });
    Ok((machine, answers.collect::<Result<_, DecodeError>>()?))
}

//! The pages of a job's log. A page is a list of pieces, since it can grow over several blobs and attempts.

use aspen_api::choice;
use aspen_api::codec::{Input, Wire};
use aspen_jobs::limits::JOB_LOG_PAGE_BYTES;
use bytes::Bytes;
use net_blobs::BlobHash;

choice! {
    /// A part of a page.
    pub enum LogPiece {
        /// A range of a blob.
        InBlob { blob: BlobHash, start: u64, end: u64, } = 0,
        /// The bytes, if they are few, or if no blob could be stored.
        Inline { bytes: Bytes [JOB_LOG_PAGE_BYTES], } = 1,
    }
}

impl LogPiece {
    pub(crate) fn blob(&self) -> Option<BlobHash> {
        match self {
            Self::InBlob { blob, .. } => Some(*blob),
            Self::Inline { .. } => None,
        }
    }

    fn len(&self) -> u64 {
        match self {
            Self::InBlob { start, end, .. } => end.saturating_sub(*start),
            Self::Inline { bytes } => bytes.len() as u64,
        }
    }

    fn slice(&self, from: u64, to: u64) -> Self {
        match *self {
            Self::InBlob { blob, start, .. } => {
                Self::InBlob { blob, start: start + from, end: start + to }
            }
            // A slice would keep the whole report in memory.
            Self::Inline { ref bytes } => {
                Self::Inline { bytes: Bytes::copy_from_slice(&bytes[from as usize..to as usize]) }
            }
        }
    }
}

/// The pieces for the bytes `from..to` of a text. None of them is empty.
pub(crate) fn slice(text: &[LogPiece], from: u64, to: u64) -> Vec<LogPiece> {
    let mut at = 0;
    let part = |piece: &LogPiece| {
        let [from, to] = [from, to].map(|position| position.saturating_sub(at).min(piece.len()));
        at += piece.len();
        (from < to).then(|| piece.slice(from, to))
    };
    text.iter().filter_map(part).collect()
}

/// The row of a page: its pieces, without a count.
pub(crate) fn encode(page: &[LogPiece]) -> Bytes {
    let mut bytes = Vec::new();
    page.iter().for_each(|piece| piece.put(&mut bytes));
    bytes.into()
}

pub(crate) fn decode(bytes: Bytes) -> Result<Vec<LogPiece>, String> {
    let mut input = Input::new(bytes);
    let mut page = Vec::new();
    while page.is_empty() || input.remaining() > 0 {
        page.push(LogPiece::take(&mut input).map_err(|error| error.to_string())?);
    }
    Ok(page)
}

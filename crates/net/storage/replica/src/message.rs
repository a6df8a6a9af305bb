//! The Raft messages between the members of one log. A test pins their encoding.
//!
//! A position is an entry's index plus one, so that 0 means "no entry".

use bytes::Bytes;
use net_wire::{EntryId, LogEntry, choice};

use crate::limits::{MAX_CHECKSUM_BYTES, MAX_REPLICATED_ENTRIES};
use crate::members::{Epoch, Members};

choice! {
    /// A message between two members.
    pub enum Message {
        /// A candidate asks for a vote.
        AskVote {
            /// The term that it would lead.
            term: u64,
            /// Its last entry.
            last: Option<EntryId>,
            /// Whether it only asks how a vote would end, so that a member that was cut off ends no term.
            is_trial: bool,
            /// Whether the leader asked it to take over.
            is_handover: bool,
        } = 1,
        /// The answer.
        Vote {
            /// The term that was asked about.
            term: u64,
            /// The newest term that the voter knows.
            known: u64,
            /// Whether this answers a trial.
            is_trial: bool,
            /// Whether the candidate has the vote.
            is_granted: bool,
        } = 2,
        /// The leader sends entries, or none as a sign of life.
        Append {
            /// Its term.
            term: u64,
            /// The entry before them.
            previous: Option<EntryId>,
            /// Consecutive entries.
            entries: Vec<LogEntry> [MAX_REPLICATED_ENTRIES],
            /// The position up to which entries are committed.
            committed: u64,
            /// The position up to which the leader dropped old entries, so that others may too.
            trimmed: u64,
            /// Counts the leader's questions whether it still leads.
            question: u64,
            /// The checksum of the leader's log up to the last of these entries; empty if it is unknown.
            checksum: Bytes [MAX_CHECKSUM_BYTES],
        } = 3,
        /// A member has stored what the leader has, up to a position.
        Stored {
            /// The leader's term.
            term: u64,
            /// The position.
            matched: u64,
            /// The leader's last question that the member has heard.
            question: u64,
            /// Whether the member lost its log and does not count yet.
            is_late: bool,
        } = 4,
        /// A member cannot append: it lacks the entry before, or knows a newer term.
        Mismatch {
            /// The newest term that the member knows.
            term: u64,
            /// The position from which the leader sent.
            refused: u64,
            /// The position from which the leader should send.
            next: u64,
        } = 5,
        /// The leader has dropped what the member lacks: its log continues after an entry.
        Skip {
            /// The leader's term.
            term: u64,
            /// The entry.
            to: EntryId,
            /// The checksum of the leader's log up to that entry.
            checksum: Bytes [MAX_CHECKSUM_BYTES],
        } = 6,
        /// The leader stops and asks a member to take over.
        TakeOver {
            /// The leader's term.
            term: u64,
        } = 7,
        /// `AskVote` in a log whose members have changed.
        AskVoteIn {
            /// The term of the election.
            term: u64,
            /// The candidate's last entry.
            last: Option<EntryId>,
            /// Whether this is a pre-vote, which changes no term.
            is_trial: bool,
            /// Whether the leader asked the candidate to take over.
            is_handover: bool,
            /// How new the members are by which the candidate counts.
            epoch: Epoch,
        } = 8,
        /// Says who the members are.
        Members {
            /// The newest term that the sender knows.
            term: u64,
            /// The members.
            members: Members,
        } = 9,
        /// Says which members are stored.
        HasMembers {
            /// The newest term that the sender knows.
            term: u64,
            /// How new its members are.
            epoch: Epoch,
            /// Whether it lost its log: what it said before counts no more.
            is_late: bool,
        } = 10,
        /// A member that hears no leader says what it has.
        Report {
            /// The newest term that it knows.
            term: u64,
            /// Its last entry.
            last: Option<EntryId>,
            /// Whether it may have lost entries, and so does not vote.
            is_late: bool,
            /// Whether it wants to know the same of others.
            asks: bool,
        } = 11,
        /// The leader of a quiet log wants to stop its heartbeats.
        Sleep {
            /// Its term.
            term: u64,
            /// The end of its log, all of which is committed.
            committed: u64,
            /// The position up to which it dropped old entries.
            trimmed: u64,
        } = 12,
        /// A member has the whole log, and expects no heartbeats.
        Asleep {
            /// The leader's term.
            term: u64,
            /// The end of the log.
            committed: u64,
        } = 13,
        /// The leader has stepped down. Sleeping members would not miss its heartbeats.
        Resigned {
            /// The term that it has led.
            term: u64,
        } = 14,
    }
}

#[cfg(test)]
mod tests {
    use net_types::NodeId;
    use net_wire::RecordKind;
    use net_wire::schema::Wire;

    use super::*;
    use crate::members::Stage;

    #[test]
    fn bytes_are_pinned() {
        let id = EntryId { term: 2, index: 300 };
        let payload = Bytes::from_static(b"ab");
        let entry = LogEntry { id, kind: RecordKind::Command, payload };
        let ask = Message::AskVote { term: 3, last: Some(id), is_trial: true, is_handover: false };
        let epoch = Epoch { generation: 1, term: 2, version: 3 };
        let voters = vec![NodeId(5), NodeId(6)];
        let next = vec![NodeId(7)];
        let members = Members { epoch, stage: Stage::Joint, voters, next };
        let vote = Message::Vote { term: 3, known: 4, is_trial: false, is_granted: true };
        let append = Message::Append {
            term: 3,
            previous: None,
            entries: vec![entry],
            committed: 301,
            trimmed: 5,
            question: 6,
            checksum: Bytes::from_static(b"s"),
        };
        for (message, bytes) in [
            (ask, &b"\x01\x03\x01\x02\xac\x02\x01\x00"[..]),
            (vote, b"\x02\x03\x04\x00\x01"),
            (append, b"\x03\x03\x00\x01\x02\xac\x02\x02\x02ab\xad\x02\x05\x06\x01s"),
            (
                Message::Stored { term: 3, matched: 9, question: 6, is_late: true },
                b"\x04\x03\x09\x06\x01",
            ),
            (Message::Mismatch { term: 3, refused: 10, next: 9 }, b"\x05\x03\x0a\x09"),
            (
                Message::Skip { term: 3, to: id, checksum: Bytes::new() },
                b"\x06\x03\x02\xac\x02\x00",
            ),
            (Message::TakeOver { term: 3 }, b"\x07\x03"),
            (
                Message::AskVoteIn {
                    term: 3,
                    last: None,
                    is_trial: false,
                    is_handover: true,
                    epoch,
                },
                b"\x08\x03\x00\x00\x01\x01\x02\x03",
            ),
            (
                Message::Members { term: 3, members },
                b"\x09\x03\x01\x02\x03\x02\x02\x05\x06\x01\x07",
            ),
            (Message::HasMembers { term: 3, epoch, is_late: true }, b"\x0a\x03\x01\x02\x03\x01"),
            (
                Message::Report { term: 3, last: Some(id), is_late: true, asks: false },
                b"\x0b\x03\x01\x02\xac\x02\x01\x00",
            ),
            (Message::Sleep { term: 3, committed: 9, trimmed: 5 }, b"\x0c\x03\x09\x05"),
            (Message::Asleep { term: 3, committed: 9 }, b"\x0d\x03\x09"),
            (Message::Resigned { term: 3 }, b"\x0e\x03"),
        ] {
            assert_eq!(message.to_bytes(), bytes);
            assert_eq!(Message::from_bytes(Bytes::from_static(bytes)), Ok(message));
        }
    }
}

//! Sequences: numbers that are given out once, in increasing order, to all nodes and clients.
//!
//! A sequence starts at 1. Its state is the last number that was given out. The numbers increase in real time:
//! a request that begins after another one was answered gets larger numbers.

use aspen_api::kv::Consistency;
use aspen_api::{Action, Key, Kind, Needs, Over, family, record, request};

use crate::counter::Counted;

record! {
    /// Numbers that belong to the caller alone.
    pub struct Reserved {
        /// The first number.
        pub start: u64,
        /// How many there are.
        pub count: u64,
    }
}

request! {
    /// Takes the next number of a sequence.
    pub struct SequenceNext {
        /// The sequence's name.
        pub name: Key,
    }
    number: family::COORDINATION, 23;
    reply: Reserved;
    kind: |_| Kind::Write;
    needs: |sequence| Needs::right(Action::Write, Over::Name(&sequence.name));

    /// Takes several numbers in a row. `CONFLICT` if fewer are left below 2^64.
    pub struct SequenceReserve {
        /// The sequence's name.
        pub name: Key,
        /// How many, at least 1.
        pub count: u64,
    }
    number: family::COORDINATION, 24;
    reply: Reserved;
    kind: |_| Kind::Write;
    needs: |sequence| Needs::right(Action::Write, Over::Name(&sequence.name));

    /// Tells the last number that was taken, 0 if none was.
    pub struct SequenceCurrent {
        /// The sequence's name.
        pub name: Key,
    }
    number: family::COORDINATION, 25;
    reply: Counted;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |sequence| Needs::right(Action::Read, Over::Name(&sequence.name));
}

//! Counters: numbers of 64 bits that any node adds to.
//!
//! An unsigned counter holds 0 to 2^64 - 1, a signed one -2^63 to 2^63 - 1; the two kinds have names
//! of their own. A counter that was never written is 0. Sums stop at the ends of the range. The state
//! is the number in decimal digits.
//!
//! Invariant: an operation is one request to the store, which is applied whole or not at all.

use aspen_api::kv::Consistency;
use aspen_api::{Action, Key, Kind, Needs, Over, Right, family, record, request};

record! {
    /// The value of a counter.
    pub struct Counted {
        /// The value.
        pub value: u64,
    }

    /// The value of a signed counter.
    pub struct SignedCounted {
        /// Its distance from 0.
        pub magnitude: u64,
        /// Whether it is below 0.
        pub is_negative: bool,
    }

    /// The answer to [`CounterCompareAndSet`].
    pub struct CounterCompared {
        /// Whether the value was the expected one, and so was set.
        pub is_success: bool,
        /// The value after the request.
        pub value: u64,
    }

    /// The answer to [`CounterDelete`].
    pub struct CounterDeleted {
        /// Whether the counter had been written.
        pub was_deleted: bool,
    }
}

request! {
    /// Reads a counter.
    pub struct CounterGet {
        /// The counter's name.
        pub name: Key,
    }
    number: family::COORDINATION, 0;
    reply: Counted;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |get| Needs::right(Action::Read, Over::Name(&get.name));

    /// Adds to a counter. Incrementing is adding 1.
    pub struct CounterAdd {
        /// The counter's name.
        pub name: Key,
        /// How much.
        pub amount: u64,
    }
    number: family::COORDINATION, 1;
    reply: Counted;
    kind: |_| Kind::Write;
    needs: |add| read_and_write(&add.name);

    /// Subtracts from a counter. Decrementing is subtracting 1.
    pub struct CounterSubtract {
        /// The counter's name.
        pub name: Key,
        /// How much.
        pub amount: u64,
    }
    number: family::COORDINATION, 2;
    reply: Counted;
    kind: |_| Kind::Write;
    needs: |subtract| read_and_write(&subtract.name);

    /// Sets a counter.
    pub struct CounterSet {
        /// The counter's name.
        pub name: Key,
        /// The value.
        pub value: u64,
    }
    number: family::COORDINATION, 3;
    reply: Counted;
    kind: |_| Kind::Write;
    needs: |set| Needs::right(Action::Write, Over::Name(&set.name));

    /// Sets a counter if it has an expected value.
    pub struct CounterCompareAndSet {
        /// The counter's name.
        pub name: Key,
        /// The value that it must have.
        pub expected: u64,
        /// The value to set.
        pub new_value: u64,
    }
    number: family::COORDINATION, 4;
    reply: CounterCompared;
    kind: |_| Kind::Write;
    needs: |compare| read_and_write(&compare.name);

    /// Reads a signed counter.
    pub struct SignedCounterGet {
        /// The counter's name.
        pub name: Key,
    }
    number: family::COORDINATION, 5;
    reply: SignedCounted;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |get| Needs::right(Action::Read, Over::Name(&get.name));

    /// Adds to a signed counter, or subtracts from it.
    pub struct SignedCounterAdd {
        /// The counter's name.
        pub name: Key,
        /// How much.
        pub amount: u64,
        /// Whether it is subtracted.
        pub is_subtraction: bool,
    }
    number: family::COORDINATION, 6;
    reply: SignedCounted;
    kind: |_| Kind::Write;
    needs: |add| read_and_write(&add.name);

    /// Deletes a counter, which is 0 again.
    pub struct CounterDelete {
        /// The counter's name.
        pub name: Key,
        /// Whether it is the signed counter of this name.
        pub is_signed: bool,
    }
    number: family::COORDINATION, 7;
    reply: CounterDeleted;
    kind: |_| Kind::Write;
    needs: |delete| Needs::right(Action::Delete, Over::Name(&delete.name));
}

/// The answer tells the value, so both rights are needed.
pub(crate) fn read_and_write(name: &Key) -> Needs<'_> {
    let right = |action| Right { action, over: Over::Name(name) };
    Needs::Rights(vec![right(Action::Read), right(Action::Write)])
}

impl SignedCounted {
    /// The value.
    pub fn value(&self) -> i64 {
        if self.is_negative {
            0i64.saturating_sub_unsigned(self.magnitude)
        } else {
            0i64.saturating_add_unsigned(self.magnitude)
        }
    }
}

//! Tests of the state machine of a group, and of its stored form.

use std::collections::BTreeSet;

use net_wire::schema::Wire;
use proptest::prelude::*;

use super::group::Group;
use super::state::{Change, Saved};
use super::{Loan, Outcome, Receipt, Verdict};

fn group_of(keys: impl IntoIterator<Item = Option<u64>>) -> Group {
    let mut group = Group::new(0, 0);
    (0..).zip(keys).for_each(|(seq, key)| group.add(seq, key, 1));
    group
}

fn take(group: &mut Group, member: u64) -> Vec<Receipt> {
    let batch = group.assign(member, 3);
    batch.events.iter().map(|it| Receipt { seq: it.0, batch: batch.number }).collect()
}

fn retry() -> Outcome {
    Outcome::Retry { delay_ms: None, reason: "é".repeat(150) }
}

#[test]
fn retries_back_off_and_end_as_dead_letters() {
    let mut group = group_of([Some(7), Some(7)]);
    group.header.max_attempts = 3;
    for expected in [Some(1_000), Some(2_000), None] {
        let [receipt] = take(&mut group, 1)[..] else { panic!("one event of a key at a time") };
        group.settle(receipt, retry(), 0);
        assert_eq!((receipt.seq, group.wake(0)), (0, expected));
        group.wake(u64::MAX);
    }
    assert_eq!(group.dead_letters()[0].reason, "é".repeat(100));
    assert_eq!(take(&mut group, 1)[0].seq, 1);
    assert_eq!((group.clear_dead(None, true), group.ready()), (1, 0), "its key is busy");
}

#[test]
fn an_event_that_kills_its_consumers_takes_no_other_event_along() {
    let mut group = group_of([None; 3]);
    group.header.max_attempts = 1;
    while group.ready() > 0 {
        let receipts = take(&mut group, 1);
        if receipts.iter().any(|it| it.seq == 1) {
            group.expire(1, 0);
        } else {
            group.settle(receipts[0], Outcome::Ack, 0);
        }
    }
    assert_eq!(group.dead_letters().iter().map(|it| it.sequence).collect::<Vec<_>>(), [1]);
    assert_eq!(group.status("g", 0).lag, 0);
}

#[test]
fn a_receipt_from_before_a_reset_does_not_count() {
    let mut group = group_of([None]);
    let old = take(&mut group, 1)[0];
    group.reset(0);
    group.add(0, None, 1);
    group.settle(old, Outcome::Ack, 0);
    assert_eq!(group.ready(), 1);
}

fn lend(group: &mut Group, now_ms: u64) -> Vec<(u64, u32)> {
    group.wake(now_ms);
    group.lend(9, now_ms).events.iter().map(|it| (it.0, it.1)).collect()
}

#[test]
fn a_loan_ends_after_the_timeout_of_its_attempt() {
    let mut group = group_of([None; 2]);
    group.header.ack_timeouts_ms = vec![10, 100];
    group.header.max_attempts = 3;
    assert_eq!(lend(&mut group, 0), [(0, 1), (1, 1)]);
    group.settle_loan(Loan { seq: 1, attempt: 1 }, Verdict::Extend, 5);
    assert_eq!(lend(&mut group, 10), [(0, 2)]);
    group.settle_loan(Loan { seq: 0, attempt: 1 }, Verdict::Retry(0), 11);
    assert_eq!(lend(&mut group, 15), [(1, 2)], "the verdict of an old attempt does not count");
    group.settle_loan(Loan { seq: 1, attempt: 1 }, Verdict::Ack, 16);
    assert_eq!(lend(&mut group, 110), [(0, 3)], "but its acknowledgement does");
    assert_eq!(lend(&mut group, 210), []);
    assert_eq!((group.dead_letters().len(), group.acknowledged()), (1, 0));
}

#[test]
fn acknowledging_all_spares_events_that_were_not_delivered() {
    let mut group = group_of([None; 4]);
    group.header.max_pending = 2;
    group.header.acks_earlier = true;
    assert_eq!(lend(&mut group, 0), [(0, 1), (1, 1)]);
    assert_eq!(lend(&mut group, 0), []);
    group.settle_loan(Loan { seq: 3, attempt: 1 }, Verdict::Ack, 0);
    assert_eq!(lend(&mut group, 0), [(2, 1), (3, 1)]);
}

#[test]
fn bytes_are_pinned() {
    let mut group = group_of([Some(7)]);
    take(&mut group, 9);
    let bytes = group.take_change("g", false).unwrap().to_bytes();
    let header = [1, b'g', 1, 0, 10, 0xe8, 7, 0xe0, 0xd4, 3, 0, 1, 0, 0, 0];
    let header = [&header[..], &[0, 0, 0, 0, 0, 0, 0, 1, 1]].concat();
    assert_eq!(bytes, [&header[..], &[1, 1, 0, 1, 7, 1, 1, 3, 9, 1, 1, 0]].concat());
}

proptest! {
    #[test]
    fn each_event_is_finished_in_the_order_of_its_key(steps in prop::collection::vec((0..7, 0..50usize), 0..200)) {
        let mut group = group_of((0..30).map(|seq| Some(seq % 4)));
        group.header.max_attempts = 0;
        let mut open: BTreeSet<u64> = (0..30).collect();
        let mut receipts: Vec<Receipt> = Vec::new();
        let mut saved = Saved::new();
        let finish = [(5, 0), (5, 1), (0, 0), (1, 0)].repeat(30);
        for (step, number) in steps.into_iter().chain(finish) {
            let member = number as u64 % 2;
            // Old receipts stand for late and repeated requests.
            match (step, receipts.iter().rev().nth(number % 5).copied()) {
                (1, Some(receipt)) => {
                    group.settle(receipt, Outcome::Ack, 0);
                    open.remove(&receipt.seq);
                }
                (2, Some(receipt)) => group.settle(receipt, retry(), 0),
                (3, Some(receipt)) => group.settle(receipt, Outcome::Release, 0),
                (4, _) => {
                    if let Some(change) = group.take_change("g", number < 5) {
                        Change::from_bytes(change.to_bytes()).unwrap().apply(&mut saved);
                    }
                    let (header, rows) = saved["g"].clone();
                    group = Group::restore(header, rows);
                }
                (5, _) => {
                    group.expire(member, 0);
                    group.wake(u64::MAX);
                }
                _ => for receipt in take(&mut group, member) {
                    prop_assert_eq!(open.iter().find(|seq| *seq % 4 == receipt.seq % 4), Some(&receipt.seq));
                    receipts.push(receipt);
                },
            }
            prop_assert_eq!(group.status("g", 0).lag, open.len() as u64);
        }
        prop_assert!(open.is_empty());
    }
}

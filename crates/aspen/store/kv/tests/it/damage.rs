//! Damaged input is refused with an error, never with a panic or a wrong state.

use std::convert::Infallible;
use std::iter;

use aspen_api::codec::Wire;
use aspen_api::kv::{Lifetime, ScanKeys, Transact, TransactionOperation, WriteOperation};
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_DELETED_KEYS, MAX_KEY_BYTES, MAX_VALUE_BYTES};
use aspen_api::{ClientId, Key, KeyRange, LeaseId, Level, RequestId, Revision};
use aspen_kv::conformance::{dump, proposals, snapshot};
use aspen_kv::limits::{MAX_RECORDED_REPLY_BYTES, MAX_SNAPSHOT_CHUNK_BYTES};
use aspen_kv::snapshot::{Restore, RestoreError, SnapshotStream};
use aspen_kv::{
    Applier, Command, Header, MemoryTables, Proposal, Reply, StateError, TableId, View, WriteTables,
};
use bytes::Bytes;
use proptest::prelude::*;

use crate::store::{Store, outcomes, write};

fn filled(seed: u64) -> MemoryTables {
    let mut tables = MemoryTables::new();
    let mut applier = Applier::open(&mut tables).unwrap();
    for (revision, proposal) in proposals(seed, 400) {
        applier.apply(revision, &proposal).unwrap();
    }
    applier.finish().unwrap();
    tables
}

/// Restores a chunk into tables.
fn push(
    restore: &mut Restore,
    tables: &mut MemoryTables,
    chunk: &[u8],
) -> Result<Option<Header>, RestoreError<Infallible>> {
    restore.push(chunk, &mut |table, key, value| tables.insert(table, key, value))
}

proptest! {
    #[test]
    fn damaged_log_content_never_panics(
        seed in any::<u64>(),
        flips in proptest::collection::vec((any::<usize>(), any::<u8>()), 1..4),
        cut in any::<usize>(),
    ) {
        for (_, proposal) in proposals(seed, 8) {
            let bytes = proposal.encode();
            for end in 0..bytes.len() {
                prop_assert!(Proposal::decode(bytes.slice(..end), Level::TOP).is_err());
            }
            let mut longer = bytes.to_vec();
            longer.push(0);
            prop_assert!(Proposal::decode(longer.clone().into(), Level::TOP).is_err());
            for (at, mask) in &flips {
                let at = at % longer.len();
                longer[at] ^= mask;
            }
            longer.truncate(cut % (longer.len() + 1));
            let _ = Proposal::decode(longer.into(), Level::TOP);
        }
    }

    #[test]
    fn arbitrary_bytes_are_decoded_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        let _ = Proposal::decode(bytes.clone(), Level::TOP);
        let _ = Command::from_bytes(bytes.clone());
        let _ = Reply::from_bytes(bytes.clone());
        let mut tables = MemoryTables::new();
        let mut restore = Restore::new();
        prop_assert!(push(&mut restore, &mut tables, &bytes).is_err());
    }

    #[test]
    fn damaged_rows_are_errors_of_the_store(
        seed in 0u64..20,
        pick in any::<usize>(),
        at in any::<usize>(),
        mask in 1u8..,
    ) {
        let mut tables = filled(seed);
        let rows = dump(&tables);
        let (table, key, mut value) = rows[pick % rows.len()].clone();
        if value.is_empty() {
            tables.remove(table, &key).unwrap();
        } else {
            let at = at % value.len();
            value[at] ^= mask;
            tables.insert(table, &key, &value).unwrap();
        }
        // Wrong answers cannot be told from right ones here; not panicking and not looping can.
        if let Ok(view) = View::open(&tables, u64::MAX) {
            let _ = view.scan(&ScanKeys::newest(aspen_api::Prefix::ALL));
        }
        if let Ok(mut applier) = Applier::open(&mut tables) {
            for (revision, mut proposal) in proposals(seed + 1, 100) {
                proposal.log_time_ms += 60_000;
                let revision = Revision(revision.0 + 1_000_000);
                if applier.apply(revision, &proposal).is_err() {
                    break;
                }
            }
        }
    }

    #[test]
    fn a_damaged_chunk_is_noticed_before_a_row_of_it_is_written(
        at in any::<usize>(),
        mask in 1u8..,
    ) {
        let chunks = snapshot(&filled(3));
        let mut tables = MemoryTables::new();
        let mut restore = Restore::new();
        let mut bad = chunks[0].to_vec();
        let at = at % bad.len();
        bad[at] ^= mask;
        prop_assert!(matches!(push(&mut restore, &mut tables, &bad), Err(RestoreError::Damaged)));
        prop_assert_eq!(dump(&tables), []);
        prop_assert!(push(&mut restore, &mut tables, &chunks[0]).is_ok(), "it can be sent again");
    }
}

#[test]
fn chunks_must_come_once_in_order_and_to_the_end() {
    let source = filled(5);
    let chunks = snapshot(&source);
    let mut tables = MemoryTables::new();
    let mut restore = Restore::new();
    let last = chunks.last().unwrap();
    let out_of_order = push(&mut restore, &mut tables, last);
    assert!(matches!(out_of_order, Err(RestoreError::OutOfOrder { expected: 0, .. })));
    for chunk in &chunks {
        let _ = push(&mut restore, &mut tables, chunk).unwrap();
    }
    assert_eq!(dump(&tables), dump(&source));
}

#[test]
fn a_stream_must_end_with_what_was_sent() {
    let one = snapshot(&filled(5));
    let other = snapshot(&filled(6));
    assert_eq!((one.len(), other.len()), (2, 2));
    let mut tables = MemoryTables::new();
    let mut restore = Restore::new();
    assert!(push(&mut restore, &mut tables, &one[0]).unwrap().is_none());
    let mixed = push(&mut restore, &mut tables, &other[1]);
    assert!(matches!(mixed, Err(RestoreError::Malformed(_))));
}

#[test]
fn rows_that_do_not_ascend_are_refused() {
    let row = |key: u8| [TableId::Live as u8, 1, key, 0];
    let of_rows = |rows: &[[u8; 4]]| {
        let mut chunk = vec![1, 1, 0, 0, 0, 0];
        chunk.extend_from_slice(rows.as_flattened());
        chunk.extend_from_slice(&xxhash_rust::xxh3::xxh3_64(&chunk).to_le_bytes());
        let mut tables = MemoryTables::new();
        push(&mut Restore::new(), &mut tables, &chunk)
    };
    assert!(of_rows(&[row(1), row(2)]).is_ok());
    assert!(matches!(of_rows(&[row(2), row(1)]), Err(RestoreError::Malformed(_))));
    assert!(matches!(of_rows(&[row(1), row(1)]), Err(RestoreError::Malformed(_))));
}

#[test]
fn large_states_travel_in_bounded_chunks() {
    let mut source = MemoryTables::new();
    for n in 0u32..40_000 {
        source.insert(TableId::Live, &n.to_be_bytes(), &[7; 40]).unwrap();
    }
    source.insert(TableId::Live, b"\xffbig", &vec![1; 1 << 20]).unwrap();
    let chunks = snapshot(&source);
    assert!(chunks.len() > 8);
    let limit = aspen_kv::limits::SNAPSHOT_CHUNK_BYTES + 16;
    let over: Vec<_> = chunks.iter().filter(|chunk| chunk.len() > limit).collect();
    assert_eq!(over.len(), 1, "only the large row has a chunk above the limit");
    let mut tables = MemoryTables::new();
    let mut restore = Restore::new();
    for chunk in &chunks {
        let _ = push(&mut restore, &mut tables, chunk).unwrap();
    }
    assert_eq!(dump(&tables), dump(&source));
}

/// Keys of the greatest length that begin with a letter.
fn long_keys(letter: u8) -> impl Iterator<Item = Key> {
    (0u16..).map(move |n| {
        let mut key = vec![0; MAX_KEY_BYTES];
        key[..3].copy_from_slice(&[letter, (n >> 8) as u8, n as u8]);
        Key::new(key).unwrap()
    })
}

#[test]
fn the_largest_rows_that_commands_write_can_be_restored() {
    let mut store = Store::default();
    let set = |key, value: &Bytes| WriteOperation::set(key, value.clone());
    let small = Bytes::from_static(b"v");
    for letter in *b"ab" {
        let keys = long_keys(letter).take(MAX_DELETED_KEYS);
        store.apply(write(keys.map(|key| set(key, &small)).collect()));
    }
    // One entry that changes as many keys as possible.
    let sets = long_keys(b'b').take(MAX_BATCH_OPERATIONS - 1).map(|key| set(key, &small));
    let mut request = Transact::always(sets.collect::<Vec<_>>());
    let range = KeyRange::new("a", Some("b".into())).unwrap();
    request.then.push(TransactionOperation::DeleteRange { range, should_return_previous: false });
    outcomes(store.apply(Command::Transact { request }));
    // The largest value, with a lease, in the history and read by an answer that is recorded.
    store.grant(u64::MAX >> 1, 10);
    let lifetime = Lifetime::Lease { lease_id: LeaseId(u64::MAX >> 1) };
    let key = long_keys(b'c').next().unwrap();
    for len in [MAX_VALUE_BYTES, MAX_RECORDED_REPLY_BYTES - 100] {
        let key = key.clone();
        let lifetime = lifetime.clone();
        store.apply(write(vec![WriteOperation::Set { key, value: vec![1; len].into(), lifetime }]));
    }
    let request = Transact::always([TransactionOperation::Read { key }]);
    let id = RequestId { client: ClientId([1; 16]), counter: 1, since: Revision(0) };
    store.apply_named(Command::Transact { request }, Some(id));

    let largest = |table| {
        let rows = dump(&store.tables).into_iter().filter(|row| row.0 == table);
        rows.map(|(_, key, value)| key.len() + value.len()).max().unwrap()
    };
    assert!(largest(TableId::Changes) > 1_999 * MAX_KEY_BYTES);
    assert!(largest(TableId::History) > 2 * MAX_KEY_BYTES + MAX_VALUE_BYTES);
    assert!(largest(TableId::Replies) > MAX_RECORDED_REPLY_BYTES - 100);
    let mut restore = Restore::new();
    let mut tables = MemoryTables::new();
    for chunk in snapshot(&store.tables) {
        let _ = push(&mut restore, &mut tables, &chunk).unwrap();
    }
    assert_eq!(dump(&tables), dump(&store.tables));
}

#[test]
fn a_snapshot_that_could_not_be_restored_is_not_made() {
    let mut tables = filled(1);
    tables.insert(TableId::Changes, &[1; 8], &vec![0; MAX_SNAPSHOT_CHUNK_BYTES]).unwrap();
    let mut stream = SnapshotStream::new();
    let made = iter::from_fn(|| stream.next_chunk(&tables).transpose()).find_map(Result::err);
    assert!(matches!(made, Some(StateError::Unrestorable(_))), "{made:?}");
}

#[test]
fn entries_out_of_order_are_refused() {
    let mut tables = filled(1);
    let mut applier = Applier::open(&mut tables).unwrap();
    let applied = applier.header().applied_revision;
    let proposal = Proposal {
        wall: None,
        log_time_ms: 0,
        request_id: None,
        reach: None,
        quota: None,
        command: Command::Tick {},
    };
    let refused = applier.apply(applied, &proposal);
    assert!(matches!(refused, Err(StateError::OutOfOrder { .. })));
    applier.skip(Revision(applied.0 + 1)).unwrap();
    assert_eq!(applier.finish().unwrap().applied_revision.0, applied.0 + 1);
}

#[test]
fn a_newer_layout_is_refused() {
    let mut tables = filled(1);
    let (table, key, mut header) =
        dump(&tables).into_iter().find(|row| row.0 == TableId::Meta).unwrap();
    header[0] += 1;
    tables.insert(table, &key, &header).unwrap();
    assert!(matches!(View::open(&tables, 0), Err(StateError::Corrupt(TableId::Meta))));
}

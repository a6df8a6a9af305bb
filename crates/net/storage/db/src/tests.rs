//! The rows of collections against the events that made them.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use bytes::Bytes;
use net_redex::Event;
use net_types::{OriginHash, UnixMillis};
use net_wire::schema::Wire;
use proptest::prelude::*;

use crate::memories::{NewMemory, Picked, Retagged};
use crate::model::{ALWAYS, REPLACED, encode, replace_all};
use crate::tasks::{Chosen, Created, Renamed};
use crate::*;

fn event(seq: u64, dispatch: u8, body: &[u8]) -> Event {
    let data = encode(dispatch, OriginHash(5), body);
    Event { seq, follows: seq, time: UnixMillis(1_000 + seq), data, metadata: None }
}

/// Changes of tasks, some of which are of tasks that are gone, or are none.
fn changes() -> impl Strategy<Value = Vec<(u8, u64, String)>> {
    prop::collection::vec((0u8..7, 0u64..6, "[a-c]{0,3}"), 0..40)
}

fn events(changes: &[(u8, u64, String)]) -> Vec<Event> {
    let make = |(seq, (kind, id, title)): (u64, &(u8, u64, String))| {
        let title = title.clone();
        let body = match kind {
            1 => Created { title }.to_bytes(),
            2 => Renamed { id: *id, title }.to_bytes(),
            3 | 4 => Chosen { id: *id }.to_bytes(),
            5 => replace_all(*id, &Stored(TaskState::default())).unwrap().into(),
            _ => title.into(),
        };
        event(seq, if *kind == 5 { REPLACED } else { *kind }, &body)
    };
    (0..).zip(changes).map(make).collect()
}

fn fold(
    mut position: Positioned<Stored<TaskState>>,
    events: &[Event],
) -> Positioned<Stored<TaskState>> {
    events.iter().for_each(|event| position.take(event, OnError::Skip).unwrap());
    position
}

proptest! {
    #[test]
    fn a_restart_from_any_saved_state_gives_the_state_of_the_whole_log(
        changes in changes(),
        cut in any::<prop::sample::Index>(),
        back in 0usize..5,
    ) {
        let events = events(&changes);
        let whole = fold(Positioned::default(), &events).save("id").unwrap();
        let cut = cut.index(events.len() + 1);
        let saved = fold(Positioned::default(), &events[..cut]).save("id").unwrap();
        let bytes = Bundle(vec![saved]).encode().unwrap();
        let saved = Bundle::decode(&bytes.into()).unwrap().0.remove(0);
        // Events that the state has already may come again.
        let rest = &events[cut.saturating_sub(back)..];
        let again = fold(Positioned::load(&saved).unwrap(), rest).save("id").unwrap();
        prop_assert_eq!(whole, again);
    }

    #[test]
    fn damaged_files_are_refused_and_never_panic(at in any::<prop::sample::Index>(), bit in 0u8..8) {
        let position = fold(Positioned::default(), &events(&[(1, 0, "a".to_owned())]));
        let mut bytes = Bundle(vec![position.save("id").unwrap()]).encode().unwrap();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        prop_assert!(Bundle::decode(&bytes.into()).is_err());
    }
}

#[test]
fn a_gap_stops_a_fold_unless_an_event_has_all_rows() {
    let mut position = Positioned::<Stored<TaskState>>::default();
    let created = Created { title: "a".to_owned() }.to_bytes();
    let error = position.take(&event(7, 1, &created), OnError::Skip).unwrap_err();
    assert_eq!(error.0, "the events from 0 to 6 were dropped");
    let rows = fold(Positioned::default(), &events(&[(1, 0, "a".to_owned())])).state;
    let outdated = replace_all(6, &rows).unwrap();
    assert!(position.take(&event(7, REPLACED, &outdated), OnError::Skip).is_err());
    for base in [7, ALWAYS] {
        let mut position = Positioned::<Stored<TaskState>>::default();
        position
            .take(&event(7, REPLACED, &replace_all(base, &rows).unwrap()), OnError::Stop)
            .unwrap();
        assert_eq!(
            serde_json::to_string(&position.state).unwrap(),
            serde_json::to_string(&rows).unwrap()
        );
    }
}

#[test]
fn bytes_are_pinned() {
    let tags = Texts(vec!["t".to_owned()]);
    let content = "c".to_owned();
    let source = String::new();
    for (body, bytes) in [
        (Created { title: "a".to_owned() }.to_bytes(), &b"\x01a"[..]),
        (Renamed { id: 300, title: "a".to_owned() }.to_bytes(), b"\xac\x02\x01a"),
        (Chosen { id: 1 }.to_bytes(), b"\x01"),
        (NewMemory { content, tags: tags.clone(), source }.to_bytes(), b"\x01c\x01\x01t\x00"),
        (Retagged { id: 1, tags }.to_bytes(), b"\x01\x01\x01t"),
        (Picked { id: 1 }.to_bytes(), b"\x01"),
        (records::Put { key: "k".to_owned(), value: "1".to_owned() }.to_bytes(), b"\x01k\x011"),
        (records::Removed { key: "k".to_owned() }.to_bytes(), b"\x01k"),
    ] {
        assert_eq!(body, bytes);
    }
    let state = Bytes::from_static(b"[0,[]]");
    let saved =
        SavedState { name: "n".to_owned(), version: 2, log: "i".to_owned(), next: 3, state };
    let bytes = Bundle(vec![saved.clone()]).encode().unwrap();
    assert_eq!(&bytes[..32], b"NDB1\x01\x00\x01n\x02\0\0\0\x01i\x03\0\0\0\0\0\0\0\x06\0\0\0[0,[]]");
    assert_eq!(bytes[32..], *blake3::hash(&bytes[6..32]).as_bytes());
    assert_eq!(Bundle::decode(&bytes.into()).unwrap().0, [saved]);
    let token = WriteToken::of_id("db/tasks", 300);
    assert_eq!(token.to_string(), "01efa30b14f096dd2e2c01000000000000");
    assert_eq!(token.to_string().parse(), Ok(token));
    assert_eq!("01".parse::<WriteToken>(), Err(TokenError));
}

#[test]
fn rows_that_were_split_are_the_same_again() {
    let changes: Vec<_> = (0..50).map(|number| (1, 0, "a".repeat(number))).collect();
    let whole = fold(Positioned::default(), &events(&changes)).state.0;
    let mut first = fold(Positioned::default(), &events(&changes)).state.0;
    let mut rest = first.split(1_000);
    let mut parts = 1;
    while let Some(mut rows) = rest {
        rest = rows.split(1_000);
        first.merge(rows);
        parts += 1;
    }
    assert!(parts > 5);
    assert_eq!(serde_json::to_string(&first).unwrap(), serde_json::to_string(&whole).unwrap());
}

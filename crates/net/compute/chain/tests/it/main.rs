//! Chains of honest and dishonest entities.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use bytes::Bytes;
use net_chain::{
    Author, ChainEvent, ChainFault, Continuity, ContinuityProof, Horizon, Ledger, LinkHash,
};
use net_crypto::{EntityKeypair, origin_hash};
use net_types::OriginHash;
use proptest::prelude::*;

fn keys(seed: u8) -> EntityKeypair {
    EntityKeypair::from_seed([seed; 32])
}

fn origin(seed: u8) -> OriginHash {
    origin_hash(&keys(seed).entity_id())
}

fn texts(texts: &[&'static str]) -> Vec<Bytes> {
    texts.iter().map(|text| Bytes::from_static(text.as_bytes())).collect()
}

/// Returns the events that joined their chains.
fn take_all(ledger: &mut Ledger, events: &[ChainEvent]) -> Vec<ChainEvent> {
    events.iter().flat_map(|event| ledger.take(&event.encode()).unwrap()).collect()
}

#[test]
fn a_chain_is_signed_and_continues_after_its_head() {
    let mut ledger = Ledger::default();
    let first = Author::new(keys(1)).append(&texts(&["a", "b"]), 0);
    assert_eq!(first.iter().filter(|event| event.proof.is_some()).count(), 1);
    assert_eq!(take_all(&mut ledger, &first), first);
    let head = ledger.get(origin(1)).unwrap().head().clone();
    take_all(&mut ledger, &Author::after(keys(1), head).append(&texts(&["c"]), 7));
    assert_eq!(take_all(&mut ledger, &first), []);
    let chain = ledger.get(origin(1)).unwrap();
    assert_eq!((chain.len(), ledger.unsigned(), chain.forks().len()), (4, 0, 0));
    assert_eq!(chain.entity(), Some(keys(1).entity_id()));
    let proof = ContinuityProof::of(chain, 1).unwrap();
    assert_eq!(ContinuityProof::decode(&proof.encode()), Ok(proof));
    assert_eq!(proof.check(chain), Continuity::Continuous);
    let other = ContinuityProof { last_hash: LinkHash([1; 32]), ..proof };
    assert_eq!(other.check(chain), Continuity::Forked);
    assert_eq!(ContinuityProof { last: 9, ..proof }.check(chain), Continuity::Unverifiable);
}

#[test]
fn an_entity_that_says_two_things_is_found_out() {
    let mut ledger = Ledger::default();
    let begun = Author::new(keys(1)).append(&texts(&["a"]), 0);
    take_all(&mut ledger, &begun);
    let again = |text| Author::after(keys(1), begun[1].clone()).append(&texts(&[text, "end"]), 0);
    take_all(&mut ledger, &again("yes"));
    let other = again("no");
    take_all(&mut ledger, &other);
    take_all(&mut ledger, &other);
    take_all(&mut ledger, &Author::after(keys(1), other[1].clone()).append(&texts(&["more"]), 0));
    let chain = ledger.get(origin(1)).unwrap();
    assert_eq!(chain.len(), 4);
    let [fork] = chain.forks() else { panic!("{:?}", chain.forks()) };
    assert_eq!((fork.sequence, fork.branch.len()), (2, 3));
}

#[test]
fn an_outsider_puts_no_words_between_an_entitys_events() {
    let mut ledger = Ledger::default();
    let begun = Author::new(keys(1)).append(&texts(&["a"]), 0);
    take_all(&mut ledger, &begun);
    let link = begun[1].link.next(&begun[1].payload, 0);
    let forged = ChainEvent { link, payload: Bytes::from_static(b"forged"), proof: None };
    assert_eq!(take_all(&mut ledger, &[forged]), []);
    let head = ledger.get(origin(1)).unwrap().head().clone();
    let next = Author::after(keys(1), head).append(&texts(&["b"]), 0);
    assert_eq!(take_all(&mut ledger, &next), next);
    let chain = ledger.get(origin(1)).unwrap();
    assert_eq!((chain.len(), chain.forks().len(), ledger.unsigned()), (3, 0, 1));
}

#[test]
fn false_beginnings_gaps_and_signatures_are_refused() {
    let mut ledger = Ledger::default();
    let mut events = Author::new(keys(1)).append(&texts(&["a", "b"]), 0);
    let unconnected = |sequence| Err(ChainFault::Unconnected { sequence });
    assert_eq!(ledger.take(&events[2].encode()), unconnected(2));
    ledger.take(&events[1].encode()).unwrap();
    assert_eq!(ledger.take(&events[2].encode()), unconnected(1));
    // Each author must begin as all do.
    let genesis = ChainEvent { payload: Bytes::from_static(b"mine"), ..events[0].clone() };
    ledger.take(&genesis.encode()).unwrap();
    let next = Author::after(keys(1), genesis).append(&texts(&["c"]), 0);
    assert_eq!(ledger.take(&next[0].encode()), Err(ChainFault::Genesis));
    events[2].payload = Bytes::from_static(b"c");
    assert_eq!(ledger.take(&events[2].encode()), Err(ChainFault::Signature));
    // A signature of another entity proves nothing.
    let other = Author::new(keys(2)).append(&texts(&["a"]), 0).pop().unwrap();
    let forged = ChainEvent { proof: other.proof, ..events[1].clone() };
    assert_eq!(ledger.take(&forged.encode()), Err(ChainFault::Signature));
}

#[test]
fn bytes_are_pinned() {
    let events = Author::new(keys(1)).append(&texts(&["a"]), 5);
    let bytes = events[0].encode();
    assert_eq!(bytes[0], 1);
    assert_eq!(bytes[1..9], origin(1).0.to_le_bytes());
    assert_eq!(bytes[9..], [0; 49]);
    let bytes = events[1].encode();
    assert_eq!(bytes.len(), 1 + 56 + 1 + 32 + 64 + 1);
    assert_eq!(events[1].link.parent.0[..4], [32, 22, 221, 45]);
    let mut horizon = Horizon::default();
    assert_eq!(horizon.digest(), 0);
    horizon.observe(OriginHash(3), 4);
    assert_eq!(horizon.digest(), 3_762_342_617_637_488_752);
}

proptest! {
    #[test]
    fn damaged_bytes_never_panic(at in 0usize..200, bit in 0u8..8, cut in 0usize..200) {
        let event = Author::new(keys(1)).append(&texts(&["some text"]), 0).pop().unwrap();
        let mut bytes = event.encode().to_vec();
        let at = at % bytes.len();
        bytes[at] ^= 1 << bit;
        let is_signed =
            ChainEvent::decode(&bytes.clone().into()).is_ok_and(|event| event.proof.is_some());
        prop_assert!(!is_signed, "the signature covers everything");
        bytes.truncate(cut);
        let _ = ChainEvent::decode(&bytes.into());
    }
}

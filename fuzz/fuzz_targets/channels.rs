//! Arbitrary bytes as everything that channels read of peers: events, messages about subscriptions,
//! announcements and chains of tokens. What decodes encodes to the same bytes again.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use net_channels::{Announcement, Membership, Packet};
use net_crypto::TokenChain;

fuzz_target!(|input: &[u8]| {
    if let Ok(message) = Membership::decode(input) {
        let mut out = Vec::new();
        message.encode(&mut out);
        assert_eq!(out, input);
    }
    if let Ok(Packet::Events(frame)) = Packet::decode(Bytes::copy_from_slice(input)) {
        let bytes = frame.payload_bytes();
        let count = usize::from(frame.count);
        let lengths: Vec<usize> = frame.events().map(|(_, event)| event.len()).collect();
        assert_eq!((lengths.len(), lengths.iter().sum()), (count, bytes));
    }
    let _ = Announcement::decode(input);
    if let Ok(chain) = TokenChain::decode(input) {
        let mut out = Vec::new();
        chain.encode(&mut out);
        assert_eq!(out, input);
    }
});

//! Arbitrary bytes as what a NATS client sends, also inside a WebSocket.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    aspen_nats::decode_anything(input);
    aspen_fuzz::block_on(aspen_nats::decode_frames(input));
});

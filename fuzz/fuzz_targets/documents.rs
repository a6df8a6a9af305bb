//! Arbitrary bytes as an editor's WebSocket frames, as its messages, and as Automerge data.

#![no_main]

use aspen_fuzz::block_on;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    block_on(aspen_documents_server::decode_anything(input));
});

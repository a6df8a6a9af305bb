//! Arbitrary bytes as what a NATS client sends.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| aspen_nats::decode_anything(input));

//! Arbitrary bytes as a DNS query.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| aspen_dns_server::decode_anything(input));

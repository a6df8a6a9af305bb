//! Arbitrary bytes as an etcd client's message, in gRPC and in JSON.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| aspen_etcd::decode_anything(input));

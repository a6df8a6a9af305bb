//! Arbitrary bytes as the login of a PostgreSQL client.

#![no_main]

use aspen_fuzz::block_on;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| block_on(aspen_sql_server::decode_anything(input)));

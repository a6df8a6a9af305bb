//! Arbitrary requests to Vault's API, and arbitrary text as a policy and as a request of ACME.

#![no_main]

use libfuzzer_sys::fuzz_target;

const NAMES: &[&str] = &[
    "authorization",
    "list",
    "version",
    "x-vault-namespace",
    "x-vault-token",
    "x-vault-wrap-format",
    "x-vault-wrap-ttl",
];

fuzz_target!(|input: &[u8]| {
    aspen_secrets_server::decode_anything(&String::from_utf8_lossy(input));
    if let Some(request) = aspen_fuzz::request(input, NAMES) {
        aspen_vault::decode_anything(&request);
    }
});

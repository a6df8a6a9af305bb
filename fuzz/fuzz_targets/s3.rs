//! Arbitrary S3 requests, up to the check of their signature, and arbitrary bucket policies.

#![no_main]

use libfuzzer_sys::fuzz_target;

const NAMES: &[&str] = &[
    "authorization",
    "host",
    "AWSAccessKeyId",
    "Expires",
    "Signature",
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-Signature",
    "X-Amz-SignedHeaders",
    "x-amz-acl",
    "x-amz-checksum-sha256",
    "x-amz-content-sha256",
];

fuzz_target!(|input: &[u8]| {
    if let Some(request) = aspen_fuzz::request(input, NAMES) {
        aspen_s3::decode_anything(request);
    }
});

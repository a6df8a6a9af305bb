//! Arbitrary bytes as a push, also as the options after a valid command.

#![no_main]

use aspen_fuzz::block_on;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    block_on(aspen_forge_server::decode_push(input));
    let command = format!("{} {} refs/heads/a\0push-options", "0".repeat(40), "1".repeat(40));
    let mut push = format!("{:04x}{command}0000", command.len() + 4);
    for option in String::from_utf8_lossy(input).lines() {
        push.push_str(&format!("{:04x}{option}", option.len() + 4));
    }
    push.push_str("0000");
    block_on(aspen_forge_server::decode_push(push.as_bytes()));
});

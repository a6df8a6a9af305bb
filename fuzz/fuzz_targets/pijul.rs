//! Arbitrary bytes as the file of a Pijul change, and as the sections inside a valid file.

#![no_main]

use std::io::Write;

use aspen_fuzz::Choices;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    check(input);
    let mut choices = Choices::new(input);
    let contents = choices.block();
    let hunks = choices.bytes(usize::MAX);
    check(&change([hunks, &[], contents]));
});

fn check(bytes: &[u8]) {
    let mut file = tempfile::tempfile().expect("the temporary folder is writable");
    file.write_all(bytes).expect("the disk has free space");
    aspen_forge_server::decode_change(&file);
}

/// A file of version 6. Its header has the unpacked size and the end of each section.
fn change(sections: [&[u8]; 3]) -> Vec<u8> {
    let mut header = 6_u64.to_le_bytes().to_vec();
    let mut body = Vec::new();
    for section in sections {
        let frame = zstd::bulk::compress(section, 1).expect("zstd takes any bytes");
        body.extend_from_slice(&frame);
        // A seek table with one frame: magic, size, the entry, the number of entries, flags, magic.
        let table: [u32; 5] = [0x184D_2A5E, 17, frame.len() as u32, section.len() as u32, 1];
        body.extend(table.into_iter().flat_map(u32::to_le_bytes));
        body.push(0);
        body.extend(0x8F92_EAB1_u32.to_le_bytes());
        header.extend((section.len() as u64).to_le_bytes());
        header.extend((56 + body.len() as u64).to_le_bytes());
    }
    [header, body].concat()
}

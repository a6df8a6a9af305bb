//! Arbitrary bytes as a narinfo, which must survive being served, and as an archive, whose check must not
//! depend on how it is cut.

#![no_main]

use aspen_nix::{NarCheck, NarFacts, NarInfo};
use libfuzzer_sys::fuzz_target;

const WORDS: &str =
    "( ) type regular executable contents symlink target directory entry name node a b .. ";

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let zeros = "0".repeat(52);
    narinfo(&text);
    narinfo(&format!(
        "URL: a\nNarSize: 1\nNarHash: sha256:{zeros}\nStorePath: /nix/store/{zeros:.32}-{text}"
    ));
    let words = input.iter().filter_map(|byte| WORDS.split(' ').nth(usize::from(byte % 16)));
    let mut archive = Vec::new();
    for word in ["nix-archive-1"].into_iter().chain(words) {
        archive.extend((word.len() as u64).to_le_bytes());
        archive.extend(word.bytes());
        archive.resize(archive.len().next_multiple_of(8), 0);
    }
    for bytes in [input, &archive] {
        assert_eq!(check(bytes, 3), check(bytes, usize::MAX));
    }
});

fn narinfo(text: &str) {
    let Ok((info, _)) = NarInfo::parse(text) else { return };
    let facts = NarFacts { hash: info.nar_hash, bytes: info.nar_bytes, flat_hash: None };
    if let Ok(info) = info.verified(&facts) {
        assert_eq!(NarInfo::parse(&info.to_text(&[])).map(|(served, _)| served), Ok(info));
    }
}

fn check(bytes: &[u8], step: usize) -> Option<NarFacts> {
    let mut check = NarCheck::new(1 << 20);
    bytes.chunks(step).try_for_each(|part| check.update(part)).ok()?;
    check.finish().ok()
}

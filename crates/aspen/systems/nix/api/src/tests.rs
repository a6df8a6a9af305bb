//! The formats against what Nix 2.8 writes, and the bytes of requests.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_api::{ApiError, ErrorCode, Request};

use crate::limits::MAX_NAR_DEPTH;
use crate::*;

/// From `nix-store --add`, `nix-store --add-fixed sha256` and `builtins.toFile`, each for a file with `hello`.
const FROM_NIX: &str = include_str!("narinfos.txt");
const FILE: &str = "( type regular contents hello )";

fn nar(node: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for word in format!("nix-archive-1 {node}").split(' ') {
        bytes.extend((word.len() as u64).to_le_bytes());
        bytes.extend(word.bytes());
        bytes.resize(bytes.len().next_multiple_of(8), 0);
    }
    bytes
}

fn folder(entries: &[(&str, &str)]) -> String {
    let entries = entries.iter().map(|(name, node)| format!("entry ( name {name} node {node} ) "));
    format!("( type directory {})", entries.collect::<Vec<_>>().concat())
}

fn check(bytes: &[u8], step: usize) -> Result<NarFacts, ApiError> {
    let mut check = NarCheck::new(1 << 20);
    bytes.chunks(step).try_for_each(|part| check.update(part))?;
    check.finish()
}

#[test]
fn an_archive_passes_however_it_is_cut_but_only_whole() {
    let inner = folder(&[("y", "( type symlink target /x )"), ("z", &folder(&[]))]);
    let bytes = nar(&folder(&[
        ("a", &inner),
        ("b", "( type regular executable  contents  )"),
        ("c", FILE),
    ]));
    let facts = NarFacts { hash: Sha256::of(&bytes), bytes: bytes.len() as u64, flat_hash: None };
    (1..20).for_each(|step| assert_eq!(check(&bytes, step).unwrap(), facts));
    (0..bytes.len()).for_each(|end| assert!(check(&bytes[..end], 64).is_err()));
    assert!(check(&[&bytes[..], &[0]].concat(), 64).is_err());
}

#[test]
fn only_the_contents_of_a_file_can_be_any_bytes() {
    let passes = |at: &usize| {
        let mut bytes = nar(FILE);
        bytes[*at] ^= 0xff;
        check(&bytes, 7).is_ok()
    };
    assert_eq!((0..nar(FILE).len()).filter(passes).count(), "hello".len());
}

#[test]
fn names_that_escape_or_repeat_are_rejected() {
    for names in
        [["..", "z"], [".", "z"], ["", "z"], ["a/b", "z"], ["a\0", "z"], ["a", "a"], ["b", "a"]]
    {
        assert!(check(&nar(&folder(&names.map(|name| (name, FILE)))), 64).is_err(), "{names:?}");
    }
    let deep = |depth| nar(&(0..depth).fold(FILE.to_owned(), |node, _| folder(&[("a", &node)])));
    assert!(
        check(&deep(MAX_NAR_DEPTH), 64).is_ok() && check(&deep(MAX_NAR_DEPTH + 1), 64).is_err()
    );
}

#[test]
fn a_huge_file_is_rejected_before_its_contents() {
    let bytes = [nar("( type regular contents"), vec![0xff; 8]].concat();
    assert_eq!(check(&bytes, 64).unwrap_err().code, ErrorCode::TooLarge);
}

#[test]
fn only_true_content_addresses_are_passed_on() {
    let facts = check(&nar(FILE), 64).unwrap();
    let other = check(&nar(&FILE.replace("hello", "other")), 64).unwrap();
    for text in FROM_NIX.split("\n\n") {
        let info = NarInfo::parse(text).unwrap().0;
        assert_eq!(info.clone().verified(&facts).unwrap(), info);
        assert_eq!(NarInfo::parse(&info.to_text(&[])).unwrap().0, info);
        assert!(NarInfo { nar_hash: other.hash, ..info }.verified(&other).is_err());
        let with = |from, to| NarInfo::parse(&text.replace(from, to)).unwrap().0.verified(&facts);
        assert!(with("-hello", "-bash").is_err());
        assert_eq!(with(":sha256:", ":sha1:").unwrap().content_address, None);
    }
}

#[test]
fn ambiguous_or_malformed_fields_are_rejected() {
    let text = FROM_NIX.split("\n\n").next().unwrap();
    for (from, to) in [
        ("NarSize", "NarSize: 1\nNarSize"),
        ("-hello", "-a;b"),
        ("/nix/", "/gnu/"),
        ("CA:", "Sig:"),
        ("URL", "Url"),
    ] {
        assert!(NarInfo::parse(&text.replace(from, to)).is_err(), "{to}");
    }
    // The first digit has only one bit.
    assert!("1".repeat(52).parse::<Sha256>().is_ok() && "2".repeat(52).parse::<Sha256>().is_err());
}

#[test]
fn only_a_valid_signature_of_an_upstream_key_counts() {
    use data_encoding::BASE64;
    use ring::signature::{Ed25519KeyPair, KeyPair};
    let [pair, other] =
        [1, 2].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
    let [key, other] =
        [&pair, &other].map(|it| format!("up:{}", BASE64.encode(it.public_key().as_ref())));
    let mut info = NarInfo::parse(FROM_NIX.split("\n\n").next().unwrap()).unwrap().0;
    let signature = BASE64.encode(pair.sign(info.fingerprint().as_bytes()).as_ref());
    info.signatures.push(Signature { text: format!("up:{signature}") });
    assert!(info.is_signed_by(&format!("{other} {key}")));
    for keys in ["", &other, &key.replace("up:", "renamed:")] {
        assert!(check_public_keys(keys).is_ok() && !info.is_signed_by(keys), "{keys}");
    }
    assert!(!NarInfo { nar_bytes: 1, ..info }.is_signed_by(&key));
    for keys in ["up", &key[2..], &format!("{key} up:{signature}")] {
        assert!(check_public_keys(keys).is_err(), "{keys}");
    }
}

fn pin<R: Request>(index: u16, request: R, bytes: &[&[u8]]) {
    assert_eq!(
        (R::NUMBER.index(), request.to_bytes()),
        (index, bytes.concat().into()),
        "{}",
        R::NAME
    );
}

#[test]
fn requests_are_pinned() {
    let cache = || "a".to_owned();
    let hash = PathHash([7; 20]);
    let a = b"\x01a";
    let [max_age_ms, max_bytes, min_age_ms, max_path_bytes] = [3, 4, 5, 6].map(Some);
    let changes = NixChanges {
        is_public: Some(true),
        priority: Some(2),
        max_age_ms,
        max_bytes,
        min_age_ms,
        max_path_bytes,
        upstream_keys: Some("a".to_owned()),
    };
    pin(
        0,
        CreateNixCache { cache: cache(), changes },
        &[a, &[1, 1, 1, 2, 1, 3, 1, 4, 1, 5, 1, 6, 1], a],
    );
    pin(1, ChangeNixCache { cache: cache(), changes: NixChanges::default() }, &[a, &[0; 7]]);
    pin(2, ShowNixCache { cache: cache() }, &[a]);
    pin(3, ListNixCaches {}, &[]);
    pin(4, RemoveNixCache { cache: cache() }, &[a]);
    pin(5, RotateNixKey { cache: cache() }, &[a]);
    pin(6, CollectNixCache { cache: cache(), is_dry_run: true }, &[a, &[1]]);
    pin(7, ListNixPaths { cache: cache(), after: Some(hash) }, &[a, &[1], &hash.0]);
    pin(8, RemoveNixPath { cache: cache(), hash, with_referrers: true }, &[a, &hash.0, &[1]]);
    pin(9, PinNixPath { cache: cache(), hash, is_pinned: true }, &[a, &hash.0, &[1]]);
    pin(10, AddNixPath { cache: cache(), narinfo: "b".into() }, &[a, b"\x01b"]);
    pin(11, CheckNixAccess { cache: cache() }, &[a]);
    pin(12, GetNixEndpoint { cache: cache() }, &[a]);
}

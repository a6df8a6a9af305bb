//! Both encodings of sets.

use net_caps::limits::{MAX_SET_JSON_BYTES, MAX_TAGS_BYTES};
use net_caps::{CapabilitySet, Tag};
use net_wire::DecodeError;
use proptest::prelude::*;

use crate::{gpu_node, set};

/// One tag of each form, and its bytes.
const GOLDEN: [(&str, &[u8]); 8] = [
    ("hardware.cpu_cores=8", &[1, 8 << 2 | 1]),
    ("hardware.gpu", &[7, 3]),
    ("hardware.gpu.300.vendor=amd", &[10, 0xac, 2, 3 << 2, b'a', b'm', b'd']),
    ("other:08", &[0, 5, b'o', b't', b'h', b'e', b'r', 2 << 2, b'0', b'8']),
    ("software.runtime.go=1.2", &[43, 2, b'g', b'o', 3 << 2, b'1', b'.', b'2']),
    ("software.tool", &[64, 3]),
    ("software.tool.0.schema_hash=00ff12ab", &[63, 0, 4 << 2 | 2, 0, 0xff, 0x12, 0xab]),
    (
        "software.tool.007.id=x",
        &[
            0,
            20,
            b's',
            b'o',
            b'f',
            b't',
            b'w',
            b'a',
            b'r',
            b'e',
            b'.',
            b't',
            b'o',
            b'o',
            b'l',
            b'.',
            b'0',
            b'0',
            b'7',
            b'.',
            b'i',
            b'd',
            1 << 2,
            b'x',
        ],
    ),
];

#[test]
fn both_layouts_are_pinned() {
    let tags = GOLDEN.map(|(text, _)| text);
    let set = set(&tags).to_builder().metadata("k", "v").metadata("e", "").build().unwrap();
    let tags = GOLDEN.iter().flat_map(|(_, bytes)| bytes.iter().copied());
    let bytes: Vec<u8> =
        [1, 8].into_iter().chain(tags).chain([2, 1, b'e', 0, 1, b'k', 1, b'v']).collect();
    assert_eq!(set.to_bytes(), bytes);
    assert_eq!(CapabilitySet::from_bytes(&bytes), Ok(set));
    let service = CapabilitySet::builder().serves("echo").tool_runs("web").build().unwrap();
    assert_eq!(service.to_bytes(), b"\x01\x02\x47\x0cweb\x46\x10echo\x00");
    assert_eq!(service.to_json(), r#"{"tags":["ai-tool:web","nrpc:echo"]}"#);
    assert_eq!(CapabilitySet::default().to_bytes(), [1, 0, 0]);
    assert_eq!(CapabilitySet::default().to_json(), "{}");
}

#[test]
fn the_numbers_of_keys_do_not_change() {
    let mut keys = String::new();
    for number in 1..=u8::MAX {
        // A key alone, with the number of an item, and with a name.
        for rest in [&[3, 0][..], &[5, 3, 0], &[1, b'x', 3, 0]] {
            if let Ok(set) = CapabilitySet::from_bytes(&[&[1, 1, number][..], rest].concat()) {
                keys += &format!("{number} {}\n", set.tags().next().unwrap());
            }
        }
    }
    assert_eq!(keys, include_str!("keys.txt"));
}

#[test]
fn the_typical_set_is_small() {
    let bytes = gpu_node().to_bytes();
    assert!(bytes.len() < 2_500, "{} bytes", bytes.len());
    assert_eq!(CapabilitySet::from_bytes(&bytes), Ok(gpu_node()));
}

#[test]
fn bytes_that_are_not_the_one_encoding_are_refused() {
    let refused = |bytes: &[u8]| CapabilitySet::from_bytes(bytes).unwrap_err();
    assert_eq!(refused(&[2, 0, 0]), DecodeError::UnknownVersion(2));
    assert_eq!(refused(&[1, 0, 0, 0]), DecodeError::TrailingBytes(1));
    let unknown = DecodeError::UnknownTag { what: "key", value: 99 };
    assert_eq!(refused(&[1, 1, 99, 3, 0]), unknown);
    let form = DecodeError::BadValue("form of a tag");
    assert_eq!(refused(b"\x01\x01\x01\x048\x00"), form, "a number as text");
    assert_eq!(refused(b"\x01\x01\x00\x0chardware.gpu\x03\x00"), form, "a known key as text");
    let order = DecodeError::BadValue("order of tags or metadata");
    assert_eq!(refused(&[1, 2, 7, 3, 7, 3, 0]), order);
    assert_eq!(refused(b"\x01\x00\x02\x01a\x01x\x01a\x01y"), order);
    assert_eq!(refused(b"\x01\x01\x00\x01 \x03\x00"), DecodeError::BadValue("tag"));
    assert!(matches!(refused(&[1, 0xff, 0xff, 3]), DecodeError::BadLength { .. }));
}

#[test]
fn a_set_that_unfolds_beyond_its_limit_is_refused() {
    // 200 characters of text a tag from 103 bytes each.
    let mut bytes = vec![1, 0xe8, 7];
    for item in 0..1_000u64 {
        bytes.push(63);
        net_wire::put_varint(item, &mut bytes);
        net_wire::put_varint(100 << 2 | 2, &mut bytes);
        bytes.extend([0; 100]);
    }
    bytes.push(0);
    let error = CapabilitySet::from_bytes(&bytes).unwrap_err();
    assert!(
        matches!(
            error,
            DecodeError::BadLength { limit: MAX_TAGS_BYTES, .. } | DecodeError::BadValue(_)
        ),
        "{error}"
    );
}

#[test]
fn damaged_bytes_never_panic() {
    let set = set(&GOLDEN.map(|(text, _)| text)).to_builder().metadata("owner", "a").serves("echo");
    let bytes = set.build().unwrap().to_bytes();
    for at in 0..bytes.len() {
        assert!(CapabilitySet::from_bytes(&bytes[..at]).is_err());
        for flip in 1..=u8::MAX {
            let mut damaged = bytes.clone();
            damaged[at] ^= flip;
            if let Ok(set) = CapabilitySet::from_bytes(&damaged) {
                assert_eq!(set.to_bytes(), damaged);
            }
        }
    }
}

#[test]
fn json_is_read_as_people_write_it() {
    let text = r#" { "metadata": {"b": "2", "a": "1"}, "tags": ["region=eu", "hardware.gpu", "region:eu"] } "#;
    let set = CapabilitySet::from_json(text).unwrap();
    let canonical = r#"{"tags":["hardware.gpu","region:eu"],"metadata":{"a":"1","b":"2"}}"#;
    assert_eq!(set.to_json(), canonical);
    assert_eq!(CapabilitySet::from_json(canonical).unwrap(), set);
    for bad in [r#"{"tags":[""]}"#, r#"{"tag":["a"]}"#, r#"{"metadata":{"a b":""}}"#, "7"] {
        assert!(CapabilitySet::from_json(bad).is_err(), "{bad}");
    }
    assert!(CapabilitySet::from_json(&" ".repeat(MAX_SET_JSON_BYTES + 1)).is_err());
}

proptest! {
    #[test]
    fn any_set_comes_back_from_both_encodings(
        tags in proptest::collection::vec("[a-z]{1,3}(\\.[a-z0-9]{1,2}){0,3}(:[ -~é]{1,9})?", 0..40),
        known in proptest::collection::vec("(hardware\\.gpu\\.[0-9]{1,3}\\.vram_gb|software\\.os)=[0-9a-f]{1,9}", 0..9),
        metadata in proptest::collection::btree_map("[a-z0-9]{1,4}(\\.[a-z0-9]{1,4})?", ".{0,9}", 0..9),
        rotation in any::<prop::sample::Index>(),
    ) {
        let mut tags = [tags, known].concat();
        let build = |tags: &[String]| {
            let tags = tags.iter().map(|text| Tag::parse(text).unwrap());
            let builder = tags.fold(CapabilitySet::builder(), |builder, tag| builder.own_tag(tag));
            let pairs = metadata.iter();
            pairs.fold(builder, |builder, (key, value)| builder.metadata(key, value)).build().unwrap()
        };
        let set = build(&tags);
        let bytes = set.to_bytes();
        let json = set.to_json();
        prop_assert_eq!(&CapabilitySet::from_bytes(&bytes).unwrap(), &set);
        prop_assert_eq!(&CapabilitySet::from_json(&json).unwrap(), &set);
        if !tags.is_empty() {
            let at = rotation.index(tags.len());
            tags.rotate_left(at);
        }
        prop_assert_eq!(build(&tags).to_bytes(), bytes);
    }
}

//! Serializes the requests and responses of typed calls.

use bytes::Bytes;
use net_rpc::{Codec, RpcError, RpcFailure, Status};
use rmp_serde::config::BytesMode;
use rmp_serde::{Deserializer, Serializer};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::bounded::Bounds;

const UNTYPED: &str = "the call does not say how its values are encoded";
const POSTCARD: &str = "the caller's node is too old: it sends postcard. Upgrade it";

pub(super) fn encode<T: Serialize + ?Sized>(codec: Codec, value: &T) -> Result<Bytes, String> {
    let mut out = Vec::new();
    encode_into(codec, value, &mut out)?;
    Ok(out.into())
}

/// Appends the bytes of a value.
pub(super) fn encode_into<T: Serialize + ?Sized>(
    codec: Codec,
    value: &T,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    match codec {
        Codec::MessagePack => {
            // Named fields let programs of different versions share a type. `Vec<u8>` takes a byte an element.
            let mut encoder = Serializer::new(out).with_struct_map();
            encoder = encoder.with_bytes(BytesMode::ForceIterables);
            value.serialize(&mut encoder).map_err(|e| e.to_string())
        }
        Codec::Json => serde_json::to_writer(out, value).map_err(|e| e.to_string()),
        Codec::Postcard => Err(POSTCARD.to_owned()),
        Codec::Raw => Err(UNTYPED.to_owned()),
    }
}

fn decode<T: DeserializeOwned>(codec: Codec, bytes: &[u8]) -> Result<T, String> {
    match codec {
        Codec::MessagePack => decode_message_pack(bytes),
        // Its decoder bounds the depth itself, and every part takes bytes.
        Codec::Json => serde_json::from_slice(bytes).map_err(|e| e.to_string()),
        Codec::Postcard => Err(POSTCARD.to_owned()),
        Codec::Raw => Err(UNTYPED.to_owned()),
    }
}

fn decode_message_pack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let bounds = Bounds::new(bytes.len());
    let mut decoder = Deserializer::from_read_ref(bytes);
    T::deserialize(bounds.limit(&mut decoder))
        .map_err(|error| bounds.fault().map_or_else(|| error.to_string(), str::to_owned))
}

/// What a server sent.
pub(super) fn decode_reply<T: DeserializeOwned>(codec: Codec, bytes: &[u8]) -> Result<T, RpcError> {
    decode(codec, bytes).map_err(RpcError::BadReply)
}

/// What a caller sent.
pub(super) fn decode_request<T: DeserializeOwned>(
    codec: Codec,
    bytes: &[u8],
) -> Result<T, RpcFailure> {
    decode(codec, bytes)
        .map_err(|text| RpcFailure::new(Status::TYPED_BAD_REQUEST, "bad_request", text))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    enum Term {
        Number(u32),
        Not(Box<Term>),
        All(Vec<Term>),
        Named { name: String, of: Option<Box<Term>> },
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Link(Option<Box<Link>>);

    fn nested(depth: usize) -> Vec<u8> {
        let mut bytes = b"\x81\xa3Not".repeat(depth);
        bytes.extend(b"\x81\xa6Number\x07");
        bytes
    }

    #[test]
    fn values_of_every_kind_come_back() {
        let not = Term::Not(Box::new(Term::Number(7)));
        let named = Term::Named { name: "n".to_owned(), of: Some(Box::new(not.clone())) };
        let value = (Term::All(vec![not, named]), BTreeMap::from([(1u8, -2i64)]), 1.5f64, ());
        for codec in [Codec::MessagePack, Codec::Json] {
            let bytes = encode(codec, &value).unwrap();
            assert_eq!(decode(codec, &bytes).as_ref(), Ok(&value), "{codec:?}");
        }
    }

    #[test]
    fn a_value_that_is_nested_without_end_is_refused() {
        let too_deep = "the value is nested too deeply".to_owned();
        assert!(decode::<Term>(Codec::MessagePack, &nested(60)).is_ok());
        assert_eq!(decode::<Term>(Codec::MessagePack, &nested(1 << 20)), Err(too_deep.clone()));
        // Such a type takes itself out of no bytes at all.
        assert_eq!(decode::<Link>(Codec::MessagePack, &[1]), Err(too_deep));
        let json = "{\"Not\":".repeat(1 << 20);
        assert!(decode::<Term>(Codec::Json, json.as_bytes()).is_err());
    }

    #[test]
    fn a_list_is_no_longer_than_its_bytes_allow() {
        let length = b"\xdd\xff\xff\xff\xff";
        assert!(decode::<Vec<()>>(Codec::MessagePack, length).is_err());
        assert_eq!(decode(Codec::MessagePack, b"\x93\xc0\xc0\xc0"), Ok(vec![(); 3]));
    }

    /// New nodes call old nodes, and old nodes call new ones.
    #[test]
    fn a_type_with_a_new_field_is_read_by_older_programs_and_reads_their_values() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Old {
            name: String,
            parts: Vec<u8>,
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct New {
            #[serde(default)]
            color: Option<String>,
            name: String,
            parts: Vec<u8>,
        }
        let old = Old { name: "n".to_owned(), parts: vec![255, 0] };
        let new = New { color: None, name: "n".to_owned(), parts: vec![255, 0] };
        for codec in [Codec::MessagePack, Codec::Json] {
            assert_eq!(decode(codec, &encode(codec, &new).unwrap()).as_ref(), Ok(&old));
            assert_eq!(decode(codec, &encode(codec, &old).unwrap()).as_ref(), Ok(&new));
        }
        let bytes = encode(Codec::MessagePack, &old).unwrap();
        assert_eq!(&bytes[..], b"\x82\xa4name\xa1n\xa5parts\xc4\x02\xff\x00");
    }
}

//! Maps the key of an event to a replica.
//!
//! Invariant: the mapping never changes between versions, because nodes replay the steps of other nodes.

use serde_json::Value;

/// The replica among `count` for a JSON event. `field` is a path such as `user.id`. `None` unless the event has
/// a text, a number or a truth value there.
pub(crate) fn replica(field: &str, event: &[u8], count: u32) -> Option<u32> {
    if field.is_empty() || count == 1 {
        return None;
    }
    let event: Value = serde_json::from_slice(event).ok()?;
    let nested = || field.split('.').try_fold(&event, |value, name| value.get(name));
    let key = match event.get(field).or_else(nested)? {
        Value::String(text) => text.clone(),
        value @ (Value::Number(_) | Value::Bool(_)) => value.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => return None,
    };
    let hash = net_crypto::digest(b"net-daemon-key-v1", &[key.as_bytes()]);
    let hash = u64::from_le_bytes(*hash.first_chunk()?);
    // Rendezvous hashing (Thaler and Ravishankar 1998): a further replica takes keys, and no other key moves.
    (0..count).max_by_key(|index| net_types::mix(hash ^ net_types::mix(u64::from(*index) + 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_one_replica_however_it_is_written() {
        let forms = [r#"{"a":{"b":7}}"#, r#"{ "c": 1, "a": {"b": "\u0037"} }"#, r#"{"a.b":"7"}"#];
        assert_eq!(forms.map(|event| replica("a.b", event.as_bytes(), 200)), [Some(58); 3]);
        for event in ["", "text", "7", r#"{"a":7}"#, r#"{"a":{"b":null}}"#] {
            assert_eq!(replica("a.b", event.as_bytes(), 200), None);
        }
    }

    #[test]
    fn a_further_replica_takes_its_share_and_no_other_key_moves() {
        let of = |user, count| replica("user", format!(r#"{{"user":{user}}}"#).as_bytes(), count);
        let moved: Vec<_> = (0..1_000).filter(|user| of(*user, 4) != of(*user, 5)).collect();
        assert!((150..250).contains(&moved.len()));
        assert!(moved.into_iter().all(|user| of(user, 5) == Some(4)));
    }
}

//! The subject, key and headers of events, as languages pass and get them.

use net_node::{EventHeader, InvalidMetadata, Metadata};

use crate::{Argument, Error, ErrorKind, Json, Value};

impl From<InvalidMetadata> for Error {
    fn from(error: InvalidMetadata) -> Self {
        Self::new(ErrorKind::InvalidArgument, error.to_string())
    }
}

impl Argument for Metadata {
    const EXPECTED: &'static str = "a subject, a key and headers that are all text";

    fn read(value: Value) -> Option<Self> {
        type Given = (Option<String>, Option<String>, Option<Vec<(String, String)>>);
        let (subject, key, headers) = Option::<Given>::read(value)?.unwrap_or_default();
        let headers =
            headers.into_iter().flatten().map(|(name, value)| EventHeader { name, value });
        Some(Self {
            subject: subject.unwrap_or_default(),
            key: key.unwrap_or_default(),
            headers: headers.collect(),
        })
    }
}

/// The last fields of an event's record: subject, headers and key. An event without metadata leaves them out.
pub(crate) fn fields(metadata: Option<&Metadata>) -> impl Iterator<Item = Value> {
    metadata.into_iter().flat_map(|Metadata { subject, key, headers }| {
        let text = |text: &str| Value::from(Some(text).filter(|it| !it.is_empty()));
        let headers: serde_json::Value = headers.iter().map(|it| (&*it.name, &*it.value)).collect();
        [text(subject), Json::from(&headers).into(), text(key)]
    })
}

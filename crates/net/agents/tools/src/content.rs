//! Tool results other than JSON: images, and documents with their location.

use data_encoding::BASE64;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::borrow::Cow;

/// A result that clients show to their model as what it is. A tool returns one, or a list of them.
///
/// In JSON it has the form of the Model Context Protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A text.
    Text(String),
    /// An image, such as a PNG.
    Image {
        /// Such as `image/png`.
        mime_type: String,
        /// The bytes of its file.
        data: Vec<u8>,
    },
    /// A document.
    Resource {
        /// Where it is, such as `file:///notes.md`.
        uri: String,
        /// Such as `text/markdown`.
        mime_type: String,
        /// What it says.
        text: String,
    },
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let value = match self {
            Self::Text(text) => json!({ "type": "text", "text": text }),
            Self::Image { mime_type, data } => {
                json!({ "type": "image", "mimeType": mime_type, "data": BASE64.encode(data) })
            }
            Self::Resource { uri, mime_type, text } => {
                let resource = json!({ "uri": uri, "mimeType": mime_type, "text": text });
                json!({ "type": "resource", "resource": resource })
            }
        };
        value.serialize(serializer)
    }
}

impl JsonSchema for Content {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Content".into()
    }

    /// Without a type: a tool that says more of its result has to give it a second time, as JSON.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({})
    }
}

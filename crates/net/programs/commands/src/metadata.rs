//! The options that give events a subject and headers, and the JSON form of both.

use clap::Args;
use net_node::{EventHeader, Metadata};
use serde_json::Value;

use crate::Failure;

/// The subject and the headers of the events of one command.
#[derive(Debug, Default, Args)]
pub struct MetadataOptions {
    /// Subject of the events, such as orders.eu.new
    #[arg(long)]
    subject: Option<String>,
    /// Header of the events. Repeat it for several headers
    #[arg(long = "header", short = 'H', value_name = "NAME:VALUE", value_parser = parse_header)]
    headers: Vec<EventHeader>,
}

fn parse_header(text: &str) -> Result<EventHeader, &'static str> {
    let (name, value) = text.split_once([':', '=']).ok_or("write NAME:VALUE")?;
    Ok(EventHeader { name: name.to_owned(), value: value.trim_start().to_owned() })
}

impl MetadataOptions {
    pub(crate) fn with_key(&self, key: Option<String>) -> Result<Metadata, Failure> {
        let subject = self.subject.clone().unwrap_or_default();
        let metadata =
            Metadata { subject, key: key.unwrap_or_default(), headers: self.headers.clone() };
        metadata.validate().map_err(|error| Failure::usage(error.to_string()))?;
        Ok(metadata)
    }
}

/// Adds the fields `subject`, `key` and `headers` to an event that has them.
pub(crate) fn add_to(event: &mut Value, metadata: Option<&Metadata>) {
    let Some(Metadata { subject, key, headers }) = metadata else { return };
    for (name, text) in [("subject", subject), ("key", key)] {
        if !text.is_empty() {
            event[name] = text.as_str().into();
        }
    }
    for EventHeader { name, value } in headers {
        event["headers"][name] = value.as_str().into();
    }
}

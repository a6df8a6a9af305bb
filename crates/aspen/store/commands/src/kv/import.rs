//! The `aspen kv import` command: imports keys from a file of any size.
//!
//! The file is read by a thread of its own while what it found is being written. Invariant: memory holds
//! a few batches.

use std::fmt;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;

use aspen_api::kv::WriteOperation;
use aspen_api::limits::MAX_BATCH_OPERATIONS;
use aspen_api::{ErrorCode, Key, KeyValueStore};
use aspen_client::Client;
use aspen_command::values::parse_assignment;
use aspen_command::{Failure, Outcome, input};
use bytes::Bytes;
use net_types::limits::MAX_COMMAND_BYTES;
use serde::Deserialize;
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::json;
use tokio::sync::mpsc;

use super::hex::decoded;
use super::transaction::{JsonBytes, bytes_of};

/// Bytes after which a batch ends, so that it fits a command with its largest value.
const BATCH_BYTES: usize = MAX_COMMAND_BYTES / 2;
/// Batches that wait to be written.
const WAITING_BATCHES: usize = 4;

type Batch = Vec<(Key, Bytes)>;

/// Sets every key of a file.
pub(super) async fn run(client: &Client, file: &Path, is_hex: bool) -> Result<Outcome, Failure> {
    let reader = input::open(file)?;
    let named = input::named(file);
    let (sender, mut batches) = mpsc::channel(WAITING_BATCHES);
    let reading = net_task::spawn_blocking(move || read(reader, Sink::new(sender, is_hex)));
    let mut count = 0usize;
    let is_shown = io::stderr().is_terminal();
    let so_far = |count: usize| format!("{count} keys are set, in the order of the file");
    while let Some(batch) = batches.recv().await {
        let mut left = &batch[..];
        let mut part = batch.len();
        while !left.is_empty() {
            let (now, later) = left.split_at(part.min(left.len()));
            let sets =
                now.iter().map(|(key, value)| WriteOperation::set(key.clone(), value.clone()));
            match client.write(sets.collect()).await {
                Ok(_) => {
                    count += now.len();
                    left = later;
                }
                // They replace values that are too large together.
                Err(error) if error.code == ErrorCode::TooLarge && part > 1 => part /= 2,
                Err(error) => {
                    let mut failure = Failure::from(error);
                    failure.message = format!("{}; {}", failure.message, so_far(count));
                    return Err(failure);
                }
            }
        }
        if is_shown {
            // Progress that cannot be shown is not missed.
            let _ = write!(io::stderr(), "\r{count} keys");
        }
    }
    if is_shown && count > 0 {
        let _ = writeln!(io::stderr());
    }
    match reading.await {
        Ok(Ok(())) => Ok(Outcome::new(
            json!({ "status": "success", "count": count }),
            format!("{count} keys set"),
        )),
        Ok(Err(text)) => Err(Failure::usage(format!("{named}: {text}; {}", so_far(count)))),
        Err(error) => Err(Failure::usage(format!("{named}: {error}"))),
    }
}

/// Pairs on their way into batches.
struct Sink {
    /// Whether keys are hexadecimal.
    is_hex: bool,
    sender: mpsc::Sender<Batch>,
    batch: Batch,
    bytes: usize,
}

impl Sink {
    fn new(sender: mpsc::Sender<Batch>, is_hex: bool) -> Self {
        Self { is_hex, sender, batch: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, mut key: Key, value: Bytes) -> Result<(), String> {
        if self.is_hex {
            let bytes = decoded(key.as_bytes()).map_err(|failure| failure.message)?;
            key = Key::new(bytes).map_err(|error| error.to_string())?;
        }
        let bytes = key.as_bytes().len() + value.len();
        if self.batch.len() == MAX_BATCH_OPERATIONS || self.bytes + bytes > BATCH_BYTES {
            self.flush()?;
        }
        self.bytes += bytes;
        self.batch.push((key, value));
        Ok(())
    }

    fn flush(&mut self) -> Result<(), String> {
        self.bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        if batch.is_empty() {
            Ok(())
        } else {
            // The writer has failed and says why.
            self.sender.blocking_send(batch).map_err(|_| "nothing more was read".into())
        }
    }
}

/// Reads JSON if the file begins with a brace or a bracket, else lines of KEY=VALUE.
fn read(mut reader: Box<dyn BufRead + Send>, mut sink: Sink) -> Result<(), String> {
    let start = reader.fill_buf().map_err(|e| e.to_string())?.trim_ascii_start();
    let is_json = matches!(start.first(), Some(b'{' | b'['));
    if is_json {
        read_json(reader, &mut sink)?;
    } else {
        read_lines(reader, &mut sink)?;
    }
    sink.flush()
}

fn read_lines(reader: impl BufRead, sink: &mut Sink) -> Result<(), String> {
    for (at, line) in reader.lines().enumerate() {
        let line = line.map_err(|error| error.to_string())?;
        if !line.is_empty() {
            let pair =
                parse_assignment(&line).map_err(|text| format!("line {}: {text}", at + 1))?;
            sink.push(pair.0, pair.1)?;
        }
    }
    Ok(())
}

fn read_json(reader: impl Read, sink: &mut Sink) -> Result<(), String> {
    let mut documents = serde_json::Deserializer::from_reader(reader);
    loop {
        let mut has_begun = false;
        match (Document { sink, has_begun: &mut has_begun }).deserialize(&mut documents) {
            Ok(()) => {}
            Err(error) if error.is_eof() && !has_begun => return Ok(()),
            Err(error) => return Err(error.to_string()),
        }
    }
}

/// One object, a key with its value or what `kv ls --json` prints, or a list of keys with values.
struct Document<'s> {
    sink: &'s mut Sink,
    has_begun: &'s mut bool,
}

impl<'de> DeserializeSeed<'de> for Document<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Document<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with a key and a value, or with items, or a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, elements: A) -> Result<(), A::Error> {
        *self.has_begun = true;
        Entries(self.sink).visit_seq(elements)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        *self.has_begun = true;
        let mut key = None;
        let mut value = None;
        let mut has_items = false;
        while let Some(name) = map.next_key::<String>()? {
            match name.as_str() {
                "items" => {
                    map.next_value_seed(Entries(self.sink))?;
                    has_items = true;
                }
                "key" => key = Some(map.next_value()?),
                "value" => value = Some(map.next_value()?),
                _ => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        match (key, value, has_items) {
            (Some(key), Some(value), false) => {
                Record { key, value }.give(self.sink).map_err(de::Error::custom)
            }
            (None, None, true) => Ok(()),
            _ => Err(de::Error::custom("an object has neither key and value nor items")),
        }
    }
}

#[derive(Deserialize)]
struct Record {
    key: JsonBytes,
    value: JsonBytes,
}

impl Record {
    fn give(self, sink: &mut Sink) -> Result<(), String> {
        let key = Key::new(bytes_of(self.key)?).map_err(|error| error.to_string())?;
        sink.push(key, bytes_of(self.value)?)
    }
}

/// The list of a document, element by element.
struct Entries<'s>(&'s mut Sink);

impl<'de> DeserializeSeed<'de> for Entries<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Entries<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of objects with a key and a value")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(record) = elements.next_element::<Record>()? {
            record.give(self.0).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &'static str) -> Result<Vec<(String, Bytes)>, String> {
        let (sender, mut batches) = mpsc::channel(WAITING_BATCHES);
        read(Box::new(text.as_bytes()), Sink::new(sender, false))?;
        let mut pairs = Vec::new();
        while let Ok(batch) = batches.try_recv() {
            pairs.extend(batch.into_iter().map(|(key, value)| (key.to_string(), value)));
        }
        Ok(pairs)
    }

    #[test]
    fn json_and_lines_are_told_apart() {
        let expected =
            vec![("a".to_owned(), Bytes::from("1")), ("b".to_owned(), Bytes::from("2=3"))];
        for text in [
            "a=1\n\nb=2=3\n",
            r#"{"key":"a","value":"1"} {"version":4,"key":"b","value":"2=3"}"#,
            r#"[{"key":"a","value":"1"},{"key":"b","value":"2=3"}]"#,
            r#" {"items":[{"key":"a","value":"1","version":9},{"key":"b","value":"2=3"}],"count":2}"#,
        ] {
            assert_eq!(found(text).as_ref(), Ok(&expected), "{text}");
        }
        assert_eq!(found(""), Ok(vec![]));
        assert_eq!(found(r#"{"key":{"base64":"/w=="},"value":""}"#).unwrap()[0].0, r"\xff");
    }

    #[test]
    fn what_is_wrong_is_said_with_its_location() {
        for (text, expected) in [
            ("a=1\nb", "line 2: expected KEY=VALUE"),
            (r#"{"key":"a"}"#, "neither key and value nor items"),
            (r#"{"items":[{"key":"","value":""}]}"#, "the key is empty"),
            (r#"{"key":"a","value":"1"#, "EOF"),
        ] {
            let error = found(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}

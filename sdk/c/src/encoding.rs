//! Values as bytes: a small part of MessagePack, which the header describes.
//!
//! Invariants: bytes that are no value are an error, never a panic; a function belongs to the queue that gets
//! its calls; objects get handles only when they are written.

use std::sync::Arc;

use bytes::Bytes;
use net_sdk::{Error, Value};

use crate::handles::{self, Entry};
use crate::queue::{Function, Queue};
use crate::status::invalid;

const JSON: u8 = 1;
const OBJECT: u8 = 2;
const FUNCTION: u8 = 3;
const RECORD: u8 = 4;
/// Maximum nesting depth of lists in arguments.
const MAX_DEPTH: usize = 16;

/// Writes the beginning of something by its length: with the smallest of the forms for 8, 16 and 32 bits.
fn length(out: &mut Vec<u8>, len: usize, forms: [Option<u8>; 3]) {
    let len = u32::try_from(len).unwrap_or(u32::MAX);
    match (u8::try_from(len), u16::try_from(len), forms) {
        (Ok(len), _, [Some(form), _, _]) => out.extend([form, len]),
        (_, Ok(len), [_, Some(form), _]) => {
            out.push(form);
            out.extend(len.to_be_bytes());
        }
        (_, _, [.., form]) => {
            out.push(form.unwrap_or(0xc1));
            out.extend(len.to_be_bytes());
        }
    }
}

pub(crate) fn write_list(out: &mut Vec<u8>, len: usize) {
    match u8::try_from(len) {
        Ok(len) if len < 16 => out.push(0x90 | len),
        _ => length(out, len, [None, Some(0xdc), Some(0xdd)]),
    }
}

pub(crate) fn write_int(out: &mut Vec<u8>, value: i64) {
    match i8::try_from(value) {
        Ok(small) if small >= -32 => out.extend(small.to_be_bytes()),
        _ => {
            out.push(0xd3);
            out.extend(value.to_be_bytes());
        }
    }
}

pub(crate) fn write_text(out: &mut Vec<u8>, text: &str) {
    match u8::try_from(text.len()) {
        Ok(len) if len < 32 => out.push(0xa0 | len),
        _ => length(out, text.len(), [Some(0xd9), Some(0xda), Some(0xdb)]),
    }
    out.extend(text.as_bytes());
}

fn write_extension(out: &mut Vec<u8>, kind: u8, data: &[u8]) {
    length(out, data.len(), [Some(0xc7), Some(0xc8), Some(0xc9)]);
    out.push(kind);
    out.extend(data);
}

/// Writes a value. Its objects get handles, which belong to the program from then on.
pub(crate) fn write(out: &mut Vec<u8>, value: Value) {
    match value {
        Value::Null | Value::Function(_) => out.push(0xc0),
        Value::Bool(value) => out.push(0xc2 | u8::from(value)),
        Value::Int(value) => write_int(out, value),
        Value::Float(value) => {
            out.push(0xcb);
            out.extend(value.to_be_bytes());
        }
        Value::Text(text) => write_text(out, &text),
        Value::Bytes(data) => {
            length(out, data.len(), [Some(0xc4), Some(0xc5), Some(0xc6)]);
            out.extend(&data[..]);
        }
        Value::Json(text) => write_extension(out, JSON, &text),
        Value::List(values) => {
            write_list(out, values.len());
            values.into_iter().for_each(|value| write(out, value));
        }
        Value::Record(name, fields) => {
            let mut data = Vec::new();
            write_text(&mut data, name);
            write(&mut data, Value::List(fields));
            write_extension(out, RECORD, &data);
        }
        Value::Object(object) => {
            let class = object.class().name;
            let handle = handles::add(Entry::Object(object)).to_be_bytes();
            write_extension(out, OBJECT, &[&handle, class.as_bytes()].concat());
        }
    }
}

/// Reads values that a program wrote.
struct Reader<'a> {
    left: &'a [u8],
    queue: Option<&'a Arc<Queue>>,
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Error> {
        let (taken, left) = self
            .left
            .split_at_checked(len)
            .ok_or_else(|| invalid("the encoded arguments end too early"))?;
        self.left = left;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.take(N)?.try_into().map_err(|_| invalid("the encoded arguments end too early"))
    }

    /// A length of 1, 2 or 4 bytes.
    fn len(&mut self, size: usize) -> Result<usize, Error> {
        Ok(self.take(size)?.iter().fold(0, |len, byte| len << 8 | usize::from(*byte)))
    }

    fn text(&mut self, len: usize) -> Result<Value, Error> {
        let text = std::str::from_utf8(self.take(len)?);
        text.map(Value::from).map_err(|_| invalid("an encoded text is not UTF-8"))
    }

    fn list(&mut self, len: usize, depth: usize) -> Result<Value, Error> {
        if depth >= MAX_DEPTH {
            return Err(invalid("the encoded arguments have too many lists in lists"));
        }
        (0..len).map(|_| self.value(depth + 1)).collect::<Result<_, _>>().map(Value::List)
    }

    fn extension(&mut self, len: usize) -> Result<Value, Error> {
        let [kind] = self.array()?;
        let data = self.take(len)?;
        let number = || {
            data.try_into()
                .map(u64::from_be_bytes)
                .map_err(|_| invalid("an encoded handle has 8 bytes"))
        };
        match kind {
            JSON => Ok(Value::Json(Bytes::copy_from_slice(data))),
            OBJECT => handles::object(number()?).map(Value::Object),
            FUNCTION => match self.queue {
                Some(queue) => {
                    Ok(Value::Function(Arc::new(Function::new(queue.clone(), number()?))))
                }
                None => Err(invalid("only aspen_begin takes functions: their calls need a queue")),
            },
            _ => Err(invalid(format!("no extension {kind} can be an argument"))),
        }
    }

    fn value(&mut self, depth: usize) -> Result<Value, Error> {
        let [form] = self.array()?;
        match form {
            0x00..=0x7f | 0xe0..=0xff => Ok(Value::Int(i64::from(form.cast_signed()))),
            0x90..=0x9f => self.list(usize::from(form & 0x0f), depth),
            0xa0..=0xbf => self.text(usize::from(form & 0x1f)),
            0xc0 => Ok(Value::Null),
            0xc2 | 0xc3 => Ok(Value::Bool(form == 0xc3)),
            0xc4..=0xc6 => {
                let len = self.len(1 << (form - 0xc4))?;
                Ok(Value::Bytes(Bytes::copy_from_slice(self.take(len)?)))
            }
            0xc7..=0xc9 => {
                let len = self.len(1 << (form - 0xc7))?;
                self.extension(len)
            }
            0xcb => Ok(Value::Float(f64::from_be_bytes(self.array()?))),
            0xcc..=0xce => Ok(Value::Int(self.len(1 << (form - 0xcc))? as i64)),
            0xcf => {
                let value = u64::from_be_bytes(self.array()?);
                i64::try_from(value)
                    .map(Value::Int)
                    .map_err(|_| invalid(format!("the number {value} is too large")))
            }
            0xd0 => Ok(Value::Int(i8::from_be_bytes(self.array()?).into())),
            0xd1 => Ok(Value::Int(i16::from_be_bytes(self.array()?).into())),
            0xd2 => Ok(Value::Int(i32::from_be_bytes(self.array()?).into())),
            0xd3 => Ok(Value::Int(i64::from_be_bytes(self.array()?))),
            0xd7 => self.extension(8),
            0xd9..=0xdb => {
                let len = self.len(1 << (form - 0xd9))?;
                self.text(len)
            }
            0xdc | 0xdd => {
                let len = self.len(2 << (form - 0xdc))?;
                self.list(len, depth)
            }
            _ => Err(invalid(format!("no argument begins with the byte {form:#04x}"))),
        }
    }
}

/// Reads one value.
pub(crate) fn read(data: &[u8], queue: Option<&Arc<Queue>>) -> Result<Value, Error> {
    let mut reader = Reader { left: data, queue };
    let value = reader.value(0)?;
    match reader.left.len() {
        0 => Ok(value),
        left => Err(invalid(format!("{left} bytes follow the encoded value"))),
    }
}

/// Reads a list of arguments. No bytes are no arguments.
pub(crate) fn read_arguments(data: &[u8], queue: Option<&Arc<Queue>>) -> Result<Vec<Value>, Error> {
    if data.is_empty() {
        return Ok(Vec::new());
    }
    match read(data, queue)? {
        Value::List(values) => Ok(values),
        _ => Err(invalid("the encoded arguments are no list")),
    }
}

//! Reads and writes the values of a document as JSON.
//!
//! Strings are written as collaborative text, which is what Automerge's JavaScript package calls a string.

use std::collections::HashSet;

use aspen_api::{ApiError, ErrorCode, UnixMillis, invalid};
use aspen_documents::limits::MAX_READ_JSON_BYTES;
use aspen_documents::parse_json;
use automerge::transaction::{CommitOptions, Transactable, Transaction};
use automerge::{
    Automerge, AutomergeError, ObjId, ObjType, Prop, ROOT, ReadDoc, ScalarValue, Value,
};
use data_encoding::BASE64;
use serde_json::{Value as Json, json};

use crate::diff::Differ;
use crate::limits::MAX_JSON_DEPTH;
use crate::measure::malformed;

/// The step that appends to a list (RFC 6901).
const APPEND: &str = "-";
/// The key that identifies an object in a list.
const ID: &str = "id";

fn steps(path: &str) -> Result<Vec<String>, ApiError> {
    match path.strip_prefix('/') {
        Some(pointer) => {
            Ok(pointer.split('/').map(|step| step.replace("~1", "/").replace("~0", "~")).collect())
        }
        None if path.is_empty() => Ok(Vec::new()),
        None if path.contains('[') || path.split('.').any(str::is_empty) => Err(invalid(format!(
            "invalid path {path:?}: write tasks.0.title, or the JSON Pointer /tasks/0/title"
        ))),
        None => Ok(path.split('.').map(str::to_owned).collect()),
    }
}

fn absent(path: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("the document has no value at {path}"))
}

fn too_large() -> ApiError {
    let most = MAX_READ_JSON_BYTES >> 20;
    let text = format!(
        "the value has more than {MAX_JSON_DEPTH} levels or {most} MiB of JSON. Use a part of it"
    );
    ApiError::new(ErrorCode::TooLarge, text)
}

/// The key of a map, or the index of a list. The index may be the end of the list.
fn property(doc: &impl ReadDoc, object: &ObjId, step: &str) -> Option<Prop> {
    match doc.object_type(object).ok()? {
        ObjType::Map | ObjType::Table => Some(step.into()),
        ObjType::List if step == APPEND => Some(doc.length(object).into()),
        ObjType::List => {
            step.parse().ok().filter(|index| *index < doc.length(object)).map(Prop::Seq)
        }
        ObjType::Text => None,
    }
}

fn find<'d>(doc: &'d impl ReadDoc, steps: &[String]) -> Option<(Value<'d>, ObjId)> {
    let root = (Value::Object(ObjType::Map), ROOT);
    steps.iter().try_fold(root, |(_, id), step| doc.get(&id, property(doc, &id, step)?).ok()?)
}

pub(crate) fn get(doc: &impl ReadDoc, path: &str) -> Result<String, ApiError> {
    let (value, id) = find(doc, &steps(path)?).ok_or_else(|| absent(path))?;
    let mut out = String::new();
    print(doc, (value, id), MAX_JSON_DEPTH, &mut out).map(|()| out)
}

fn print(
    doc: &impl ReadDoc,
    (value, id): (Value<'_>, ObjId),
    depth: usize,
    out: &mut String,
) -> Result<(), ApiError> {
    let deeper = || depth.checked_sub(1).ok_or_else(too_large);
    let comma = |index| if index == 0 { "" } else { "," };
    match value {
        Value::Object(ObjType::Map | ObjType::Table) => {
            out.push('{');
            for (index, item) in doc.map_range(&id, ..).enumerate() {
                *out += &format!("{}{}:", comma(index), json!(item.key));
                let id = item.id();
                print(doc, (item.value.into_value(), id), deeper()?, out)?;
            }
            out.push('}');
        }
        Value::Object(ObjType::List) => {
            out.push('[');
            for item in doc.list_range(&id, ..) {
                *out += comma(item.index);
                let id = item.id();
                print(doc, (item.value.into_value(), id), deeper()?, out)?;
            }
            out.push(']');
        }
        Value::Object(ObjType::Text) => {
            *out += &json!(doc.text(&id).map_err(malformed)?).to_string();
        }
        Value::Scalar(scalar) => match &*scalar {
            ScalarValue::Str(text) if text.len() > MAX_READ_JSON_BYTES => return Err(too_large()),
            ScalarValue::Bytes(bytes) | ScalarValue::Unknown { bytes, .. } => {
                out.extend(["\"", &BASE64.encode(bytes), "\""]);
            }
            other => *out += &json!(other).to_string(),
        },
    }
    if out.len() > MAX_READ_JSON_BYTES { Err(too_large()) } else { Ok(()) }
}

fn depth(value: &Json) -> usize {
    match value {
        Json::Array(items) => items.iter().map(|item| 1 + depth(item)).max().unwrap_or(0),
        Json::Object(fields) => fields.values().map(|item| 1 + depth(item)).max().unwrap_or(0),
        _ => 0,
    }
}

/// Sets or removes a value in one change.
pub(crate) fn edit(
    doc: &mut Automerge,
    path: &str,
    json: Option<&str>,
    message: &str,
    now: UnixMillis,
) -> Result<(), ApiError> {
    let value = json.map(parse_json).transpose();
    let value = value.map_err(|error| invalid(format!("invalid JSON: {error}")))?;
    let steps = steps(path)?;
    if steps.len() + value.as_ref().map_or(0, depth) > MAX_JSON_DEPTH {
        return Err(too_large());
    }
    let mut txn = doc.transaction();
    match (steps.split_last(), value) {
        (None, Some(value @ Json::Object(_))) => {
            fill(&mut txn, &mut Differ::default(), &ROOT, &value).map_err(malformed)?;
        }
        (None, _) => return Err(invalid("a whole document is a JSON object, such as {}")),
        (Some(_), Some(value)) => set(&mut txn, &ROOT, &steps, value)?,
        (Some((last, parents)), None) => {
            let parent = find(&txn, &steps).and(find(&txn, parents)).ok_or_else(|| absent(path))?.1;
            let property = property(&txn, &parent, last).ok_or_else(|| absent(path))?;
            txn.delete(parent, property).map_err(malformed)?;
        }
    }
    txn.commit_with(commit_options(message, now));
    ensure_change(doc, message, now);
    Ok(())
}

pub(crate) fn commit_options(message: &str, now: UnixMillis) -> CommitOptions {
    let options = CommitOptions::default().with_time((now.0 / 1_000) as i64);
    if message.is_empty() { options } else { options.with_message(message) }
}

/// automerge-repo takes a document without changes for one that has not arrived.
pub(crate) fn ensure_change(doc: &mut Automerge, message: &str, now: UnixMillis) {
    if doc.is_empty() {
        doc.empty_commit(commit_options(message, now));
    }
}

fn set(
    txn: &mut Transaction<'_>,
    object: &ObjId,
    steps: &[String],
    value: Json,
) -> Result<(), ApiError> {
    let step = &steps[0];
    let rest = &steps[1..];
    let property = property(txn, object, step).ok_or_else(|| {
        invalid(format!(
            "cannot set {step:?}: its parent is neither an object nor a list with this index"
        ))
    })?;
    match txn.get(object, property.clone()).map_err(malformed)? {
        Some((_, child)) if !rest.is_empty() => set(txn, &child, rest, value),
        _ => {
            let wrap = |inner, step: &String| {
                if step == APPEND { json!([inner]) } else { json!({ step: inner }) }
            };
            put(txn, &mut Differ::default(), object, property, &rest.iter().rfold(value, wrap))
                .map_err(malformed)
        }
    }
}

/// JSON in one spelling. Tools such as jq print `1.0` as `1`.
fn canonical(value: &Json) -> Json {
    match value {
        Json::Array(items) => items.iter().map(canonical).collect(),
        Json::Object(fields) => fields.iter().map(|(key, it)| (key, canonical(it))).collect(),
        _ => match value.as_f64().filter(|_| value.is_f64()) {
            Some(float) if float == float as i64 as f64 && float < i64::MAX as f64 => {
                json!(float as i64)
            }
            _ => value.clone(),
        },
    }
}

/// A stored value as canonical JSON. `None` if it is too large to print.
fn stored(doc: &impl ReadDoc, value: (Value<'_>, ObjId)) -> Option<Json> {
    let mut out = String::new();
    print(doc, value, MAX_JSON_DEPTH, &mut out).ok()?;
    parse_json(&out).ok().as_ref().map(canonical)
}

/// A scalar, or the type of an object.
fn shallow(value: &Json) -> Value<'static> {
    match value {
        Json::Object(_) => Value::Object(ObjType::Map),
        Json::Array(_) => Value::Object(ObjType::List),
        Json::String(_) => Value::Object(ObjType::Text),
        Json::Null => ScalarValue::Null.into(),
        Json::Bool(flag) => (*flag).into(),
        Json::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(signed), _) => signed.into(),
            (None, Some(large)) => large.into(),
            (None, None) => number.as_f64().unwrap_or_default().into(),
        },
    }
}

/// Writes a value. An object of the same type stays, so that concurrent edits inside it survive. A scalar with
/// the same JSON stays too, and so keeps its type.
fn put(
    txn: &mut Transaction<'_>,
    differ: &mut Differ,
    parent: &ObjId,
    property: Prop,
    value: &Json,
) -> Result<(), AutomergeError> {
    let object = match (txn.get(parent, property.clone())?, property, shallow(value)) {
        (Some((old, id)), _, new @ Value::Object(_)) if old == new => id,
        (Some((Value::Object(ObjType::Table), id)), ..) if value.is_object() => id,
        (Some(old), ..)
            if old.0.is_scalar() && stored(txn, old.clone()) == Some(canonical(value)) =>
        {
            return Ok(());
        }
        (None, Prop::Seq(end), _) => return insert(txn, differ, parent, end, value),
        (_, property, Value::Object(kind)) => txn.put_object(parent, property, kind)?,
        (_, property, Value::Scalar(scalar)) => {
            return txn.put(parent, property, scalar.into_owned());
        }
    };
    fill(txn, differ, &object, value)
}

fn insert(
    txn: &mut Transaction<'_>,
    differ: &mut Differ,
    list: &ObjId,
    index: usize,
    value: &Json,
) -> Result<(), AutomergeError> {
    match shallow(value) {
        Value::Scalar(scalar) => txn.insert(list, index, scalar.into_owned()),
        Value::Object(kind) => {
            let object = txn.insert_object(list, index, kind)?;
            fill(txn, differ, &object, value)
        }
    }
}

/// Makes an object equal to a value of its type.
fn fill(
    txn: &mut Transaction<'_>,
    differ: &mut Differ,
    object: &ObjId,
    value: &Json,
) -> Result<(), AutomergeError> {
    match value {
        Json::Object(fields) => {
            let gone: Vec<_> = txn.keys(object).filter(|key| !fields.contains_key(key)).collect();
            gone.into_iter().try_for_each(|key| txn.delete(object, key))?;
            fields.iter().try_for_each(|(key, value)| put(txn, differ, object, key.into(), value))
        }
        Json::Array(items) => fill_list(txn, differ, object, items),
        Json::String(new) => fill_text(txn, differ, object, new),
        Json::Null | Json::Bool(_) | Json::Number(_) => Ok(()),
    }
}

/// Makes a text equal to a string. Automerge's own diff takes quadratic time.
pub(crate) fn fill_text(
    txn: &mut Transaction<'_>,
    differ: &mut Differ,
    text: &ObjId,
    new: &str,
) -> Result<(), AutomergeError> {
    let old: Vec<_> = txn.text(text)?.chars().collect();
    if old.is_empty() {
        return txn.splice_text(text, 0, 0, new);
    }
    let new: Vec<_> = new.chars().collect();
    differ.texts(&old, &new).into_iter().try_for_each(|(gone, added)| {
        txn.splice_text(text, added.start, gone.len() as isize, &String::from_iter(&new[added]))
    })
}

/// An item stays if it is equal, or has the same unique id. Any other item may mean another thing, and must
/// not get the concurrent edits of the item that it replaces.
fn fill_list(
    txn: &mut Transaction<'_>,
    differ: &mut Differ,
    list: &ObjId,
    items: &[Json],
) -> Result<(), AutomergeError> {
    let describe = |item: Json| {
        (item.get(ID).filter(|id| !id.is_null()).map(Json::to_string), item.to_string())
    };
    let old = txn.list_range(list, ..).map(|item| {
        let id = item.id();
        stored(txn, (item.value.into_value(), id)).map(describe).unwrap_or_default()
    });
    let sides: [Vec<_>; 2] = [old.collect(), items.iter().map(canonical).map(describe).collect()];
    let mut repeated = HashSet::new();
    for side in &sides {
        let mut seen = HashSet::new();
        repeated.extend(side.iter().flat_map(|(id, _)| id).filter(|id| !seen.insert(*id)));
    }
    let [old, new]: [Vec<_>; 2] = sides.each_ref().map(|side| {
        side.iter()
            .map(|(id, json)| id.as_ref().filter(|id| !repeated.contains(id)).ok_or(json))
            .collect()
    });
    let end = (old.len()..old.len(), new.len()..new.len());
    let mut next = (0, 0);
    for (gone, added) in differ.lists(&old, &new).into_iter().chain([end]) {
        for (was, index) in (next.0..gone.start).zip(next.1..) {
            if sides[0][was] != sides[1][index] {
                put(txn, differ, list, index.into(), &items[index])?;
            }
        }
        next = (gone.end, added.end);
        (0..gone.len()).rev().try_for_each(|offset| txn.delete(list, added.start + offset))?;
        added.into_iter().try_for_each(|index| insert(txn, differ, list, index, &items[index]))?;
    }
    Ok(())
}

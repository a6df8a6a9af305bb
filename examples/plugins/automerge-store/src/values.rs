//! Between JSON and the values of a document.
//!
//! A path is names and indexes with dots between them, such as `tasks.0.title`. The index `-` appends to a
//! list.

use aspen_wasm_guest_sdk::serde_json::Map;
use aspen_wasm_guest_sdk::{HostError, Value, json};
use automerge::transaction::Transactable;
use automerge::{AutoCommit, ObjId, ObjType, Prop, ROOT, ReadDoc, ScalarValue};

use crate::{Result, invalid};

const MAX_DEPTH: usize = 32;
/// Many more would use up the fuel of a call, and a node stops a plugin that fails often.
const MAX_VALUES: usize = 2_000;

pub fn check_count(value: &Value) -> Result<()> {
    fn count(value: &Value) -> usize {
        1 + match value {
            Value::Array(items) => items.iter().map(count).sum(),
            Value::Object(fields) => fields.values().map(count).sum(),
            _ => 0,
        }
    }
    let text = format!("a document has at most {MAX_VALUES} values; split it");
    (count(value) <= MAX_VALUES).then_some(()).ok_or(HostError::new("TOO_LARGE", text))
}

pub fn to_json(doc: &AutoCommit) -> Result<Value> {
    read(doc, &ROOT, 0)
}

fn read(doc: &AutoCommit, object: &ObjId, depth: usize) -> Result<Value> {
    if depth >= MAX_DEPTH {
        return Err(invalid(format!("a document has at most {MAX_DEPTH} levels")));
    }
    let child = |location: Prop| match doc.get(object, location).map_err(invalid)? {
        Some((automerge::Value::Object(_), id)) => read(doc, &id, depth + 1),
        Some((automerge::Value::Scalar(scalar), _)) => Ok(json!(*scalar)),
        None => Ok(Value::Null),
    };
    match doc.object_type(object).map_err(invalid)? {
        ObjType::Text => doc.text(object).map(Value::String).map_err(invalid),
        ObjType::List => (0..doc.length(object)).map(|at| child(at.into())).collect(),
        _ => doc.keys(object).map(|name| Ok((name.clone(), child(name.into())?))).collect(),
    }
}

/// Sets the value at a path, or removes it.
pub fn edit(doc: &mut AutoCommit, path: &str, value: Option<&Value>) -> Result<()> {
    let absent = || invalid(format!("the document has no path {path:?}"));
    let mut steps = path.split('.');
    let mut object = ROOT;
    let last = steps.next_back().filter(|last| !last.is_empty()).ok_or_else(absent)?;
    for step in steps {
        match doc.get(&object, location(doc, &object, step).ok_or_else(absent)?) {
            Ok(Some((automerge::Value::Object(_), id))) => object = id,
            _ => return Err(absent()),
        }
    }
    let location = location(doc, &object, last).ok_or_else(absent)?;
    match value {
        Some(value) => put(doc, &object, location, value),
        None => doc.delete(&object, location).map_err(invalid),
    }
}

fn location(doc: &AutoCommit, object: &ObjId, step: &str) -> Option<Prop> {
    match doc.object_type(object).ok()? {
        ObjType::Text => None,
        ObjType::List if step == "-" => Some(Prop::Seq(doc.length(object))),
        ObjType::List => step.parse().ok().filter(|at| *at < doc.length(object)).map(Prop::Seq),
        _ => Some(step.into()),
    }
}

pub fn put_fields(doc: &mut AutoCommit, map: &ObjId, fields: &Map<String, Value>) -> Result<()> {
    fields.iter().try_for_each(|(name, value)| put(doc, map, name.as_str().into(), value))
}

fn put(doc: &mut AutoCommit, parent: &ObjId, location: Prop, value: &Value) -> Result<()> {
    let end = match location {
        Prop::Seq(at) if at == doc.length(parent) => Some(at),
        _ => None,
    };
    let mut create = |kind| match end {
        Some(end) => doc.insert_object(parent, end, kind).map_err(invalid),
        None => doc.put_object(parent, location.clone(), kind).map_err(invalid),
    };
    let scalar: ScalarValue = match value {
        Value::Object(fields) => {
            let map = create(ObjType::Map)?;
            return put_fields(doc, &map, fields);
        }
        Value::Array(items) => {
            let list = create(ObjType::List)?;
            return (0..)
                .zip(items)
                .try_for_each(|(at, item)| put(doc, &list, Prop::Seq(at), item));
        }
        Value::Null => ScalarValue::Null,
        Value::Bool(flag) => (*flag).into(),
        Value::String(text) => text.as_str().into(),
        Value::Number(number) => {
            let whole = number.as_i64().map(Into::into).or(number.as_u64().map(Into::into));
            whole.or(number.as_f64().map(Into::into)).ok_or_else(|| invalid("invalid number"))?
        }
    };
    match end {
        Some(end) => doc.insert(parent, end, scalar).map_err(invalid),
        None => doc.put(parent, location, scalar).map_err(invalid),
    }
}

//! Wraps an SDK object so that it keeps its parent alive.
//!
//! A garbage collector frees objects that the program no longer refers to, such as the node behind an open
//! subscription.
//!
//! Invariant: a node stops only when it is closed, or when the language holds no object that came from it.

use std::sync::Arc;

use crate::{Class, Object, Value, Work};

struct Owned {
    object: Arc<dyn Object>,
    _owner: Arc<dyn Object>,
}

impl Object for Owned {
    fn class(&self) -> &'static Class {
        self.object.class()
    }

    fn call(self: Arc<Self>, operation: &str, arguments: Vec<Value>) -> Work {
        let work = self.object.clone().call(operation, arguments);
        Box::pin(async move {
            let _owned = self;
            work.await
        })
    }
}

/// The result of an operation, in which all objects keep the one whose operation it was.
pub fn owned(value: Value, owner: &Arc<dyn Object>) -> Value {
    match value {
        Value::Object(object) => Value::Object(Arc::new(Owned { object, _owner: owner.clone() })),
        Value::List(values) if values.iter().any(|value| matches!(value, Value::Object(_))) => {
            Value::List(values.into_iter().map(|value| owned(value, owner)).collect())
        }
        value => value,
    }
}

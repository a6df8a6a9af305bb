//! Functions of JavaScript that answer calls.
//!
//! Invariant: JavaScript hears when the caller of a function is gone, and when a function is needed no more.

use std::sync::Arc;

use net_sdk::{Error, ErrorKind, Object, Value, Work};

use crate::courier::Courier;

/// A function, which JavaScript knows by its number.
pub(crate) struct Function {
    number: u32,
    courier: Arc<Courier>,
}

impl Function {
    /// The function with a number, which `server` serves.
    pub(crate) fn new(number: u32, courier: &Arc<Courier>, server: Arc<dyn Object>) -> Self {
        courier.serves(number, server);
        Self { number, courier: courier.clone() }
    }
}

impl Drop for Function {
    fn drop(&mut self) {
        self.courier.release(self.number);
    }
}

/// A call without an answer.
struct Waiting {
    courier: Arc<Courier>,
    call: u32,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.courier.give_up(self.call);
    }
}

impl net_sdk::Function for Function {
    fn call(&self, arguments: Vec<Value>) -> Work {
        let courier = self.courier.clone();
        let function = self.number;
        Box::pin(async move {
            let (call, answer) = courier.ask(function, arguments);
            let _waiting = Waiting { courier, call };
            answer.await.unwrap_or_else(|_| {
                let message = "the program that serves this method has stopped it";
                Err(Error::new(ErrorKind::Internal, message))
            })
        })
    }
}

//! The [`Host`] trait: the functions of the node that a WebAssembly module may call.

#[cfg(feature = "runtime")]
use crate::limits::MAX_WASM_DATA_BYTES;
use bytes::Bytes;

/// The node, as one instance sees it.
///
/// Its functions run on the thread that called the instance, and count in the time of the call.
pub trait Host: Send + Sync + 'static {
    /// Takes a message for the log: at most 8 KiB, and at most 100 a second from each instance.
    fn log(&self, level: Level, text: &str);

    /// Answers a function that the module imports. A module may import any name, so that one module runs on
    /// nodes of several versions: the reply to an unknown name is [`Reply::unknown`], and a module sees it if
    /// it calls the function.
    fn call(&self, function: &str, arguments: &[Bytes]) -> Reply {
        let _ = arguments;
        Reply::unknown(function)
    }

    /// Whether WASI gives the module a fixed clock and a fixed seed, because its calls are repeated elsewhere.
    fn is_deterministic(&self) -> bool {
        false
    }

    /// Whether calls are to end at once. The engine asks while a call runs, about every 10 ms.
    fn is_ended(&self) -> bool {
        false
    }
}

/// The severity of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Something failed; 1 in a module.
    Error,
    /// Something may fail soon; 2.
    Warn,
    /// What an operator wants to know; 3, and each number without a meaning.
    Info,
    /// What a developer wants to know; 4.
    Debug,
}

#[cfg(feature = "runtime")]
impl Level {
    pub(crate) fn of(number: i32) -> Self {
        match number {
            1 => Self::Error,
            2 => Self::Warn,
            4 => Self::Debug,
            _ => Self::Info,
        }
    }
}

/// The answer to a function that a module called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Success, with a value that may be empty.
    Found(Bytes),
    /// There is no such value.
    NotFound,
    /// The function failed.
    Error {
        /// A name for programs, such as `PERMISSION_DENIED`.
        code: String,
        /// Text for people.
        message: String,
    },
    /// The value is not the one that the module expected, but this one, or none.
    Conflict(Option<Bytes>),
}

impl Reply {
    /// The answer to a function that the host does not have.
    pub fn unknown(function: &str) -> Self {
        let message = format!("this node has no function `{function}`");
        Self::Error { code: "CAPABILITY_UNAVAILABLE".into(), message }
    }

    /// The bytes for the module: a tag and what belongs to it.
    #[cfg(feature = "runtime")]
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (tag, content): (&[u8], &[u8]) = match self {
            Self::Found(value) => (&[1], value),
            Self::NotFound => (&[2], &[]),
            Self::Error { code, message } => {
                return [b"\x03", code.as_bytes(), b": ", message.as_bytes()].concat();
            }
            Self::Conflict(None) => (&[4, 0], &[]),
            Self::Conflict(Some(value)) => (&[4, 1], value),
        };
        if tag.len() + content.len() > MAX_WASM_DATA_BYTES {
            let message = format!("the value has {} bytes", content.len());
            return Self::Error { code: "RESULT_TOO_LARGE".into(), message }.encode();
        }
        [tag, content].concat()
    }
}

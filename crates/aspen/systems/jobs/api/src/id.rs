//! The names of jobs, of their types and of their tags.

use core::fmt;
use core::str::FromStr;
use std::sync::Arc;

use aspen_api::codec::{Bounded, DecodeError, Input, Wire, put_varint};
use aspen_api::{SHELL_JOBS, record};
use thiserror::Error;

use crate::limits::MAX_JOB_NAME_BYTES;

/// Why a text is no name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidName {
    /// It is no [`JobType`] or [`Tag`].
    #[error(
        "invalid name {0:?}: use 1 to {MAX_JOB_NAME_BYTES} letters, digits and the characters . _ - : / ="
    )]
    Name(String),
    /// It is no [`JobId`].
    #[error("invalid job id {0:?}: an id is a type and a number, such as resize-42")]
    Id(String),
}

macro_rules! name {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl aspen_table::KeyPart for $name {}

        impl FromStr for $name {
            type Err = InvalidName;

            fn from_str(text: &str) -> Result<Self, InvalidName> {
                let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:/=".contains(&byte);
                if (1..=MAX_JOB_NAME_BYTES).contains(&text.len()) && text.bytes().all(is_allowed) {
                    Ok(Self(text.into()))
                } else {
                    Err(InvalidName::Name(text.to_owned()))
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                put_varint(self.0.len() as u64, out);
                out.extend_from_slice(self.0.as_bytes());
            }

            fn take(input: &mut Input) -> Result<Self, DecodeError> {
                let text = String::take_bounded(input, stringify!($name), MAX_JOB_NAME_BYTES)?;
                text.parse().map_err(|_| DecodeError::BadValue(stringify!($name)))
            }

            fn size_hint(&self) -> usize {
                self.0.len() + 1
            }
        }
    };
}

name! {
    /// What a job does, such as `resize`. Workers say which types they take, and tokens which types they allow.
    JobType
}

name! {
    /// A word by which users find jobs, such as `customer=42`.
    Tag
}

impl JobType {
    /// Whether all teams share the type: commands and modules.
    pub fn is_shared(&self) -> bool {
        aspen_api::runs_commands(self.as_str()) || self.as_str() == aspen_api::WASM_JOBS
    }

    /// The type of jobs that run a command.
    pub fn shell() -> Self {
        Self(SHELL_JOBS.into())
    }

    /// Whether its jobs deliver the events of a hook.
    pub fn is_of_hook(&self) -> bool {
        self.as_str().starts_with(aspen_api::HOOK_JOBS)
    }

    /// The type of jobs whose file is a WebAssembly module. Nodes run them.
    pub fn wasm() -> Self {
        Self(aspen_api::WASM_JOBS.into())
    }
}

record! {
    /// Names a job: `resize-42`. The type is part of the id, so that rights are checked before the job is read.
    pub struct JobId {
        /// Its type.
        pub job_type: JobType,
        /// Its position among all jobs of the cluster, from 1.
        pub number: u64,
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.job_type, self.number)
    }
}

impl FromStr for JobId {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let id = text.rsplit_once('-').and_then(|(job_type, number)| {
            Some(Self { job_type: job_type.parse().ok()?, number: number.parse().ok()? })
        });
        id.ok_or_else(|| InvalidName::Id(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_a_type_and_a_number() {
        let id = "send-mail-42".parse::<JobId>().map(|id| (id.job_type.to_string(), id.number));
        assert_eq!(id, Ok(("send-mail".to_owned(), 42)));
        for text in ["", "42", "-42", "resize", "resize-", "a b-1", "a\0-1"] {
            assert!(text.parse::<JobId>().is_err(), "{text}");
        }
    }
}

//! The definition of a hook.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::{Bounded, DecodeError, Input, Wire};
use aspen_api::{HOOK_JOBS, SecretText, choice, record};
use aspen_jobs::{JobType, Tag};
use thiserror::Error;

use crate::limits::{
    MAX_HOOK_NAME_BYTES, MAX_HOOK_PLUGIN_BYTES, MAX_WEBHOOK_HEADER_BYTES, MAX_WEBHOOK_URL_BYTES,
};
use crate::{EventType, Source};

/// Why a text is no name, source or event type. The text says what to write.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidHook(pub(crate) String);

/// The name of a hook. It is never the name of an [`EventType`], so that `hook trigger` takes either.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HookName(String);

impl HookName {
    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The type of the jobs that call the hook's URL or plugin.
    pub fn job_type(&self) -> JobType {
        format!("{HOOK_JOBS}{self}").parse().expect("a name is short and plain enough")
    }

    /// The tag of all jobs that the hook starts.
    pub fn tag(&self) -> Tag {
        format!("hook={self}").parse().expect("a name is short and plain enough")
    }
}

impl aspen_table::KeyPart for HookName {}

impl FromStr for HookName {
    type Err = InvalidHook;

    fn from_str(text: &str) -> Result<Self, InvalidHook> {
        let is_valid = text.len() <= MAX_HOOK_NAME_BYTES
            && text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_valid {
            return Err(InvalidHook(format!(
                "invalid hook name: use 1 to {MAX_HOOK_NAME_BYTES} letters, digits and the characters . _ -, \
                 and begin with a letter or digit"
            )));
        }
        match text.parse::<EventType>() {
            Ok(_) => Err(InvalidHook(format!("{text} is an event type; choose another name"))),
            Err(_) => Ok(Self(text.to_owned())),
        }
    }
}

impl fmt::Display for HookName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl Wire for HookName {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put_bounded(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let text = String::take_bounded(input, "hook name", MAX_HOOK_NAME_BYTES)?;
        text.parse().map_err(|_| DecodeError::BadValue("hook name"))
    }
}

choice! {
    /// What a hook starts. Each target gets the event as JSON.
    pub enum Target {
        /// A signed POST request.
        Webhook {
            /// An `http` or `https` URL.
            url: String [MAX_WEBHOOK_URL_BYTES],
        } = 0,
        /// A job.
        Job {
            /// Its type.
            job_type: JobType,
            /// Further attempts after a failure; absent leaves that to the worker.
            retries: Option<u32>,
        } = 1,
        /// A custom request to a plugin.
        Plugin {
            /// The plugin's name.
            plugin: String [MAX_HOOK_PLUGIN_BYTES],
            /// The request's name.
            request: String [MAX_HOOK_PLUGIN_BYTES],
        } = 2,
    }
}

impl Target {
    /// A short text for lists. It omits the path of a URL, which often is a secret.
    pub fn summary(&self) -> String {
        match self {
            Self::Webhook { url } => {
                let (scheme, rest) = url.split_once("://").unwrap_or_default();
                format!("{scheme}://{}", rest.split(['/', '?', '#']).next().unwrap_or_default())
            }
            Self::Job { job_type, .. } => format!("job {job_type}"),
            Self::Plugin { plugin, .. } => format!("plugin {plugin}"),
        }
    }
}

record! {
    /// A header that each request of a webhook has.
    pub struct Header {
        /// Its name.
        pub name: String [MAX_WEBHOOK_HEADER_BYTES],
        /// Its value, often a token. No answer shows it.
        pub value: SecretText,
    }

    /// A hook as its user describes it.
    pub struct Hook {
        /// Its name.
        pub name: HookName,
        /// What it watches.
        pub source: Source,
        /// The events of the source that count; empty means all.
        pub events: Vec<EventType> [EventType::ALL.len()],
        /// What it starts.
        pub target: Target,
    }
}

impl Hook {
    /// Whether its source has events of this type, and they count.
    pub fn wants(&self, event: EventType) -> bool {
        self.source.events().contains(&event)
            && (self.events.is_empty() || self.events.contains(&event))
    }

    /// The type of the jobs that it starts.
    pub fn job_type(&self) -> JobType {
        match &self.target {
            Target::Job { job_type, .. } => job_type.clone(),
            Target::Webhook { .. } | Target::Plugin { .. } => self.name.job_type(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_fits_into_job_types_keys_and_urls() {
        let longest = "a".repeat(MAX_HOOK_NAME_BYTES).parse::<HookName>();
        assert_eq!(longest.map(|name| name.job_type().as_str().len()), Ok(69));
        for text in ["", "..", "-a", "a/b", "a b", "write_committed", &"a".repeat(65)] {
            assert!(text.parse::<HookName>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_summary_omits_the_path_of_a_url() {
        let target = Target::Webhook { url: "https://chat.example:8443/T0/secret?a".into() };
        assert_eq!(target.summary(), "https://chat.example:8443");
    }
}

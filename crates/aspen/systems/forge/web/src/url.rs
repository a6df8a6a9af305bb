//! Builds and parses the URLs of the forge's web pages.
//!
//! Invariant: an address that is written here starts with `/repos/`, and has only characters that mean nothing
//! in HTML.

use aspen_console_ui::Fields;
pub(crate) use aspen_console_ui::encode;
use aspen_forge::{Oid, RepoName};
use aspen_forge_server::ApiResult;
use percent_encoding::percent_decode_str;

use crate::visit::not_found;

pub(crate) const ROOT: &str = "/repos";

pub(crate) fn decode(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

/// The number of a review or a run.
pub(crate) fn number(word: &str) -> ApiResult<u64> {
    word.parse().map_err(|_| not_found("there is no such page"))
}

/// Writes the addresses of one repository's pages.
#[derive(Clone)]
pub(crate) struct Links(String);

impl Links {
    pub(crate) fn of(name: &RepoName) -> Self {
        Self(format!("{ROOT}/{name}"))
    }

    pub(crate) fn home(&self) -> &str {
        &self.0
    }

    /// A page such as `issues/3`.
    pub(crate) fn page(&self, page: impl std::fmt::Display) -> String {
        format!("{}/{page}", self.0)
    }

    pub(crate) fn commit(&self, id: Oid) -> String {
        self.page(format_args!("commit/{id}"))
    }

    /// The view `tree`, `raw` or `history` of a path at a revision.
    pub(crate) fn at(&self, view: &str, revision: &str, path: &[u8]) -> String {
        let slash = if path.is_empty() { "" } else { "/" };
        self.page(format_args!("{view}/{}{slash}{}", encode(revision), encode(path)))
    }
}

/// The part of an address after `?`.
pub(crate) struct Query(pub(crate) Fields);

impl Query {
    pub(crate) fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        self.0.all(name).next().map(|value| value.to_vec())
    }

    /// An invalid value counts as absent.
    pub(crate) fn get<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        String::from_utf8(self.bytes(name)?).ok()?.parse().ok()
    }

    /// The rows that earlier pages have. Git takes a 32-bit number.
    pub(crate) fn skip(&self) -> usize {
        self.get::<u32>("skip").map_or(0, |skip| skip.min(1 << 30) as usize)
    }
}

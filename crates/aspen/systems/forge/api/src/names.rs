//! Names of repositories, refs, objects and people.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::{Bounded, DecodeError, Input, Wire};
use aspen_api::{Needs, Role, Scope};
use aspen_auth::limits::{MAX_DELEGATION_DEPTH, MAX_HOLDER_NAME_BYTES, MAX_REPO_NAME_BYTES};
use aspen_table::KeyPart;
use data_encoding::{BASE32_NOPAD, HEXLOWER, HEXLOWER_PERMISSIVE};
use thiserror::Error;

use crate::limits::MAX_REF_NAME_BYTES;

const HEADS: &str = "refs/heads/";
const TAGS: &str = "refs/tags/";
const HOLDER_BYTES: usize = (MAX_HOLDER_NAME_BYTES + 1) * (MAX_DELEGATION_DEPTH as usize + 1);

/// Why a text is no valid name. It says what to write.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidName(String);

/// Declares a text that a function checks.
macro_rules! name {
    ($(#[$meta:meta])* $name:ident, $bytes:expr, $is_valid:expr, $advice:expr) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(String);

        impl $name {
            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl KeyPart for $name {}

        impl FromStr for $name {
            type Err = InvalidName;

            fn from_str(text: &str) -> Result<Self, InvalidName> {
                if text.len() <= $bytes && $is_valid(text) {
                    Ok(Self(text.to_owned()))
                } else {
                    Err(InvalidName(format!("{}, in at most {} bytes", $advice, $bytes)))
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
                self.0.put_bounded(out);
            }

            fn take(input: &mut Input) -> Result<Self, DecodeError> {
                let text = String::take_bounded(input, stringify!($name), $bytes)?;
                text.parse().map_err(|_| DecodeError::BadValue(stringify!($name)))
            }
        }
    };
}

name!(
    /// The name of a repository: `TEAM/NAME`.
    RepoName,
    MAX_REPO_NAME_BYTES,
    is_repo_name,
    "invalid repository name: write TEAM/NAME without .git, with small letters, digits and . _ -"
);
name!(
    /// The full name of a ref, such as `refs/tags/v1`. It follows the rules of `git check-ref-format`.
    RefName,
    MAX_REF_NAME_BYTES,
    |text: &str| text.strip_prefix("refs/").is_some_and(is_ref_path),
    "invalid ref name: start with refs/, and follow the rules of git check-ref-format"
);
name!(
    /// The name of a branch without `refs/heads/`, such as `main`.
    Branch,
    MAX_REF_NAME_BYTES - HEADS.len(),
    is_branch,
    "invalid branch name: follow the rules of git check-ref-format --branch, and do not start with HEAD/"
);
name!(
    /// A pattern for names of tags, such as `v*`. A `*` is any text, also with `/`.
    TagPattern,
    MAX_REF_NAME_BYTES - TAGS.len(),
    |text: &str| is_ref_path(&text.replace('*', "x")) && !text.starts_with("refs/"),
    "invalid pattern of tags: write a name without refs/tags/, in which * is any text"
);
name!(
    /// The holder of a token, such as `alice`, or `alice/laptop` for a token that Alice has delegated.
    Holder,
    HOLDER_BYTES,
    |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic()),
    "invalid name of a person: use letters, digits and punctuation"
);
name!(
    /// The hash of a Pijul change, or the state of a channel: 33 bytes in base32, which have one spelling.
    PijulHash,
    53,
    |text: &str| BASE32_NOPAD.decode(text.as_bytes()).is_ok_and(|hash| hash.len() == 33),
    "invalid hash: write it as \"pijul log\" does"
);

fn is_repo_name(text: &str) -> bool {
    let is_part = |part: &str| {
        part.starts_with(|first: char| first.is_ascii_alphanumeric())
            && part
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'))
    };
    let parts = text.split_once('/');
    parts.is_some_and(|(team, name)| is_part(team) && is_part(name) && !name.ends_with(".git"))
}

fn is_branch(text: &str) -> bool {
    // A clone needs the name `origin/HEAD` for itself, and some file systems ignore the case of names.
    let first = text.split_once('/').map_or(text, |(first, _)| first);
    is_ref_path(text) && !text.starts_with('-') && !first.eq_ignore_ascii_case("HEAD")
}

fn is_ref_path(text: &str) -> bool {
    let is_part =
        |part: &str| !part.is_empty() && !part.starts_with('.') && !part.ends_with(".lock");
    text.split('/').all(is_part)
        && !text.contains(|one: char| one.is_control() || " ~^:?*[\\".contains(one))
        && !["..", "@{"].iter().any(|pair| text.contains(pair))
        && !text.ends_with('.')
}

impl RefName {
    /// The ref that keeps the newest commit of a patch: `refs/patches/NUMBER/head`.
    pub fn of_patch(number: u64) -> Self {
        Self(format!("refs/patches/{number}/head"))
    }

    /// The branch, if this is one.
    pub fn branch(&self) -> Option<Branch> {
        self.0.strip_prefix(HEADS)?.parse().ok()
    }

    /// The name of the tag, if this is one.
    pub fn tag(&self) -> Option<&str> {
        self.0.strip_prefix(TAGS)
    }
}

impl TagPattern {
    /// Whether it matches the whole name of a tag.
    pub fn matches(&self, tag: &str) -> bool {
        matches_pattern(&self.0, tag)
    }
}

pub(crate) fn matches_pattern(pattern: &str, tag: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == tag };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inside) = tag.strip_prefix(start).and_then(|tag| tag.strip_suffix(end)) else {
        return false;
    };
    middle.split('*').try_fold(inside, |left, part| Some(left.split_once(part)?.1)).is_some()
}

impl Branch {
    /// Its full name.
    pub fn to_ref(&self) -> RefName {
        RefName(format!("{HEADS}{self}"))
    }
}

impl Holder {
    /// The person who got the token from a trusted issuer. That person can make all tokens with this start.
    pub fn person(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(first, _)| first)
    }
}

/// The SHA-1 id of a git object. As text it has 40 hexadecimal digits; `{:.8}` prints the first eight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Oid(pub [u8; 20]);

impl FromStr for Oid {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        let advice = "invalid commit id: write all 40 hexadecimal digits";
        bytes.map(Self).ok_or_else(|| InvalidName(advice.to_owned()))
    }
}

impl fmt::Display for Oid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&HEXLOWER.encode(&self.0))
    }
}

impl fmt::Debug for Oid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Oid({self})")
    }
}

impl Wire for Oid {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        input.array().map(Self)
    }
}

/// Tells a repository from earlier ones with its name. Random; 16 hexadecimal digits as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RepoId(pub u64);

impl fmt::Display for RepoId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for RepoId {
    type Err = core::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

impl KeyPart for RepoId {}

impl Wire for RepoId {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        u64::take(input).map(Self)
    }
}
impl RepoName {
    /// Where git or Pijul finds the repository at the HTTP address of a member.
    pub fn clone_url(&self, address: &str, is_pijul: bool) -> String {
        if is_pijul {
            format!("{address}/pijul/{self}")
        } else {
            format!("{address}/git/{self}.git")
        }
    }

    /// What a request needs that asks for a role in this repository.
    pub fn needs(&self, role: Role) -> Needs<'_> {
        Needs::role(role, Scope::Repos, self.as_str())
    }
}

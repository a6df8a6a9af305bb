//! Policies: which paths a token may use, and how.
//!
//! A policy is text in HCL or JSON, with a list of `capabilities` for each path. A path may end with `*`, and
//! `+` stands for one part of a path. Of all paths that match, the most specific one decides alone, and `deny`
//! beats the capabilities of other policies for that path. A path may have templates (`template.rs`).

mod hcl;
mod template;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use aspen_api::{NamedRight, Role, Scope};
use serde::Deserialize;
use serde_json::Value;

pub(crate) use self::template::Alias;
use crate::limits::{MAX_PATH_TEMPLATES, MAX_POLICY_BYTES, MAX_POLICY_PATHS};
use crate::pki::name::matches;

/// What may be done with a path, as a set of bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rights(u8);

impl Rights {
    pub(crate) const CREATE: Self = Self(1);
    pub(crate) const READ: Self = Self(2);
    pub(crate) const UPDATE: Self = Self(4);
    pub(crate) const PATCH: Self = Self(8);
    pub(crate) const DELETE: Self = Self(16);
    pub(crate) const LIST: Self = Self(32);
    pub(crate) const SUDO: Self = Self(64);
    const DENY: Self = Self(128);

    const NAMES: [(&'static str, Self); 8] = [
        ("create", Self::CREATE),
        ("read", Self::READ),
        ("update", Self::UPDATE),
        ("patch", Self::PATCH),
        ("delete", Self::DELETE),
        ("list", Self::LIST),
        ("sudo", Self::SUDO),
        ("deny", Self::DENY),
    ];

    fn named(name: &str) -> Option<Self> {
        Self::NAMES.into_iter().find_map(|(known, right)| (known == name).then_some(right))
    }

    pub(crate) fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The names in alphabetical order, as Vault lists them.
    pub(crate) fn names(self) -> Vec<&'static str> {
        if self == Self::default() {
            return vec!["deny"];
        }
        let mut names: Vec<_> =
            Self::NAMES.into_iter().filter(|(_, right)| self.has(*right)).collect();
        names.sort_unstable_by_key(|(name, _)| *name);
        names.into_iter().map(|(name, _)| name).collect()
    }
}

/// What a policy says about a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    path: String,
    rights: Rights,
}

/// A block of a policy.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Block {
    #[serde(default)]
    capabilities: Vec<String>,
    #[serde(default)]
    policy: Option<String>,
    #[serde(default, rename = "comment")]
    _comment: Option<String>,
    /// There are no events to subscribe to.
    #[serde(default, rename = "subscribe_event_types")]
    _events: Vec<String>,
}

/// The one spelling of the name of a policy or of a role for logins.
pub(crate) fn name(text: &str) -> String {
    text.trim().to_lowercase()
}

/// The one spelling of a list of policies: sorted, without repetitions.
pub(crate) fn names<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> Vec<String> {
    let names: BTreeSet<_> = texts.into_iter().map(|text| name(text.as_ref())).collect();
    names.into_iter().collect()
}

/// The one spelling of the path of a call. Otherwise `OPS` would get around a rule about the policy `ops`.
pub(crate) fn path(text: &str) -> String {
    let text = text.trim_start_matches('/');
    name_part(text).map_or_else(|| text.to_owned(), |at| with_name(text, at))
}

/// Which part of a path is a name that ignores case, counted from 0.
fn name_part(path: &str) -> Option<usize> {
    if path.starts_with("auth/") {
        // The path of a login method has `role` only as its first part.
        return path.split('/').skip(2).position(|part| part == "role").map(|at| at + 3);
    }
    let starts = ["sys/policy/", "sys/policies/acl/"];
    starts.into_iter().find(|start| path.starts_with(start)).map(|start| start.matches('/').count())
}

/// A path in which one part is spelled as a name.
fn with_name(path: &str, at: usize) -> String {
    let spell = |(n, part): (usize, &str)| if n == at { name(part) } else { part.to_owned() };
    path.split('/').enumerate().map(spell).collect::<Vec<_>>().join("/")
}

/// Reads a policy. The error says what is wrong with it.
pub(crate) fn parse(text: &str) -> Result<Vec<Rule>, String> {
    if text.len() > MAX_POLICY_BYTES {
        return Err(format!("a policy has at most {MAX_POLICY_BYTES} bytes"));
    }
    let wrong = |error: String| format!("failed to parse policy: {error}");
    let all: Value = if text.trim_start().starts_with('{') {
        serde_json::from_str(text).map_err(|error| wrong(error.to_string()))?
    } else {
        hcl::parse(text).map_err(wrong)?
    };
    let Value::Object(all) = all else { return Err(wrong("it has no paths".to_owned())) };
    let mut rules = Vec::new();
    for (key, paths) in all {
        match (key.as_str(), paths) {
            ("name", _) => {}
            ("path", Value::Object(paths)) => {
                for (path, blocks) in paths {
                    // A path that occurs twice has a list of blocks.
                    let blocks = if let Value::Array(all) = blocks { all } else { vec![blocks] };
                    for block in blocks {
                        rules.push(rule(&path, block).map_err(wrong)?);
                    }
                }
            }
            _ => return Err(wrong(format!("invalid key {key:?}; write path \"..\" {{ .. }}"))),
        }
    }
    if rules.len() > MAX_POLICY_PATHS {
        Err(format!("a policy has at most {MAX_POLICY_PATHS} paths"))
    } else {
        Ok(rules)
    }
}

fn rule(path: &str, block: Value) -> Result<Rule, String> {
    // What a policy restricts must not be ignored, so that unknown fields are errors.
    let block: Block = serde_json::from_value(block).map_err(|e| format!("path {path:?}: {e}"))?;
    let old: &[&str] = match block.policy.as_deref() {
        None => &[],
        Some("deny") => &["deny"],
        Some("read") => &["read", "list"],
        Some("write") => &["create", "read", "update", "delete", "list"],
        Some("sudo") => &["create", "read", "update", "delete", "list", "sudo"],
        Some(other) => return Err(format!("path {path:?}: invalid policy {other:?}")),
    };
    let names = block.capabilities.iter().map(String::as_str).chain(old.iter().copied());
    let rights = names.filter(|name| *name != "subscribe").map(|name| {
        Rights::named(name).ok_or_else(|| format!("path {path:?}: invalid capability {name:?}"))
    });
    let rights =
        rights.collect::<Result<Vec<_>, _>>()?.into_iter().fold(Rights::default(), Rights::and);
    if template::widest(path).is_none() {
        return Err(format!(
            "path {path:?}: unsupported template. After identity.entity, use id, name, \
             aliases.ACCESSOR.name or aliases.ACCESSOR.metadata.KEY"
        ));
    }
    if path.matches("{{").count() > MAX_PATH_TEMPLATES {
        return Err(format!("path {path:?}: a path has at most {MAX_PATH_TEMPLATES} templates"));
    }
    if path.trim_end_matches('*').contains('*') || path.ends_with("**") {
        return Err(format!("path {path:?}: '*' is allowed only at the end; use '+' for one part"));
    }
    Ok(Rule { path: path.trim_start_matches('/').to_owned(), rights })
}

impl Rule {
    /// Orders rules that match one path: the greatest decides.
    fn weight(&self) -> (usize, bool, Reverse<usize>, usize, &str) {
        let path = self.path.as_str();
        // A `+` within a part is no wildcard. It may come from a template, and must not weaken the rule.
        let plus = format!("/{}/", path.trim_end_matches('*')).find("/+/");
        let first = plus.or_else(|| path.find('*')).unwrap_or(usize::MAX);
        let wildcards = path.split('/').filter(|part| *part == "+").count();
        (first, !path.ends_with('*'), Reverse(wildcards), path.len(), path)
    }

    fn matches(&self, path: &str) -> bool {
        let (fixed, is_open) = match self.path.strip_suffix('*') {
            Some(fixed) => (fixed, true),
            None => (self.path.as_str(), false),
        };
        let mut rest = path;
        let mut parts = fixed.split('/').peekable();
        while let Some(part) = parts.next() {
            if parts.peek().is_none() {
                return match part {
                    "+" => !rest.is_empty() && (is_open || !rest.contains('/')),
                    _ if is_open => rest.starts_with(part),
                    _ => rest == part,
                };
            }
            let Some((first, others)) = rest.split_once('/') else { return false };
            if part != first && (part != "+" || first.is_empty()) {
                return false;
            }
            rest = others;
        }
        false
    }

    /// Whether it allows something below a mount.
    fn reaches(&self, mount: &str) -> bool {
        let fixed = self.path.split(['+', '*']).next().unwrap_or_default();
        let is_near =
            fixed.starts_with(mount) || (fixed.len() < self.path.len() && mount.starts_with(fixed));
        is_near && !self.rights.has(Rights::DENY)
    }
}

/// The mount that capabilities such as `secret-read:PREFIX` are about.
const MOUNT: &str = "secret/";

/// The name of the secret in a path, and what a role for that secret allows with the path.
fn rights_of_role(role: Role, path: &str) -> Option<(&str, Rights)> {
    let path = path.strip_prefix(MOUNT)?;
    let (kind, secret) = path.split_once('/').unwrap_or((path, ""));
    let read = Rights::READ.and(Rights::LIST);
    let all = [Rights::CREATE, Rights::UPDATE, Rights::PATCH, Rights::DELETE]
        .into_iter()
        .fold(read, Rights::and);
    // Metadata limits the versions, so to write it can destroy data.
    match (kind, role) {
        ("data" | "delete" | "undelete", Role::Write | Role::Admin)
        | ("metadata" | "destroy", Role::Admin) => Some((secret, all)),
        ("data" | "metadata" | "subkeys", _) => Some((secret, read)),
        _ => None,
    }
}

/// The narrowest capability that allows something with a path, if any does.
pub(crate) fn least_capability(wanted: Rights, path: &str) -> Option<NamedRight> {
    Role::ALL.iter().find_map(|role| {
        let (secret, _) = rights_of_role(*role, path).filter(|(_, rights)| rights.has(wanted))?;
        NamedRight::least(*role, Scope::Secrets, secret)
    })
}

/// The policies of one token, and its capabilities. These add to the policies, but do not beat `deny`.
pub(crate) struct Acl<'p> {
    rules: Vec<Cow<'p, Rule>>,
    /// Patterns of each `deny` whose template has no value. They beat all rules, so that a caller gains nothing
    /// from a missing or unsafe value.
    closed: Vec<String>,
    granted: &'p [NamedRight],
}

impl<'p> Acl<'p> {
    /// The policies with these names, as far as they exist. The alias fills their templates.
    pub(crate) fn new(
        all: &'p BTreeMap<String, Vec<Rule>>,
        names: &[String],
        alias: Option<&Alias>,
    ) -> Self {
        let mut acl = Self { rules: Vec::new(), closed: Vec::new(), granted: &[] };
        for rule in names.iter().filter_map(|text| all.get(&name(text))).flatten() {
            if !rule.path.contains("{{") {
                acl.rules.push(Cow::Borrowed(rule));
            } else if let Some(path) = alias.and_then(|alias| alias.fill(&rule.path)) {
                acl.rules.push(Cow::Owned(Rule { path, ..*rule }));
            } else if rule.rights.has(Rights::DENY) {
                acl.closed.extend(template::widest(&rule.path));
            }
        }
        acl
    }

    /// The same with the capabilities of a token of the cluster.
    pub(crate) fn with(self, granted: &'p [NamedRight]) -> Self {
        Self { granted, ..self }
    }

    fn granted(&self, path: &str) -> Rights {
        let of = |own: &NamedRight| {
            rights_of_role(own.role, path)
                .filter(|(secret, _)| own.allows(own.role, Scope::Secrets, secret))
        };
        self.granted
            .iter()
            .filter_map(of)
            .fold(Rights::default(), |all, (_, rights)| all.and(rights))
    }

    /// What the token may do with a path.
    pub(crate) fn rights(&self, path: &str) -> Rights {
        self.decide(path, self.granted(path), |rule| rule.matches(path))
    }

    /// Whether the token may list the names below a path. A policy writes such a path with or without a slash.
    pub(crate) fn may_list(&self, path: &str) -> bool {
        let folder = format!("{path}/");
        self.decide(path, self.granted(&folder), |rule| rule.matches(path) || rule.matches(&folder))
            .has(Rights::LIST)
    }

    fn decide(&self, path: &str, granted: Rights, is_about: impl Fn(&Rule) -> bool) -> Rights {
        // Only the path of the call tells where a name is: a rule may have wildcards before it.
        let at = name_part(path);
        let is_closed = |pattern: &String| {
            let spell = |text: &str| if at.is_some() { name(text) } else { text.to_owned() };
            [path, &format!("{path}/")].iter().any(|path| matches(&spell(pattern), &spell(path)))
        };
        if self.closed.iter().any(is_closed) {
            return Rights::default();
        }
        let spelled = self.rules.iter().map(|rule| &**rule).map(|rule| match at {
            None => Cow::Borrowed(rule),
            Some(at) => Cow::Owned(Rule { path: with_name(&rule.path, at), ..*rule }),
        });
        let matching: Vec<_> = spelled.filter(|rule| is_about(rule)).collect();
        let Some(best) = matching.iter().max_by_key(|rule| rule.weight()) else {
            return granted;
        };
        let same = matching.iter().filter(|rule| rule.path == best.path);
        let rights = same.fold(granted, |all, rule| all.and(rule.rights));
        if rights.has(Rights::DENY) { Rights::default() } else { rights }
    }

    /// Whether the token may do anything below a mount.
    pub(crate) fn reaches(&self, mount: &str) -> bool {
        self.rules.iter().any(|rule| rule.reaches(mount))
            || mount == MOUNT && !self.granted.is_empty()
    }
}

#[cfg(test)]
mod tests;

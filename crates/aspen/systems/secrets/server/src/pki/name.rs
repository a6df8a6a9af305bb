//! Names in certificates, and which of them a role allows.

use std::net::IpAddr;

use super::role::Role;
use crate::Failure;
use crate::failure::invalid;

/// Maximum size of a host name in bytes.
const MAX_HOST_BYTES: usize = 253;
/// Maximum number of bytes between two dots of a host name.
const MAX_LABEL_BYTES: usize = 63;

/// A name that a certificate is valid for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Name {
    /// A host, in lower case. It may start with `*.`.
    Host(String),
    /// An address.
    Ip(IpAddr),
}

impl Name {
    /// Reads a name. Programs compare host names without their case, and so do roles.
    pub(super) fn parse(text: &str) -> Option<Self> {
        if let Ok(ip) = text.parse() {
            return Some(Self::Ip(ip));
        }
        let host = text.to_ascii_lowercase();
        let labels = host.strip_prefix("*.").unwrap_or(&host);
        let is_inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let is_label = |label: &str| {
            (1..=MAX_LABEL_BYTES).contains(&label.len())
                && label.chars().all(is_inner)
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        let is_host = host.len() <= MAX_HOST_BYTES && labels.split('.').all(is_label);
        is_host.then_some(Self::Host(host))
    }
}

impl Role {
    /// Checks a name that came in the place of a host: as the common name, or among `alt_names`. An address in
    /// that place needs the right of a host too, as in Vault.
    pub(super) fn check_as_host(&self, name: &Name) -> Result<(), Failure> {
        match name {
            Name::Ip(ip) if !self.allows(&ip.to_string()) => Err(invalid(format!(
                "name {ip} not allowed by this role: pass addresses in ip_sans"
            ))),
            _ => self.check(name),
        }
    }

    /// Whether the role allows a common name that is neither a host nor an address.
    pub(super) fn allows_text(&self, text: &str) -> bool {
        self.allow_any_name
            && !self.enforce_hostnames
            && (self.allow_wildcard_certificates || !text.contains('*'))
            && (self.cn_validations.iter().any(|kind| kind == "email") || !text.contains('@'))
    }

    /// Checks whether the role allows a name.
    pub(super) fn check(&self, name: &Name) -> Result<(), Failure> {
        match name {
            Name::Ip(ip) if !self.allowed_ip_sans_cidr.allow(Some(*ip)) => {
                Err(invalid(format!("the IP address {ip} is not allowed by this role")))
            }
            Name::Ip(_) if self.allow_ip_sans => Ok(()),
            Name::Ip(ip) => Err(invalid(format!(
                "IP Subject Alternative Names are not allowed in this role, but was provided {ip}"
            ))),
            Name::Host(host) if self.allows(host) => Ok(()),
            Name::Host(host) => Err(invalid(format!("name {host} not allowed by this role"))),
        }
    }

    fn allows(&self, host: &str) -> bool {
        let (base, is_wildcard) =
            host.strip_prefix("*.").map_or((host, false), |base| (base, true));
        if is_wildcard && !self.allow_wildcard_certificates {
            return false;
        }
        let is_in = |domain: &str| {
            let is_below = base.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
            is_below || (is_wildcard && base == domain)
        };
        self.allow_any_name
            || (self.allow_localhost && !is_wildcard && host == "localhost")
            || self.allowed_domains.iter().any(|domain| {
                (self.allow_bare_domains && !is_wildcard && host == domain)
                    || (self.allow_subdomains && is_in(domain))
                    || (self.allow_glob_domains && domain.contains('*') && matches(domain, host))
            })
    }
}

/// Whether a text matches a pattern, in which `*` stands for any characters.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let last = parts.next_back();
    let Some(rest) = text.strip_prefix(first) else { return false };
    let Some(last) = last else { return rest.is_empty() };
    let Some(mut rest) = rest.strip_suffix(last) else { return false };
    // Taking the first position for each part leaves the most for the others.
    parts.all(|part| match rest.find(part) {
        Some(at) => {
            rest = &rest[at + part.len()..];
            true
        }
        None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(domains: &[&str], change: impl Fn(&mut Role)) -> Role {
        let allowed_domains = domains.iter().map(|&domain| domain.to_owned()).collect();
        let mut role = Role { allowed_domains, allow_localhost: false, ..Role::default() };
        change(&mut role);
        role
    }

    fn allowed<'n>(role: &Role, names: &[&'n str]) -> Vec<&'n str> {
        let is_allowed =
            |name: &&str| Name::parse(name).is_some_and(|name| role.check(&name).is_ok());
        names.iter().copied().filter(is_allowed).collect()
    }

    const NAMES: [&str; 11] = [
        "example.com",
        "API.Example.COM",
        "a.b.example.com",
        "*.example.com",
        "*.b.example.com",
        "badexample.com",
        "example.com.evil.org",
        "localhost",
        "*.com",
        "a*.example.com",
        "example.com.",
    ];

    #[test]
    fn each_rule_allows_its_names_alone() {
        let domains = ["example.com"];
        assert!(allowed(&role(&domains, |_| {}), &NAMES).is_empty());
        let bare = role(&domains, |role| role.allow_bare_domains = true);
        assert_eq!(allowed(&bare, &NAMES), ["example.com"]);
        let sub = role(&domains, |role| role.allow_subdomains = true);
        assert_eq!(allowed(&sub, &NAMES), &NAMES[1..5]);
        let plain = role(&domains, |role| {
            role.allow_subdomains = true;
            role.allow_wildcard_certificates = false;
        });
        assert_eq!(allowed(&plain, &NAMES), &NAMES[1..3]);
        let local = role(&[], |role| role.allow_localhost = true);
        assert_eq!(allowed(&local, &NAMES), ["localhost"]);
        let any = role(&[], |role| role.allow_any_name = true);
        assert_eq!(allowed(&any, &NAMES), &NAMES[..9]);
    }

    #[test]
    fn globs_match_whole_names() {
        let glob = role(&["api-*.example.com"], |role| role.allow_glob_domains = true);
        let names = [
            "api-1.example.com",
            "api-x.y.example.com",
            "xapi-1.example.com",
            "api-1.example.com.x",
        ];
        assert_eq!(allowed(&glob, &names), &names[..2]);
        for (pattern, text, is_match) in [
            ("*", "", true),
            ("a*b*c", "a-b-b-c", true),
            ("a*b*c", "a-c-b", false),
            ("ab*ba", "aba", false),
            ("a", "ab", false),
            ("*x*x", "x", false),
        ] {
            assert_eq!(matches(pattern, text), is_match, "{pattern} {text}");
        }
    }

    #[test]
    fn addresses_need_a_right_of_their_own() {
        let role = role(&[], |role| role.allow_ip_sans = false);
        let names = ["10.0.0.1", "::1"];
        assert!(allowed(&role, &names).is_empty());
        assert_eq!(allowed(&Role { allow_ip_sans: true, ..role }, &names), names);
    }

    #[test]
    fn text_that_is_no_name_is_refused() {
        let long = "a".repeat(64);
        for text in
            ["", ".", "a..b", "-a.b", "a-.b", "a b", "*", "*.*.a", "a/b", "\u{e9}.com", &long]
        {
            assert_eq!(Name::parse(text), None, "{text}");
        }
    }
}

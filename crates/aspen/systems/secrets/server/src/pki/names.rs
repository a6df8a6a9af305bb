//! Reads the names of a new certificate from the arguments or from a signing request.

use std::net::IpAddr;

use rcgen::{CertificateParams, IsCa, SanType};

use super::name::{Name, matches};
use super::role::Role;
use super::subject::{Subject, common_name};
use crate::failure::invalid;
use crate::limits::{MAX_ALT_NAMES, MAX_URI_BYTES};
use crate::{Arguments, Failure};

/// The names of a certificate, which its role allows.
pub(super) struct Names {
    common: Option<String>,
    all: Vec<SanType>,
}

impl Names {
    /// Reads the names from the arguments, or from a signing request if the role says so.
    pub(super) fn wanted(
        role: &Role,
        arguments: Arguments,
        request: Option<&CertificateParams>,
    ) -> Result<Self, Failure> {
        let from_request = request.filter(|_| role.use_csr_common_name);
        let common = from_request.and_then(|params| common_name(&params.distinguished_name));
        let common = common.filter(|name| !name.is_empty());
        let given = arguments.text("common_name")?.filter(|name| !name.is_empty());
        if common.zip(given).is_some_and(|(common, given)| !common.eq_ignore_ascii_case(given)) {
            return Err(invalid(
                "common_name differs from the name in the request, and the role has use_csr_common_name",
            ));
        }
        let common = common.or(given);
        if common.is_none() && role.require_cn {
            return Err(invalid(
                "the common_name field is required, or must be provided in a role with \"require_cn\" set to \
                 false, or in the CSR",
            ));
        }
        let is_excluded = arguments.flag("exclude_cn_from_sans")?.unwrap_or_default();
        if let Some(common) = common {
            match Name::parse(common) {
                Some(name) => role.check_as_host(&name)?,
                None if role.allows_text(common) => {}
                None => {
                    return Err(invalid(format!("common name {common} not allowed by this role")));
                }
            }
        }
        let all = Self::all(role, arguments, request, common.filter(|_| !is_excluded))?;
        Ok(Self { common: common.map(str::to_owned), all })
    }

    /// All alternative names. `common` is the common name if it becomes one of them.
    fn all(
        role: &Role,
        arguments: Arguments,
        request: Option<&CertificateParams>,
        common: Option<&str>,
    ) -> Result<Vec<SanType>, Failure> {
        let mut names = Vec::from_iter(common.and_then(Name::parse));
        let (hosts, addresses) = Self::alternatives(role, arguments, request, common)?;
        let hosts = hosts.iter().map(|text| {
            let refused =
                || invalid(format!("subject alternate name {text} not allowed by this role"));
            let name = Name::parse(text).ok_or_else(refused)?;
            role.check_as_host(&name).map(|()| name)
        });
        let addresses = addresses.into_iter().map(Name::Ip);
        for name in hosts.chain(addresses.map(|name| role.check(&name).map(|()| name))) {
            let name = name?;
            if !names.contains(&name) {
                names.push(name);
            }
            if names.len() > MAX_ALT_NAMES {
                return Err(too_many_names());
            }
        }
        let all = names.into_iter().map(|name| match name {
            Name::Ip(ip) => Ok(SanType::IpAddress(ip)),
            Name::Host(host) => host.try_into().map(SanType::DnsName),
        });
        let mut all: Vec<_> = all.collect::<Result<_, _>>().map_err(|_| invalid("invalid name"))?;
        all.extend(uris(role, arguments, request)?);
        if all.len() > MAX_ALT_NAMES { Err(too_many_names()) } else { Ok(all) }
    }

    /// The alternative hosts and addresses. `common` is the common name if it becomes one of them.
    fn alternatives(
        role: &Role,
        arguments: Arguments,
        request: Option<&CertificateParams>,
        common: Option<&str>,
    ) -> Result<(Vec<String>, Vec<IpAddr>), Failure> {
        let given_hosts = arguments.list("alt_names")?.unwrap_or_default();
        let texts = arguments.list("ip_sans")?.unwrap_or_default();
        let given_addresses: Result<Vec<IpAddr>, _> = texts.iter().map(|ip| ip.parse()).collect();
        let given_addresses =
            given_addresses.map_err(|_| invalid("ip_sans must have only IP addresses"))?;
        let Some(request) = request.filter(|_| role.use_csr_sans) else {
            return Ok((given_hosts, given_addresses));
        };
        if request.subject_alt_names.len().max(given_hosts.len() + texts.len()) > MAX_ALT_NAMES {
            return Err(too_many_names());
        }
        let mut hosts = Vec::new();
        let mut addresses = Vec::new();
        for name in &request.subject_alt_names {
            match name {
                SanType::DnsName(host) => hosts.push(host.to_string()),
                SanType::IpAddress(ip) => addresses.push(*ip),
                SanType::URI(_) => {}
                _ => {
                    return Err(invalid(
                        "the request has names that are no hosts, IP addresses or URIs",
                    ));
                }
            }
        }
        // cert-manager repeats the names of its request.
        let known = hosts.iter().map(String::as_str).chain(common).filter_map(Name::parse);
        let known: Vec<_> = known.chain(addresses.iter().copied().map(Name::Ip)).collect();
        let mut given = given_hosts.iter().chain(&texts);
        if given.all(|name| Name::parse(name).is_some_and(|name| known.contains(&name))) {
            Ok((hosts, addresses))
        } else {
            Err(invalid(
                "alt_names or ip_sans has a name that the request lacks, and the role has use_csr_sans",
            ))
        }
    }

    /// A certificate with these names.
    pub(super) fn params(self, role: &Role) -> Result<CertificateParams, Failure> {
        let mut params = CertificateParams::default();
        params.distinguished_name = role.subject.named(self.common.as_deref())?;
        params.subject_alt_names = self.all;
        params.is_ca = IsCa::ExplicitNoCa;
        Ok(params)
    }
}

fn too_many_names() -> Failure {
    invalid(format!("a certificate has at most {MAX_ALT_NAMES} names"))
}

/// The URIs of a certificate, such as SPIFFE ids.
fn uris(
    role: &Role,
    arguments: Arguments,
    request: Option<&CertificateParams>,
) -> Result<Vec<SanType>, Failure> {
    let mut uris = arguments.list("uri_sans")?.unwrap_or_default();
    if let Some(request) = request.filter(|_| role.use_csr_sans) {
        let requested = request.subject_alt_names.iter().filter_map(|name| match name {
            SanType::URI(uri) => Some(uri.to_string()),
            _ => None,
        });
        let given = std::mem::replace(&mut uris, requested.collect());
        if !given.iter().all(|uri| uris.contains(uri)) {
            return Err(invalid(
                "uri_sans has a name that the request lacks, and the role has use_csr_sans",
            ));
        }
    }
    let check = |uri: &String| {
        let wrong = || invalid("a URI name must be like spiffe://example.com/web");
        if uri.len() > MAX_URI_BYTES
            || !uri.chars().all(|c| c.is_ascii_graphic())
            || url::Url::parse(uri).is_err()
        {
            return Err(wrong());
        }
        if !role.allowed_uri_sans.iter().any(|pattern| matches(pattern, uri)) {
            return Err(invalid(format!(
                "URI {uri} not allowed by this role: see its allowed_uri_sans"
            )));
        }
        uri.as_str().try_into().map(SanType::URI).map_err(|_| wrong())
    };
    if uris.len() > MAX_ALT_NAMES {
        Err(too_many_names())
    } else {
        uris.iter().map(check).collect()
    }
}

/// The parameters of an authority's certificate with its names, which no role restricts.
pub(super) fn of_authority(
    name: Option<&str>,
    arguments: Arguments,
) -> Result<CertificateParams, Failure> {
    let any =
        Role { allow_any_name: true, allowed_uri_sans: vec!["*".to_owned()], ..Role::default() };
    let mut params = CertificateParams::default();
    params.distinguished_name = Subject::of_authority(name, arguments)?;
    params.subject_alt_names = Names::all(&any, arguments, None, None)?;
    Ok(params)
}

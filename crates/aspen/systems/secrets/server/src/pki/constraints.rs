//! What an authority may sign: its names (RFC 5280, 4.2.1.10), and how many authorities may follow below it.

use std::net::IpAddr;

use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, GeneralSubtree, IsCa, NameConstraints, SanType,
};
use x509_parser::extensions::{self, GeneralName};
use x509_parser::pem::parse_x509_pem;

use super::name::Name;
use crate::failure::invalid;
use crate::limits::MAX_ROLE_DOMAINS;
use crate::networks::Networks;
use crate::{Arguments, Failure};

/// Writes the constraints that the arguments ask for. `above` is the path length of the authority that signs.
pub(super) fn add_constraints(
    params: &mut CertificateParams,
    arguments: Arguments,
    above: Option<u32>,
) -> Result<(), Failure> {
    let length = path_length(arguments, above)?;
    params.is_ca =
        IsCa::Ca(length.map_or(BasicConstraints::Unconstrained, BasicConstraints::Constrained));
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: subtrees(arguments, "permitted_dns_domains", "permitted_ip_ranges")?,
        excluded_subtrees: subtrees(arguments, "excluded_dns_domains", "excluded_ip_ranges")?,
    });
    Ok(())
}

fn path_length(arguments: Arguments, above: Option<u32>) -> Result<Option<u8>, Failure> {
    let name = "max_path_length";
    let is_unlimited = arguments.value(name).is_some_and(|value| value == -1 || value == "-1");
    let wanted = if is_unlimited { None } else { arguments.number(name)? };
    let no_more =
        || invalid("the authority has max_path_length 0, so it cannot sign another authority");
    let most =
        above.map(|length| u64::from(length).checked_sub(1).ok_or_else(no_more)).transpose()?;
    if let (Some(wanted), Some(most)) = (wanted, most)
        && wanted > most
    {
        return Err(invalid(format!("{name} must be at most {most} below this authority")));
    }
    let length = wanted.or(most.map(|most| most.min(u8::MAX.into()))).map(u8::try_from).transpose();
    length.map_err(|_| invalid(format!("{name} must be at most {}", u8::MAX)))
}

fn subtrees(
    arguments: Arguments,
    domains: &str,
    ranges: &str,
) -> Result<Vec<GeneralSubtree>, Failure> {
    let names = arguments.restriction(domains)?.unwrap_or_default();
    // A dot at the start stands for the names below a domain, without the domain itself.
    let is_domain = |name: &String| {
        let host = Name::parse(name.strip_prefix('.').unwrap_or(name));
        matches!(host, Some(Name::Host(host)) if !host.starts_with('*'))
    };
    if names.len() > MAX_ROLE_DOMAINS || !names.iter().all(is_domain) {
        return Err(invalid(format!(
            "{domains} must have at most {MAX_ROLE_DOMAINS} domains such as example.com or .example.com"
        )));
    }
    let networks = Networks::read(arguments, ranges)?.unwrap_or_default();
    let networks =
        networks.iter().map(|one| CidrSubnet::from_addr_prefix(one.addr(), one.prefix_len()));
    let names = names.into_iter().map(GeneralSubtree::DnsName);
    Ok(names.chain(networks.map(GeneralSubtree::IpAddress)).collect())
}

/// Rejects names that a certificate of the chain does not permit. No program would accept their certificate.
pub(super) fn check_names(chain: &[&str], names: &[SanType]) -> Result<(), Failure> {
    let wrong = || invalid("a certificate of the authority's chain cannot be read");
    for text in chain {
        let (_, part) = parse_x509_pem(text.as_bytes()).map_err(|_| wrong())?;
        let certificate = part.parse_x509().map_err(|_| wrong())?;
        let Some(found) = certificate.name_constraints().map_err(|_| wrong())? else { continue };
        let name = match names.iter().find(|name| !is_permitted(found.value, name)) {
            None => continue,
            Some(SanType::DnsName(name) | SanType::URI(name)) => name.as_str(),
            Some(_) => "an IP address of the certificate",
        };
        let authority = certificate.subject();
        return Err(invalid(format!(
            "the name constraints of \"{authority}\" do not permit {name}"
        )));
    }
    Ok(())
}

fn is_permitted(constraints: &extensions::NameConstraints, name: &SanType) -> bool {
    let permitted = constraints.permitted_subtrees.iter().flatten();
    let permitted: Vec<_> = permitted.filter_map(|tree| contains(&tree.base, name)).collect();
    let mut excluded = constraints.excluded_subtrees.iter().flatten();
    let is_excluded = excluded.any(|tree| {
        contains(&tree.base, name) == Some(true) || is_behind_wildcard(&tree.base, name)
    });
    (permitted.is_empty() || permitted.contains(&true)) && !is_excluded
}

/// Whether a subtree has a name; `None` if it is about another kind of names.
fn contains(tree: &GeneralName, name: &SanType) -> Option<bool> {
    match (tree, name) {
        (GeneralName::DNSName(domain), SanType::DnsName(host)) => {
            let rest = host.as_str().strip_suffix(&domain.to_ascii_lowercase());
            let is_open = domain.is_empty() || domain.starts_with('.');
            Some(rest.is_some_and(|rest| is_open || rest.is_empty() || rest.ends_with('.')))
        }
        (GeneralName::URI(domain), SanType::URI(uri)) => {
            let uri = url::Url::parse(uri.as_str()).ok();
            let host =
                uri.as_ref().and_then(url::Url::host_str).unwrap_or_default().to_ascii_lowercase();
            let domain = domain.to_ascii_lowercase();
            Some(if domain.starts_with('.') { host.ends_with(&domain) } else { host == domain })
        }
        (GeneralName::IPAddress(range), SanType::IpAddress(ip)) => {
            let ip = match ip {
                IpAddr::V4(ip) => ip.octets().to_vec(),
                IpAddr::V6(ip) => ip.octets().to_vec(),
            };
            let (network, mask) = range.split_at(range.len() / 2);
            let mut bytes = ip.iter().zip(network).zip(mask);
            Some(ip.len() == network.len() && bytes.all(|((a, b), mask)| (a ^ b) & mask == 0))
        }
        _ => None,
    }
}

/// Whether a wildcard stands for the domain of a subtree, as `*.example.com` does for `db.example.com`.
fn is_behind_wildcard(tree: &GeneralName, name: &SanType) -> bool {
    let (GeneralName::DNSName(domain), SanType::DnsName(host)) = (tree, name) else { return false };
    let above = domain.split_once('.').filter(|(first, _)| !first.is_empty());
    let base = host.as_str().strip_prefix("*.");
    base.zip(above).is_some_and(|(base, (_, above))| base.eq_ignore_ascii_case(above))
}

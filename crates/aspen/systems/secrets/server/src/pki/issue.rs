//! Issues leaf certificates.

use std::net::IpAddr;

use rcgen::{CertificateParams, IsCa, PublicKeyData, SanType};
use serde_json::{Value, json};

use super::authority::{Authority, load as load_authority};
use super::certificate::{KeyKind, new_serial, with_key};
use super::constraints::check_names;
use super::extensions::add_urls;
use super::format::Format;
use super::name::Name;
use super::request::Request;
use super::role::{Role, load as load_role};
use super::subject::common_name;
use super::validity::{Bounds, set_times};
use super::{store, urls};
use crate::arguments::{Arguments, parse_date};
use crate::failure::invalid;
use crate::limits::{MAX_ALT_NAMES, MAX_CERTIFICATE_SECONDS};
use crate::{Call, Failure, Reply, Rows};

/// Seconds that a certificate is valid if neither the caller nor the role says otherwise: 90 days.
const DEFAULT_SECONDS: u64 = 90 * 86_400;

/// Issues a certificate with a new key, which is in the answer alone.
pub(super) async fn issue(rows: &Rows, role: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let role = load_role(rows, role).await?;
    let arguments = call.arguments;
    let format = Format::read(arguments)?;
    let key = key_kind(&role, arguments)?.generate()?;
    let mut params = Names::wanted(&role, arguments, None)?.params(&role)?;
    role.usage.add_to(&mut params, false)?;
    let answer = certify(rows, &role, params, &key, call).await?;
    Ok(format.answer(with_key(answer, &key)))
}

/// The type of a new key. The caller chooses it only if the role allows any.
fn key_kind(role: &Role, arguments: Arguments) -> Result<KeyKind, Failure> {
    if role.key_type == "any" {
        return KeyKind::named(arguments);
    }
    let kind = KeyKind::from(&role.key_type, role.key_bits)?;
    let is_chosen = arguments.is_set("key_type") || arguments.is_set("key_bits");
    if is_chosen && KeyKind::named(arguments)? != kind {
        Err(invalid("the role requires another key_type or other key_bits"))
    } else {
        Ok(kind)
    }
}

/// Signs the request of a program that has a key.
pub(super) async fn sign(rows: &Rows, role: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let role = load_role(rows, role).await?;
    let arguments = call.arguments;
    let format = Format::read(arguments)?;
    let request = Request::new(arguments)?;
    let kind = request.key.kind();
    if !["any", kind].contains(&role.key_type.as_str()) {
        let wanted = &role.key_type;
        return Err(invalid(format!(
            "role requires keys of type {wanted}, but the request has {kind}"
        )));
    }
    if let Some(bits) = request.key.bits().filter(|bits| *bits < role.key_bits) {
        let least = role.key_bits;
        return Err(invalid(format!(
            "role requires a minimum of a {least}-bit key, but the key of the request has {bits} bits"
        )));
    }
    let mut params = Names::wanted(&role, arguments, Some(&request.params))?.params(&role)?;
    role.usage.add_to(&mut params, kind == "rsa")?;
    Ok(format.answer(certify(rows, &role, params, &request.key, call).await?))
}

/// The names of a certificate, which its role allows.
struct Names {
    common: Option<String>,
    all: Vec<SanType>,
}

impl Names {
    /// Reads the names from the arguments, or from a signing request if the role says so.
    fn wanted(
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
        let mut names = Vec::new();
        let is_excluded = arguments.flag("exclude_cn_from_sans")?.unwrap_or_default();
        if let Some(common) = common {
            match Name::parse(common) {
                Some(name) => {
                    role.check_as_host(&name)?;
                    names.extend((!is_excluded).then_some(name));
                }
                None if role.allows_text(common) => {}
                None => {
                    return Err(invalid(format!("common name {common} not allowed by this role")));
                }
            }
        }
        let (hosts, addresses) =
            Self::alternatives(role, arguments, request, common.filter(|_| !is_excluded))?;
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
        let all = all.collect::<Result<_, _>>().map_err(|_| invalid("invalid name"))?;
        Ok(Self { common: common.map(str::to_owned), all })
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
                _ => {
                    return Err(invalid(
                        "the request has names that are neither hosts nor IP addresses",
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
    fn params(self, role: &Role) -> Result<CertificateParams, Failure> {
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

/// Signs and stores a certificate.
async fn certify(
    rows: &Rows,
    role: &Role,
    mut params: CertificateParams,
    key: &(impl PublicKeyData + Sync),
    call: Call<'_>,
) -> Result<Value, Failure> {
    call.arguments.only("issuer_ref", &["default"])?;
    let authority = load_authority(rows).await?;
    check_names(&authority.chain, &params.subject_alt_names)?;
    let bounds = Bounds {
        default: DEFAULT_SECONDS,
        usual: role.ttl,
        longest: if role.max_ttl > 0 { role.max_ttl } else { MAX_CERTIFICATE_SECONDS },
        last_s: parse_date(&role.not_after),
        date_bound: role.not_after_bound,
        authority_s: Some(authority.not_after_s),
    };
    let end_s = bounds.end(call)?;
    set_times(&mut params, call.now_ms, role.not_before_duration, end_s)?;
    let serial = params.serial_number.insert(new_serial()?).to_string();
    add_urls(&mut params, &urls::load(rows).await?);
    let certificate = authority.issuer()?.certificate(params, key)?;
    let answer = issued(&authority, &certificate, &serial, end_s)?;
    if !role.no_store {
        store::add(rows, &serial, &certificate, end_s, call.now_ms / 1_000).await?;
    }
    Ok(answer)
}

/// The answer with a new certificate.
pub(super) fn issued(
    authority: &Authority,
    certificate: &str,
    serial: &str,
    end_s: u64,
) -> Result<Value, Failure> {
    let chain: Vec<&str> = authority.chain.iter().map(|one| one.trim_end()).collect();
    Ok(json!({
        "certificate": certificate.trim_end(),
        "issuing_ca": authority.certificate()?.trim_end(),
        "ca_chain": chain,
        "serial_number": serial,
        "expiration": end_s,
    }))
}

//! Parts of a certificate that say where its authority is found.

use rcgen::{CertificateParams, CrlDistributionPoint, CustomExtension};

use super::der::{SEQUENCE, der};
use super::urls::Urls;

/// The extension `authorityInfoAccess` (RFC 5280, 4.2.2.1).
const ACCESS: [u64; 9] = [1, 3, 6, 1, 5, 5, 7, 1, 1];
/// `id-ad-ocsp` and `id-ad-caIssuers`, encoded.
const OCSP: &[u8] = b"\x06\x08\x2b\x06\x01\x05\x05\x07\x30\x01";
const ISSUERS: &[u8] = b"\x06\x08\x2b\x06\x01\x05\x05\x07\x30\x02";
/// The tag of a URI among the names of an object.
const URI: u8 = 0x86;

/// Adds the addresses to a certificate.
pub(super) fn add_urls(params: &mut CertificateParams, urls: &Urls) {
    let points = urls.crl_distribution_points.iter();
    let points = points.map(|url| CrlDistributionPoint { uris: vec![url.clone()] });
    params.crl_distribution_points = points.collect();
    let issuers = urls.issuing_certificates.iter().map(|url| (ISSUERS, url));
    let locations = issuers.chain(urls.ocsp_servers.iter().map(|url| (OCSP, url)));
    let locations =
        locations.map(|(kind, url)| der(SEQUENCE, &[kind, &der(URI, url.as_bytes())].concat()));
    let locations = locations.collect::<Vec<_>>().concat();
    if !locations.is_empty() {
        let access = CustomExtension::from_oid_content(&ACCESS, der(SEQUENCE, &locations));
        params.custom_extensions.push(access);
    }
}

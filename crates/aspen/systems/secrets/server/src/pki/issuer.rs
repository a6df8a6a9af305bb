//! Signs certificates and revocation lists with the key of the authority.
//!
//! Invariant: they have the authority's name and key identifier byte for byte, since verifiers find the
//! authority by them. The library cannot write every name, for example one with two `DC` parts. So it writes a
//! draft without a signature, and this module puts the name in and signs.

use rcgen::{
    CertificateParams, CertificateRevocationListParams, KeyIdMethod, KeyPair, PublicKeyData,
    SignatureAlgorithm, SigningKey,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::pem::parse_x509_pem;

use super::der::{BIT_STRING, SEQUENCE, der, elements};
use crate::Failure;
use crate::failure::{internal, invalid};
use crate::key_bytes::pem;

/// The position of the issuer among the signed fields of a certificate, and of a list (RFC 5280, 4.1 and 5.1).
const NAME_IN_CERTIFICATE: usize = 3;
const NAME_IN_LIST: usize = 2;

/// Signs certificates and revocation lists.
pub(super) struct Issuer {
    key: KeyPair,
    /// DER.
    name: Vec<u8>,
    key_id: Option<Vec<u8>>,
    may_sign_lists: bool,
    /// How many authorities may follow below it.
    pub(super) path_length: Option<u32>,
}

/// A key that leaves the signature of a draft empty.
struct Draft<'k>(&'k KeyPair);

impl PublicKeyData for Draft<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0.algorithm()
    }
}

impl SigningKey for Draft<'_> {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(Vec::new())
    }
}

/// The identifier that a certificate has for its own key.
pub(super) fn key_id_in(certificate: &X509Certificate) -> Option<Vec<u8>> {
    certificate.iter_extensions().find_map(|one| match one.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
        _ => None,
    })
}

impl Issuer {
    /// Reads the authority's certificate in PEM.
    pub(super) fn new(certificate: &str, key: KeyPair) -> Result<Self, Failure> {
        let wrong = || invalid("the authority's certificate cannot be read");
        let (_, part) = parse_x509_pem(certificate.as_bytes()).map_err(|_| wrong())?;
        let certificate = part.parse_x509().map_err(|_| wrong())?;
        let usage = certificate.key_usage().map_err(|_| wrong())?.map(|usage| *usage.value);
        if usage.is_some_and(|usage| !usage.key_cert_sign()) {
            return Err(invalid("the authority's certificate lacks the key usage keyCertSign"));
        }
        let constraints = certificate.basic_constraints().map_err(|_| wrong())?;
        Ok(Self {
            key,
            name: certificate.subject().as_raw().to_vec(),
            key_id: key_id_in(&certificate),
            may_sign_lists: usage.is_none_or(|usage| usage.crl_sign()),
            path_length: constraints.and_then(|found| found.value.path_len_constraint),
        })
    }

    /// How the library names the authority's key. A list always names it.
    pub(super) fn key_id(&self) -> KeyIdMethod {
        self.key_id.clone().map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified)
    }

    /// Signs a certificate for a key, and returns it in PEM.
    pub(super) fn certificate(
        &self,
        mut params: CertificateParams,
        key: &impl PublicKeyData,
    ) -> Result<String, Failure> {
        params.use_authority_key_identifier_extension = self.key_id.is_some();
        let draft = params.signed_by(key, &self.for_draft()).ok();
        let signed = draft.and_then(|draft| self.sign(draft.der(), NAME_IN_CERTIFICATE));
        let signed = signed.ok_or_else(|| internal("a certificate cannot be signed"))?;
        Ok(pem("CERTIFICATE", &signed))
    }

    /// Signs a list of revoked certificates, and returns it in DER.
    pub(super) fn list(&self, list: &CertificateRevocationListParams) -> Result<Vec<u8>, Failure> {
        if !self.may_sign_lists {
            return Err(invalid(
                "cannot sign a revocation list: the authority's certificate lacks the key usage cRLSign",
            ));
        }
        let draft = list.signed_by(&self.for_draft()).ok();
        let signed = draft.and_then(|draft| self.sign(draft.der(), NAME_IN_LIST));
        signed.ok_or_else(|| internal("the list of revoked certificates cannot be signed"))
    }

    fn for_draft(&self) -> rcgen::Issuer<'static, Draft<'_>> {
        let mut params = CertificateParams::default();
        params.key_identifier_method = self.key_id();
        rcgen::Issuer::new(params, Draft(&self.key))
    }

    fn sign(&self, draft: &[u8], name_at: usize) -> Option<Vec<u8>> {
        let [fields, algorithm, _] = elements(draft)?[..] else { return None };
        let mut fields = elements(fields)?;
        *fields.get_mut(name_at)? = &self.name;
        let fields = der(SEQUENCE, &fields.concat());
        // The first byte counts the unused bits at the end.
        let signature = [vec![0], self.key.sign(&fields).ok()?].concat();
        Some(der(SEQUENCE, &[&fields, algorithm, &der(BIT_STRING, &signature)].concat()))
    }
}

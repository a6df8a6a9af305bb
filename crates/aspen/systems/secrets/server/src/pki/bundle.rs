//! A text in PEM with the certificates of an authority, and perhaps its key.

use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::pem::Pem;

use crate::Failure;
use crate::failure::invalid;
use crate::key_bytes::KeyBytes;
use crate::key_bytes::pem;

/// Maximum number of keys and certificates in one text.
const MAX_PARTS: usize = 10;

/// The certificates of an authority, and perhaps its key.
pub(super) struct Bundle {
    keys: Vec<Pem>,
    certificates: Vec<Pem>,
}

fn unreadable() -> Failure {
    invalid("the certificate cannot be read: it must be PEM")
}

impl Bundle {
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let parts = Pem::iter_from_buffer(text.as_bytes()).take(MAX_PARTS + 1);
        let parts: Vec<_> = parts.collect::<Result<_, _>>().map_err(|_| unreadable())?;
        if parts.len() > MAX_PARTS {
            return Err(invalid(format!("a bundle has at most {MAX_PARTS} keys and certificates")));
        }
        let (keys, certificates) =
            parts.into_iter().partition(|part| part.label.ends_with("PRIVATE KEY"));
        Ok(Self { keys, certificates })
    }

    /// The private key, if it is in PKCS #8.
    pub(super) fn key(&self) -> Result<Option<KeyBytes>, Failure> {
        match &self.keys[..] {
            [key] if key.label == "PRIVATE KEY" => Ok(Some(KeyBytes::new(key.contents.clone()))),
            [] | [_] => Ok(None),
            _ => {
                Err(invalid("the bundle has several private keys: import each into its own mount"))
            }
        }
    }

    /// The certificate of a public key with those above it, and when that certificate ends. Of several
    /// certificates of the key, it takes the valid certificate that ends last.
    pub(super) fn chain(&self, key: &[u8], now_ms: u64) -> Result<(Vec<String>, u64), Failure> {
        let all = self.certificates.iter().map(|part| part.parse_x509().map_err(|_| unreadable()));
        let all: Vec<_> = all.collect::<Result<_, _>>()?;
        if !all.iter().all(|certificate| certificate.is_ca()) {
            return Err(invalid("a certificate is not one of a certificate authority"));
        }
        let is_own = |at: &usize| all[*at].public_key().subject_public_key.data.as_ref() == key;
        let (own, mut others): (Vec<_>, Vec<_>) = (0..all.len()).partition(is_own);
        let times = |at: usize| {
            let validity = all[at].validity();
            [validity.not_before, validity.not_after]
                .map(|time| u64::try_from(time.timestamp()).unwrap_or(0))
        };
        let best = own.into_iter().max_by_key(|at| {
            let [start_s, end_s] = times(*at);
            ((start_s..end_s).contains(&(now_ms / 1_000)), end_s)
        });
        let best = best.ok_or_else(|| invalid("no certificate belongs to the authority's key"))?;
        // Clients trust what the chain has, so it takes no unrelated certificate.
        let mut chain = vec![best];
        while let Some(next) = others
            .iter()
            .position(|above| chain.iter().any(|below| has_signed(&all[*above], &all[*below])))
        {
            chain.push(others.remove(next));
        }
        let chain = chain.into_iter().map(|at| pem("CERTIFICATE", &self.certificates[at].contents));
        Ok((chain.collect(), times(best)[1]))
    }
}

/// The names decide alone if the library does not know the algorithm of the signature.
fn has_signed(above: &X509Certificate, below: &X509Certificate) -> bool {
    above.subject().to_string().eq_ignore_ascii_case(&below.issuer().to_string())
        && below.verify_signature(Some(above.public_key()))
            != Err(X509Error::SignatureVerificationError)
}

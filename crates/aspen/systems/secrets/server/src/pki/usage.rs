//! The key usage and extended key usage of a certificate.

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose as Extended, KeyUsagePurpose as Basic};
use serde::{Deserialize, Serialize};

use crate::failure::invalid;
use crate::limits::MAX_KEY_USAGES;
use crate::{Arguments, Failure};

/// The usages by their names in Vault.
const BASIC: [(&str, Basic); 9] = [
    ("DigitalSignature", Basic::DigitalSignature),
    ("ContentCommitment", Basic::ContentCommitment),
    ("KeyEncipherment", Basic::KeyEncipherment),
    ("DataEncipherment", Basic::DataEncipherment),
    ("KeyAgreement", Basic::KeyAgreement),
    ("CertSign", Basic::KeyCertSign),
    ("CRLSign", Basic::CrlSign),
    ("EncipherOnly", Basic::EncipherOnly),
    ("DecipherOnly", Basic::DecipherOnly),
];
const EXTENDED: [(&str, Extended); 7] = [
    ("Any", Extended::Any),
    ("ServerAuth", Extended::ServerAuth),
    ("ClientAuth", Extended::ClientAuth),
    ("CodeSigning", Extended::CodeSigning),
    ("EmailProtection", Extended::EmailProtection),
    ("TimeStamping", Extended::TimeStamping),
    ("OCSPSigning", Extended::OcspSigning),
];
/// Maximum size of an object identifier in bytes.
const MAX_OID_BYTES: usize = 128;

/// The usages of a role. The fields have the names of Vault.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Usage {
    /// Without it, a certificate has the usages that TLS needs for its type of key.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_usage: Option<Vec<String>>,
    /// Usages in addition to the flags.
    ext_key_usage: Vec<String>,
    ext_key_usage_oids: Vec<String>,
    server_flag: bool,
    client_flag: bool,
    code_signing_flag: bool,
    email_protection_flag: bool,
}

impl Default for Usage {
    fn default() -> Self {
        Self {
            key_usage: None,
            ext_key_usage: Vec::new(),
            ext_key_usage_oids: Vec::new(),
            server_flag: true,
            client_flag: true,
            code_signing_flag: false,
            email_protection_flag: false,
        }
    }
}

impl Usage {
    /// Takes over the arguments that are given.
    pub(super) fn update(&mut self, arguments: Arguments) -> Result<(), Failure> {
        for (name, flag) in [
            ("server_flag", &mut self.server_flag),
            ("client_flag", &mut self.client_flag),
            ("code_signing_flag", &mut self.code_signing_flag),
            ("email_protection_flag", &mut self.email_protection_flag),
        ] {
            *flag = arguments.flag(name)?.unwrap_or(*flag);
        }
        let list = |name| match arguments.list(name)? {
            Some(list) if list.len() > MAX_KEY_USAGES => {
                Err(invalid(format!("{name} has more than {MAX_KEY_USAGES} values")))
            }
            list => Ok(list),
        };
        self.key_usage = list("key_usage")?.or(self.key_usage.take());
        for (name, own) in [
            ("ext_key_usage", &mut self.ext_key_usage),
            ("ext_key_usage_oids", &mut self.ext_key_usage_oids),
        ] {
            if let Some(list) = list(name)? {
                *own = list;
            }
        }
        // An unknown name is an error now, and not with the first certificate.
        self.add_to(&mut CertificateParams::default(), false)
    }

    /// The names of the basic usages for a type of key.
    pub(super) fn key_usage(&self, is_rsa: bool) -> Vec<String> {
        // Old versions of TLS encrypt the key of a connection for an RSA key.
        let usual = ["DigitalSignature"].into_iter().chain(is_rsa.then_some("KeyEncipherment"));
        self.key_usage.clone().unwrap_or_else(|| usual.map(str::to_owned).collect())
    }

    /// Writes the usages into a certificate.
    pub(super) fn add_to(
        &self,
        params: &mut CertificateParams,
        is_rsa: bool,
    ) -> Result<(), Failure> {
        params.key_usages = named(&self.key_usage(is_rsa), "key_usage", &BASIC)?;
        let flags = [
            (self.server_flag, Extended::ServerAuth),
            (self.client_flag, Extended::ClientAuth),
            (self.code_signing_flag, Extended::CodeSigning),
            (self.email_protection_flag, Extended::EmailProtection),
        ];
        let flags = flags.into_iter().filter_map(|(is_set, usage)| is_set.then_some(usage));
        let oids = self.ext_key_usage_oids.iter().map(|text| oid(text).map(Extended::Other));
        let oids: Option<Vec<_>> = oids.collect();
        let oids =
            oids.ok_or_else(|| invalid("ext_key_usage_oids must be like 1.3.6.1.5.5.7.3.1"))?;
        for usage in
            flags.chain(named(&self.ext_key_usage, "ext_key_usage", &EXTENDED)?).chain(oids)
        {
            params.insert_extended_key_usage(usage);
        }
        Ok(())
    }
}

fn named<T: Clone>(
    names: &[String],
    argument: &str,
    known: &[(&str, T)],
) -> Result<Vec<T>, Failure> {
    let find = |name: &String| known.iter().find(|(own, _)| own.eq_ignore_ascii_case(name));
    let usages: Option<_> = names.iter().map(|name| Some(find(name)?.1.clone())).collect();
    usages.ok_or_else(|| {
        let known: Vec<_> = known.iter().map(|(name, _)| *name).collect();
        invalid(format!("unsupported {argument}: use {}", known.join(", ")))
    })
}

/// Reads an object identifier. The library panics for an OID that cannot be encoded.
fn oid(text: &str) -> Option<Vec<u64>> {
    let arcs = text.split('.').map(|arc| arc.parse::<u32>().ok().map(u64::from));
    let arcs: Vec<_> = arcs.take(MAX_OID_BYTES).collect::<Option<_>>()?;
    let is_valid = matches!(arcs[..], [0 | 1, 0..40, ..] | [2, _, ..]);
    (is_valid && text.len() <= MAX_OID_BYTES).then_some(arcs)
}

//! The subject name of a certificate.

use rcgen::{DistinguishedName, DnType, DnValue};
use serde::{Deserialize, Serialize};

use crate::Failure;
use crate::arguments::Arguments;
use crate::failure::invalid;

/// Maximum size in bytes of each part of a subject, which X.509 allows.
const MAX_PART: usize = 64;
/// The identifiers of parts that the library has no name for.
const STREET: [u64; 4] = [2, 5, 4, 9];
const POSTAL_CODE: [u64; 4] = [2, 5, 4, 17];

/// The parts of a subject beside its name. Each has at most one value, in a list as Vault has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Subject {
    pub(super) country: Vec<String>,
    pub(super) province: Vec<String>,
    pub(super) locality: Vec<String>,
    pub(super) street_address: Vec<String>,
    pub(super) postal_code: Vec<String>,
    pub(super) organization: Vec<String>,
    pub(super) ou: Vec<String>,
}

impl Subject {
    /// Takes over the arguments that are given.
    pub(super) fn update(&mut self, arguments: Arguments) -> Result<(), Failure> {
        for (name, part) in [
            ("country", &mut self.country),
            ("province", &mut self.province),
            ("locality", &mut self.locality),
            ("street_address", &mut self.street_address),
            ("postal_code", &mut self.postal_code),
            ("organization", &mut self.organization),
            ("ou", &mut self.ou),
        ] {
            let Some(values) = arguments.list(name)? else { continue };
            if values.len() > 1 || values.iter().any(|value| value.len() > MAX_PART) {
                return Err(invalid(format!(
                    "{name} must be one value of at most {MAX_PART} bytes"
                )));
            }
            *part = values;
        }
        Ok(())
    }

    /// The subject of an authority, which needs a name.
    pub(super) fn of_authority(
        name: Option<&str>,
        arguments: Arguments,
    ) -> Result<DistinguishedName, Failure> {
        // The name of an authority never becomes an alternative name.
        arguments.accept(&["exclude_cn_from_sans"]);
        match name.filter(|name| !name.is_empty()) {
            None => Err(invalid("common_name is missing")),
            Some(name) if name.len() > MAX_PART => {
                Err(invalid(format!("common_name has more than {MAX_PART} bytes")))
            }
            name => {
                let mut subject = Self::default();
                subject.update(arguments)?;
                subject.named(name)
            }
        }
    }

    /// The whole subject. A name that is too long for it is an alternative name only.
    pub(super) fn named(&self, name: Option<&str>) -> Result<DistinguishedName, Failure> {
        let mut subject = DistinguishedName::new();
        if let Some(country) = self.country.first() {
            let country = country.as_str().try_into();
            let country = country.map_err(|_| invalid("country must have letters only"))?;
            subject.push(DnType::CountryName, DnValue::PrintableString(country));
        }
        for (kind, part) in [
            (DnType::StateOrProvinceName, &self.province),
            (DnType::LocalityName, &self.locality),
            (DnType::from_oid(&STREET), &self.street_address),
            (DnType::from_oid(&POSTAL_CODE), &self.postal_code),
            (DnType::OrganizationName, &self.organization),
            (DnType::OrganizationalUnitName, &self.ou),
        ] {
            if let Some(value) = part.first() {
                subject.push(kind, text_value(value));
            }
        }
        if let Some(name) = name.filter(|name| name.len() <= MAX_PART) {
            subject.push(DnType::CommonName, text_value(name));
        }
        Ok(subject)
    }
}

/// Encodes a text as Vault does. Go compares names byte for byte, also with the renewal of Vault's authority.
fn text_value(text: &str) -> DnValue {
    text.try_into().map_or_else(|_| text.into(), DnValue::PrintableString)
}

/// The common name of a subject that someone else wrote.
pub(super) fn common_name(subject: &DistinguishedName) -> Option<&str> {
    match subject.get(&DnType::CommonName)? {
        DnValue::Utf8String(name) => Some(name),
        DnValue::PrintableString(name) => Some(name.as_str()),
        DnValue::Ia5String(name) => Some(name.as_str()),
        _ => None,
    }
}

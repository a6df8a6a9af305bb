//! Roles: which certificates a caller gets.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::authority::DEFAULT;
use super::issuers::is_name;
use super::keys::read_signature_bits;
use super::subject::Subject;
use super::usage::Usage;
use super::validity::{DateBound, EARLY_SECONDS};
use crate::arguments::Arguments;
use crate::failure::{invalid, missing};
use crate::limits::{MAX_CERTIFICATE_SECONDS, MAX_ROLE_DOMAINS};
use crate::networks::Networks;
use crate::rows::{Name, SealedTable, sealed};
use crate::{Failure, Reply, Rows};

pub(super) const ROLES: SealedTable<Name, Role> = sealed("pki_roles", "__secrets:pki/role/{}/{}");

/// A role. Its fields have the names of Vault, and its row is what a caller reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    pub(super) allowed_domains: Vec<String>,
    pub(super) allow_any_name: bool,
    pub(super) allow_bare_domains: bool,
    pub(super) allow_glob_domains: bool,
    pub(super) allow_ip_sans: bool,
    pub(super) allow_localhost: bool,
    pub(super) allow_subdomains: bool,
    pub(super) allow_wildcard_certificates: bool,
    pub(super) allowed_ip_sans_cidr: Networks,
    /// Patterns in which `*` stands for any text.
    pub(super) allowed_uri_sans: Vec<String>,
    pub(super) issuer_ref: String,
    pub(super) signature_bits: u64,
    /// Without effect, like the next two. Terraform compares them with what it has written.
    pub(super) generate_lease: bool,
    pub(super) basic_constraints_valid_for_non_ca: bool,
    pub(super) serial_number_source: String,
    pub(super) enforce_hostnames: bool,
    /// The kinds of common names: `hostname`, and perhaps `email`.
    pub(super) cn_validations: Vec<String>,
    pub(super) require_cn: bool,
    pub(super) use_csr_common_name: bool,
    pub(super) use_csr_sans: bool,
    /// Do not store certificates. They cannot be listed or revoked.
    pub(super) no_store: bool,
    /// `any`, or what keys must be: `ec`, `ed25519` or `rsa`.
    pub(super) key_type: String,
    /// The size of new keys, and the least size of the key in a signing request.
    pub(super) key_bits: u64,
    /// Seconds; 0 for the default.
    pub(super) ttl: u64,
    /// Seconds; 0 for the default.
    pub(super) max_ttl: u64,
    /// The date at which its certificates end, or empty.
    pub(super) not_after: String,
    pub(super) not_after_bound: DateBound,
    /// Seconds by which a certificate begins before it is issued.
    pub(super) not_before_duration: u64,
    #[serde(flatten)]
    pub(super) usage: Usage,
    #[serde(flatten)]
    pub(super) subject: Subject,
}

impl Default for Role {
    fn default() -> Self {
        Self {
            allowed_domains: Vec::new(),
            allow_any_name: false,
            allow_bare_domains: false,
            allow_glob_domains: false,
            allow_ip_sans: true,
            allow_localhost: true,
            allow_subdomains: false,
            allow_wildcard_certificates: true,
            allowed_ip_sans_cidr: Networks::default(),
            allowed_uri_sans: Vec::new(),
            issuer_ref: DEFAULT.to_owned(),
            signature_bits: 0,
            generate_lease: false,
            basic_constraints_valid_for_non_ca: false,
            serial_number_source: "json-csr".to_owned(),
            enforce_hostnames: true,
            cn_validations: vec!["email".to_owned(), "hostname".to_owned()],
            require_cn: true,
            use_csr_common_name: true,
            use_csr_sans: true,
            no_store: false,
            key_type: "any".to_owned(),
            key_bits: 0,
            ttl: 0,
            max_ttl: 0,
            not_after: String::new(),
            not_after_bound: DateBound::default(),
            not_before_duration: EARLY_SECONDS,
            usage: Usage::default(),
            subject: Subject::default(),
        }
    }
}

impl Role {
    /// Takes over the arguments that are given.
    fn update(&mut self, arguments: Arguments) -> Result<(), Failure> {
        if let Some(domains) = arguments.list("allowed_domains")? {
            if domains.len() > MAX_ROLE_DOMAINS {
                return Err(invalid(format!("a role has at most {MAX_ROLE_DOMAINS} domains")));
            }
            self.allowed_domains =
                domains.iter().map(|domain| domain.to_ascii_lowercase()).collect();
        }
        for (name, flag) in [
            ("allow_any_name", &mut self.allow_any_name),
            ("allow_bare_domains", &mut self.allow_bare_domains),
            ("allow_glob_domains", &mut self.allow_glob_domains),
            ("allow_ip_sans", &mut self.allow_ip_sans),
            ("allow_localhost", &mut self.allow_localhost),
            ("allow_subdomains", &mut self.allow_subdomains),
            ("allow_wildcard_certificates", &mut self.allow_wildcard_certificates),
            ("enforce_hostnames", &mut self.enforce_hostnames),
            ("require_cn", &mut self.require_cn),
            ("use_csr_common_name", &mut self.use_csr_common_name),
            ("use_csr_sans", &mut self.use_csr_sans),
            ("no_store", &mut self.no_store),
            ("generate_lease", &mut self.generate_lease),
            // Each certificate says that it is no authority.
            ("basic_constraints_valid_for_non_ca", &mut self.basic_constraints_valid_for_non_ca),
        ] {
            *flag = arguments.flag(name)?.unwrap_or(*flag);
        }
        if let Some(networks) = Networks::read(arguments, "allowed_ip_sans_cidr")? {
            self.allowed_ip_sans_cidr = networks;
        }
        if let Some(patterns) = arguments.list("allowed_uri_sans")? {
            if patterns.len() > MAX_ROLE_DOMAINS {
                return Err(invalid(format!(
                    "a role has at most {MAX_ROLE_DOMAINS} allowed_uri_sans"
                )));
            }
            self.allowed_uri_sans = patterns;
        }
        arguments.only("cn_validations", &["email,hostname", "hostname,email", "hostname"])?;
        if arguments.is_set("cn_validations") {
            let kinds = arguments.list("cn_validations")?.unwrap_or_default();
            self.cn_validations = kinds.iter().map(|kind| kind.to_ascii_lowercase()).collect();
        }
        arguments.ignore(&["generate_lease", "no_store_metadata"]);
        self.update_signature(arguments)?;
        self.update_times(arguments)?;
        self.update_key(arguments)?;
        self.usage.update(arguments)?;
        self.subject.update(arguments)
    }

    fn update_signature(&mut self, arguments: Arguments) -> Result<(), Failure> {
        // A subject never has a serial number, wherever it would come from.
        arguments.only("serial_number_source", &["json-csr", "json"])?;
        for (name, own) in [
            ("issuer_ref", &mut self.issuer_ref),
            ("serial_number_source", &mut self.serial_number_source),
        ] {
            if let Some(text) = arguments.text(name)?.filter(|text| !text.is_empty()) {
                text.clone_into(own);
            }
        }
        self.signature_bits = read_signature_bits(arguments)?.unwrap_or(self.signature_bits);
        Ok(())
    }

    fn update_times(&mut self, arguments: Arguments) -> Result<(), Failure> {
        if let Some(bound) = arguments.value("not_after_bound").filter(|bound| *bound != "") {
            let wrong =
                |_| invalid("unsupported not_after_bound: use permit, ttl-limited or forbid");
            self.not_after_bound = DateBound::deserialize(bound).map_err(wrong)?;
        }
        // The argument `not_before` is always rejected.
        arguments.only("not_before_bound", &["forbid", "permit"])?;
        arguments.date("not_after")?;
        if let Some(date) = arguments.text("not_after")? {
            date.clone_into(&mut self.not_after);
        }
        for (name, seconds) in [
            ("ttl", &mut self.ttl),
            ("max_ttl", &mut self.max_ttl),
            ("not_before_duration", &mut self.not_before_duration),
        ] {
            *seconds = arguments.seconds(name)?.unwrap_or(*seconds);
            if *seconds > MAX_CERTIFICATE_SECONDS {
                let days = MAX_CERTIFICATE_SECONDS / 86_400;
                return Err(invalid(format!("{name} must be at most {days} days")));
            }
        }
        if self.max_ttl > 0 && self.ttl > self.max_ttl {
            return Err(invalid("\"ttl\" value must be less than \"max_ttl\" value"));
        }
        Ok(())
    }

    fn update_key(&mut self, arguments: Arguments) -> Result<(), Failure> {
        if let Some(kind) = arguments.text("key_type")?.filter(|kind| !kind.is_empty()) {
            if !["any", "ec", "ed25519", "rsa"].contains(&kind) {
                let text = "use any, ec, ed25519 or rsa";
                return Err(invalid(format!("unknown key type {kind:?}: {text}")));
            }
            kind.clone_into(&mut self.key_type);
        } else if self.key_type == "any" && arguments.is_set("key_bits") {
            // Vault's default type.
            "rsa".clone_into(&mut self.key_type);
        }
        self.key_bits = arguments.number("key_bits")?.unwrap_or(self.key_bits);
        match (self.key_type.as_str(), self.key_bits) {
            (_, 0) | ("ed25519", _) | ("ec", 256 | 384) | ("rsa", 2_048..=8_192) => Ok(()),
            // Terraform sends it by default, and no request with a smaller RSA key is valid.
            ("any", 2_048) => Ok(()),
            ("any", _) => Err(invalid("key_bits needs a key_type: use ec or rsa")),
            _ => Err(invalid(
                "unsupported key_bits: use 256 or 384 for ec, and 2048 to 8192 for rsa",
            )),
        }
    }
}

/// Reads a role that a caller wants to use.
pub(super) async fn load(rows: &Rows, name: &str) -> Result<Role, Failure> {
    let role = rows.get(&ROLES, &rows.name(name)).await?;
    role.ok_or_else(|| invalid(format!("unknown role: {name}")))
}

pub(super) async fn show(rows: &Rows, name: &str) -> Result<Reply, Failure> {
    let role = rows.get(&ROLES, &rows.name(name)).await?.ok_or_else(missing)?;
    let mut shown = json!(role);
    // Settings that have one value here. Terraform's provider needs them.
    for name in
        ["allowed_other_sans", "allowed_serial_numbers", "allowed_user_ids", "policy_identifiers"]
    {
        shown[name] = json!([]);
    }
    for name in [
        "allow_token_displayname",
        "allowed_domains_template",
        "allowed_uri_sans_template",
        "use_pss",
    ] {
        shown[name] = json!(false);
    }
    shown["key_usage"] = json!(role.usage.key_usage(matches!(&*role.key_type, "rsa" | "any")));
    Ok(Reply::Data(shown))
}

/// Creates or replaces a role, or changes some fields of it.
pub(super) async fn write(
    rows: &Rows,
    name: &str,
    arguments: Arguments<'_>,
    is_patch: bool,
) -> Result<Reply, Failure> {
    if name.is_empty() || !is_name(name) {
        return Err(invalid("a role's name has letters, digits, '_', '-' and '.'"));
    }
    let row = &rows.name(name);
    rows.update(|txn| async move {
        let mut role = if is_patch {
            txn.get(&ROLES, row).await?.ok_or_else(missing)?
        } else {
            Role::default()
        };
        role.update(arguments)?;
        txn.set(&ROLES, row, &role).map(|()| Reply::Done)
    })
    .await
}

pub(super) async fn delete(rows: &Rows, name: &str) -> Result<Reply, Failure> {
    rows.delete(&ROLES, &rows.name(name)).await.map(|()| Reply::Done)
}

//! Lists what a Vault has: the items that move, and a next step for each thing that Vault keeps to itself.

use aspen_command::{Exit, Failure};
use aspen_secrets_commands::secrets_call::Secrets;
use serde_json::Value;

use super::authority;
use super::item::{Item, Kind, different_settings, engine};
use super::pki::check_same_root;
use super::report::{Report, quoted};
use super::side::{Side, fields, pick, text, texts};
use crate::limits::MAX_VAULT_ITEMS;

pub(super) const POLICIES: &str = "sys/policies/acl/";
/// Policies that only Vault's own code uses.
const BUILT_IN: [&str; 3] = ["root", "response-wrapping", "default-ceiling"];

pub(super) struct Survey<'s> {
    pub(super) source: Side<'s>,
    pub(super) cluster: &'s Secrets<'s>,
    pub(super) report: &'s mut Report,
    pub(super) items: Vec<Item>,
}

impl Survey<'_> {
    /// All items, in the order in which they move.
    pub(super) async fn run(mut self) -> Result<Vec<Item>, Failure> {
        for name in self.source.list(POLICIES).await? {
            if !BUILT_IN.contains(&name.as_str()) {
                self.add(Kind::Policy, POLICIES, &name);
            }
        }
        for (list, prefix) in [("sys/mounts", ""), ("sys/auth", "auth/")] {
            for (path, about) in fields(&self.source.read(list).await?) {
                let mount = format!("{prefix}{path}");
                let listed = if prefix.is_empty() {
                    self.engine(&mount, about).await
                } else {
                    self.login(&mount, about).await
                };
                match listed {
                    Err(failure) if failure.exit != Exit::NotConnected => {
                        self.report.problem(&mount, failure.message);
                    }
                    listed => listed?,
                }
            }
        }
        self.items.sort();
        Ok(self.items)
    }

    fn add(&mut self, kind: Kind, mount: &str, name: &str) {
        self.items.push(Item { kind, mount: mount.to_owned(), name: name.to_owned() });
    }

    /// Adds each name in a folder of a mount, and returns their paths.
    async fn add_all(
        &mut self,
        kind: Kind,
        mount: &str,
        folder: &str,
    ) -> Result<Vec<String>, Failure> {
        let names = self.source.list(&format!("{mount}{folder}")).await?;
        names.iter().for_each(|name| self.add(kind, mount, &format!("{folder}/{name}")));
        Ok(names.iter().map(|name| format!("{mount}{folder}/{name}")).collect())
    }

    async fn engine(&mut self, mount: &str, about: &Value) -> Result<(), Failure> {
        if engine(about).0 == "pki" {
            check_same_root(self.source, self.cluster, mount).await?;
        }
        if ["kv", "transit", "pki"].contains(&engine(about).0) {
            self.add(Kind::Mount, mount, "");
        }
        if mount == "secret/" {
            let why = "The cluster's role developer reads and writes this mount, and viewer lists it. Check their policies";
            self.report.step(mount, why, ["aspen secret policy show aspen-developer".to_owned()]);
        }
        match engine(about) {
            ("kv", Some("2")) => {
                self.add(Kind::Retention, mount, "config");
                self.secrets(Kind::Secret, mount, "metadata/").await?;
            }
            ("kv", _) => self.secrets(Kind::PlainSecret, mount, "").await?,
            ("transit", _) => self.keys(mount).await?,
            ("pki", _) => self.authorities(mount).await?,
            ("identity", _) => self.identities().await?,
            ("system" | "cubbyhole" | "agent_registry", _) => {}
            (other, _) => self.report.step(
                mount,
                format!("Aspen has no {other} engine. Keep Vault for it"),
                [],
            ),
        }
        Ok(())
    }

    async fn secrets(&mut self, kind: Kind, mount: &str, top: &str) -> Result<(), Failure> {
        let mut folders = vec![String::new()];
        while let Some(folder) = folders.pop() {
            let path = format!("{mount}{top}{folder}");
            let names = match self.source.list(&path).await {
                Err(failure) if failure.exit == Exit::Denied => {
                    self.report.problem(&path, failure.message);
                    continue;
                }
                names => names?,
            };
            for name in names.iter().map(|name| format!("{folder}{name}")) {
                if name.ends_with('/') { folders.push(name) } else { self.add(kind, mount, &name) }
            }
            if self.items.len() + folders.len() > MAX_VAULT_ITEMS {
                return Err(Failure::other(format!(
                    "an import takes at most {MAX_VAULT_ITEMS} secrets"
                )));
            }
        }
        Ok(())
    }

    async fn keys(&mut self, mount: &str) -> Result<(), Failure> {
        self.add(Kind::Settings, mount, "config/keys");
        for name in self.source.list(&format!("{mount}keys")).await? {
            let path = format!("{mount}keys/{name}");
            let key = self.source.read(&path).await?;
            let configure = |setting: &str| {
                [format!("old write {} {setting}", quoted(&format!("{path}/config")))]
            };
            if key["exportable"] != true {
                let why = "The key is not exportable. Allow that for good, also in Terraform's files, and repeat the import";
                self.report.step(&path, why, configure("exportable=true"));
                continue;
            }
            self.add(Kind::Key, mount, &name);
            let oldest = key["min_available_version"].as_u64().unwrap_or_default().max(1);
            if key["min_decryption_version"].as_u64().is_some_and(|least| least > oldest) {
                let why = "Disabled versions stay in Vault. If you need them, enable them and repeat the import";
                self.report.step(
                    &path,
                    why,
                    configure(&format!("min_decryption_version={oldest}")),
                );
            }
        }
        Ok(())
    }

    async fn authorities(&mut self, mount: &str) -> Result<(), Failure> {
        let issuers = self.source.list(&format!("{mount}issuers")).await?;
        issuers.iter().for_each(|id| self.add(Kind::Issuer, mount, id));
        self.add(Kind::Settings, mount, "config/urls");
        self.add(Kind::Settings, mount, "config/crl");
        let roles = self.add_all(Kind::Role, mount, "roles").await?;
        if self.source.read(&format!("{mount}config/acme")).await?["enabled"] == true {
            let why = "ACME accounts stay in Vault. Enable ACME for a role, and give clients the new directory";
            self.report.step(&format!("{mount}config/acme"), why, []);
        }
        if issuers.is_empty() {
            return Ok(());
        }
        self.add(Kind::Revocations, mount, "certs/revoked");
        authority::steps(self.source, self.cluster, mount, &roles, self.report).await
    }

    async fn identities(&mut self) -> Result<(), Failure> {
        for kind in ["group", "entity"] {
            for id in self.source.list(&format!("identity/{kind}/id")).await? {
                let found = self.source.read(&format!("identity/{kind}/id/{id}")).await?;
                let path = format!("identity/{kind}/name/{}", text(&found["name"]));
                let policies = texts(&found["policies"]).join(", ");
                if found["disabled"] == true {
                    self.report.step(&path, "Aspen has no entities, so this disabled one can log in again. Restrict its role", []);
                } else if !policies.is_empty() {
                    let why = format!(
                        "Aspen has no groups and entities. Give its policies ({policies}) to a login role"
                    );
                    self.report.step(&path, why, []);
                }
            }
        }
        Ok(())
    }

    async fn login(&mut self, mount: &str, about: &Value) -> Result<(), Failure> {
        match engine(about).0 {
            "token" => { self.add(Kind::Mount, mount, "");
                self.add_all(Kind::Role, mount, "roles").await?;
                let why = "Vault keeps its tokens. Programs log in again; give the others a new token";
                self.report.step(mount, why, ["vault token create -orphan -period=768h -policy=\"$POLICY\"".to_owned()]);
            }
            "approle" => {
                self.add(Kind::Mount, mount, "");
                for role in self.add_all(Kind::AppRole, mount, "role").await? {
                    let ids = format!("{role}/secret-id");
                    let old = self.source.list(&ids).await?.len();
                    let own = Side::Cluster(self.cluster).list(&ids).await?.len();
                    if old + own > 0 {
                        let why = format!(
                            "Vault keeps its secret IDs, so they are not compared: it has {old}, and the cluster {own}. \
                             Register those in use, and destroy here what you destroy there"
                        );
                        let path = quoted(&format!("{role}/custom-secret-id"));
                        self.report.step(&role, why, [format!("vault write {path} secret_id=\"$SECRET_ID\"")]);
                    }
                }
            }
            "jwt" | "oidc" | "kubernetes" => {
                self.add(Kind::Mount, mount, "");
                self.login_settings(mount).await?;
                self.add_all(Kind::Role, mount, "role").await?;
            }
            other => self.report.step(mount, format!("Aspen has no {other} login. Use OIDC for people, and AppRole or JWT for programs"), []),
        }
        Ok(())
    }

    async fn login_settings(&mut self, mount: &str) -> Result<(), Failure> {
        let path = format!("{mount}config");
        let settings = self.source.read(&path).await?;
        let hidden = if settings["token_reviewer_jwt_set"] == true {
            "token_reviewer_jwt"
        } else if !text(&settings["oidc_client_id"]).is_empty() {
            "oidc_client_secret"
        } else {
            self.add(Kind::Settings, mount, "config");
            return Ok(());
        };
        let own = Side::Cluster(self.cluster).read(&path).await?;
        // The same Kubernetes may have another address from here.
        let server = if text(&settings["kubernetes_ca_cert"]).is_empty() {
            "kubernetes_host"
        } else {
            "kubernetes_ca_cert"
        };
        if let Some(what) =
            different_settings(&pick(&settings, &[server, "oidc_discovery_url"]), &own)
        {
            return Err(Failure::other(format!(
                "the cluster's mount has another {what}, so its roles would let others in"
            )));
        }
        let differences = different_settings(&settings, &own)
            .map(|what| format!("The cluster has another {what}. "));
        if own.is_null() || differences.is_some() {
            let shown = quoted(&path);
            let variable = hidden.to_uppercase();
            let command = format!(
                "old read -format=json -field=data {shown} | vault write {shown} - {hidden}=\"${variable}\""
            );
            self.report.step(
                &path,
                format!(
                    "{}Vault keeps {hidden}. Copy the settings, and add it",
                    differences.unwrap_or_default()
                ),
                [command],
            );
        }
        Ok(())
    }
}

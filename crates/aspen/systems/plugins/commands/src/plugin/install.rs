//! The `aspen plugin install` command: checks a module, its manifest and its signature locally, then stores and
//! installs them.
//!
//! Invariants: what the cluster would refuse is refused before the module is sent; a signature is sent only if
//! it covers the manifest that is installed.

use std::io::{Cursor, ErrorKind, Read};
use std::path::{Path, PathBuf};

use aspen_api::cluster::Ping;
use aspen_blobs::{BlobsError, Hold, Rights as BlobRights, RowBlobs, with_blobs};
use aspen_client::Client;
use aspen_command::{Exit, Failure, Outcome, input};
use aspen_plugin_api::requests::{InstallPlugin, ListAuthors, MODULE_BLOB_NAME, PluginInstalled};
use aspen_plugin_api::{
    BadSignature, InstalledManifest, Manifest, Rights, SIGNATURE_SUFFIX, Signature, module_hash,
};
use aspen_plugin_module::inspect;
use bytes::Bytes;
use clap::Args;
use net_blobs::limits::MAX_BLOB_REPLICAS;
use net_blobs::{BlobError, BlobHash, Blobs, KeepOptions};
use net_commands::input::{parse_bytes, parse_seconds};
use net_types::limits::MAX_WASM_MODULE_BYTES;
use serde_json::json;

use super::{Wait, keys, nodes, noted, texts};

/// The manifest that lies beside the source of a plugin.
const NEAR: &str = "plugin.json";

/// What is installed, and how.
#[derive(Debug, Args)]
pub(crate) struct Install {
    /// The module, a .wasm file.
    module: PathBuf,
    /// The manifest [default: plugin.json in this folder, or the manifest in the module]
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
    #[command(flatten)]
    fields: Fields,
    /// Give a new version the permissions that it asks for.
    #[arg(long)]
    approve: bool,
    /// Install it only if an author has signed it whom the cluster trusts.
    #[arg(long)]
    verify_signature: bool,
    /// Install it even if plugins that it needs are missing, or if it needs newer nodes.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    wait: Wait,
}

/// Fields that override the manifest.
#[derive(Clone, Debug, Default, Args)]
struct Fields {
    /// Install it under this name.
    #[arg(long)]
    name: Option<String>,
    /// The requests that it handles, such as Ping,ReadKey,custom:stats.
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    handles: Option<Vec<String>>,
    /// Its priority among plugins, 900 to 999; lower numbers start first.
    #[arg(long)]
    priority: Option<u32>,
    /// Units of computation for each call, about one for each instruction.
    #[arg(long, value_name = "UNITS")]
    fuel_limit: Option<u64>,
    /// Memory of each instance.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    memory_limit: Option<u64>,
    /// Time for each call.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    execution_timeout: Option<u64>,
    /// Prefixes of its keys, each with : or / at its end.
    #[arg(long, value_name = "PREFIX,..", value_delimiter = ',')]
    kv_prefixes: Option<Vec<String>>,
    /// What it is for.
    #[arg(long)]
    description: Option<String>,
    /// Who wrote it.
    #[arg(long)]
    author: Option<String>,
    /// Words to find it by.
    #[arg(long, value_name = "TAG,..", value_delimiter = ',')]
    tags: Option<Vec<String>>,
    /// The lowest version of the host's functions that it works with.
    #[arg(long, value_name = "VERSION")]
    min_api_version: Option<String>,
}

/// A module that can be sent, with what is said about it.
#[derive(Debug)]
struct Package {
    module: Bytes,
    /// Without the hash of its blob, which is known once it is stored.
    version: InstalledManifest,
    notes: Vec<String>,
}

impl Fields {
    /// Replaces fields of a manifest. Without a manifest, name and handles are needed.
    fn apply(self, base: Option<&Manifest>) -> Result<Manifest, Failure> {
        let mut new = match (base, &self.name, &self.handles) {
            (Some(base), _, _) => base.clone(),
            (None, Some(name), Some(handles)) => {
                let json = json!({ "name": name, "handles": handles }).to_string();
                Manifest::parse(&json).map_err(|error| Failure::usage(error.to_string()))?.0
            }
            (None, _, _) => {
                return Err(Failure::usage(
                    "the module has no manifest: name one with --manifest, or use --name and --handles",
                ));
            }
        };
        fn set<T>(field: &mut T, value: Option<T>) {
            value.into_iter().for_each(|value| *field = value);
        }
        set(&mut new.name, self.name);
        set(&mut new.handles, self.handles);
        set(&mut new.priority, self.priority);
        set(&mut new.kv_prefixes, self.kv_prefixes);
        set(&mut new.tags, self.tags);
        set(&mut new.fuel_limit, self.fuel_limit.map(Some));
        set(&mut new.memory_limit, self.memory_limit.map(Some));
        set(&mut new.execution_timeout_secs, self.execution_timeout.map(Some));
        set(&mut new.description, self.description.map(Some));
        set(&mut new.author, self.author.map(Some));
        set(&mut new.min_api_version, self.min_api_version.map(Some));
        Ok(new)
    }
}

/// A manifest in a file, and a remark about fields that have no meaning.
fn read_manifest(path: &Path) -> Result<(Manifest, Option<String>), Failure> {
    parse_manifest(&path.display().to_string(), &input::document(path)?)
}

fn parse_manifest(of: &str, text: &str) -> Result<(Manifest, Option<String>), Failure> {
    let (manifest, unknown) = Manifest::parse(text).map_err(|error| {
        Failure::usage(format!(
            "{of} is no manifest of a plugin: {error}; name another file with --manifest"
        ))
    })?;
    let remark = format!("{of} has fields that are ignored: {}", unknown.join(", "));
    Ok((manifest, (!unknown.is_empty()).then_some(remark)))
}

/// The signature beside a module, if there is one.
fn read_signature(module: &Path) -> Result<Option<Signature>, Failure> {
    let path = PathBuf::from(
        [module.as_os_str(), SIGNATURE_SUFFIX.as_ref()].into_iter().collect::<std::ffi::OsString>(),
    );
    let text = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| {
            Failure::usage(format!("cannot read the signature {}: {error}", path.display()))
        })?,
    };
    serde_json::from_str(&text).map(Some).map_err(|error| {
        let path = path.display();
        Failure::usage(format!(
            "{path} is no signature: {error}; sign the plugin again, or remove the file"
        ))
    })
}

impl Install {
    /// Refuses a module or manifest that no cluster would take.
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.package().map(drop)
    }

    /// Reads the module, the manifest and the signature, and checks that they belong together.
    fn package(&self) -> Result<Package, Failure> {
        let mut module = Vec::new();
        let read = input::open(&self.module)?
            .take(MAX_WASM_MODULE_BYTES as u64 + 1)
            .read_to_end(&mut module);
        let shown = self.module.display();
        read.map_err(|error| Failure::usage(format!("cannot read {shown}: {error}")))?;
        let info = inspect(&module).map_err(|problems| {
            Failure::usage(format!("{shown} is no plugin: {}", problems.join("\n")))
        })?;
        let own =
            info.manifest.map(|text| parse_manifest(&shown.to_string(), &text)).transpose()?;
        let own = own.map(|(own, _)| own);
        let (base, remark) = self.base(own.as_ref())?;
        let manifest = self.fields.clone().apply(base.as_ref())?;
        let problems = manifest.problems();
        if !problems.is_empty() {
            return Err(Failure::usage(format!("invalid manifest:\n{}", problems.join("\n"))));
        }
        if let Some(own) = &own {
            check_built(own, &manifest)?;
        }
        let guest = own.or(base.clone()).map(|guest| guest.name);
        let guest_name = guest.filter(|name| *name != manifest.name);
        let mut notes = Vec::from_iter(remark);
        // The plugin may have another name here. Nodes know the signed name.
        let is_signed =
            |base: &Manifest| Manifest { name: base.name.clone(), ..manifest.clone() } == *base;
        let signature = match read_signature(&self.module)? {
            Some(_) if !base.as_ref().is_some_and(is_signed) => {
                notes.push(
                    "options change what was signed, so the signature is left out".to_owned(),
                );
                None
            }
            signature => signature,
        };
        let wasm_hash = module_hash(&module);
        let blob = String::new();
        let version =
            InstalledManifest { manifest, wasm_hash, blob, enabled: true, guest_name, signature };
        version.check_signature().map_err(|error| {
            let code = match error {
                BadSignature::OtherModule => "HASH_MISMATCH",
                BadSignature::Invalid => "SIGNATURE_INVALID",
            };
            untrusted(code, error.to_string())
        })?;
        if self.verify_signature && version.signature.is_none() {
            let text = format!("{shown} is not signed; sign it with \"cargo aspen-plugin sign\"");
            return Err(untrusted("SIGNER_UNTRUSTED", notes.pop().unwrap_or(text)));
        }
        Ok(Package { module: module.into(), version, notes })
    }

    /// The manifest before options change it, and a remark about it.
    fn base(&self, own: Option<&Manifest>) -> Result<(Option<Manifest>, Option<String>), Failure> {
        let some = |(manifest, remark)| (Some(manifest), remark);
        if let Some(path) = &self.manifest {
            return read_manifest(path).map(some);
        }
        let near = Path::new(NEAR);
        let near = near.exists().then(|| read_manifest(near)).transpose()?;
        // This may be the folder of another plugin.
        let near = near.filter(|(near, _)| own.is_none_or(|own| own.name == near.name));
        Ok(near.map_or((own.cloned(), None), some))
    }
}

/// Refuses a manifest that nodes would find to be that of another module.
fn check_built(own: &Manifest, manifest: &Manifest) -> Result<(), Failure> {
    if own.version != manifest.version {
        return Err(Failure::usage(format!(
            "the module has version {}, and the manifest {}; build the module again",
            own.version, manifest.version
        )));
    }
    match manifest.handles.iter().find(|handle| !own.handles.contains(handle)) {
        Some(handle) => Err(Failure::usage(format!(
            "the module does not handle {handle}; it handles {}",
            own.handles.join(", ")
        ))),
        None => Ok(()),
    }
}

fn untrusted(code: &'static str, message: String) -> Failure {
    Failure { exit: Exit::Denied, code, message }
}

pub(super) async fn run(client: &Client, install: Install) -> Result<Outcome, Failure> {
    let Package { module, mut version, notes } = install.package()?;
    if let Some(signature) = version.signature.as_ref().filter(|_| install.verify_signature) {
        let key = &signature.author_pubkey;
        let authors = client.send(ListAuthors {}).await?.authors;
        if !authors.iter().any(|author| author.key == *key) {
            let text = format!(
                "the cluster does not trust {key}, who has signed the plugin; add the key with \"aspen \
                 plugin key create\""
            );
            return Err(untrusted("SIGNER_UNTRUSTED", text));
        }
    }
    let name = version.manifest.name.clone();
    let request = |version: &InstalledManifest, is_check_only| InstallPlugin {
        manifest: json!(version).to_string(),
        is_forced: install.force,
        is_approved: install.approve,
        is_check_only,
    };
    client.send(request(&version, true)).await?;
    // The plugin may write keys as soon as it runs.
    let foreign = keys::present(client, &version.manifest).await?;
    let (blob, hold) = store(client, module).await?;
    version.blob = blob.to_string();
    let installed = client.send(request(&version, false)).await?;
    hold.end().await;
    let warnings = texts(&installed.warnings).into_iter().map(str::to_owned);
    let notes = notes.into_iter().chain(foreign).chain(warnings);
    let outcome = noted(told(&version, &installed), notes);
    if installed.asked.is_empty() {
        nodes::finish(client, Some(&name), install.wait, outcome).await
    } else {
        Ok(outcome)
    }
}

/// What became of the version.
fn told(version: &InstalledManifest, installed: &PluginInstalled) -> Outcome {
    let InstalledManifest { manifest, wasm_hash, .. } = version;
    let name = &manifest.name;
    let number = &manifest.version;
    let asked = texts(&installed.asked);
    let granted = Rights::default().missing(&manifest.rights());
    let json = json!({
        "status": if asked.is_empty() { "installed" } else { "pending" },
        "name": name,
        "version": number,
        "wasm_hash": wasm_hash,
        "permissions": granted,
        "asked": asked,
    });
    if asked.is_empty() {
        Outcome::new(
            json,
            format!("installed {name} {number}\npermissions\t{}", granted.join(", ")),
        )
    } else {
        let text = format!(
            "{name} {number} asks for more than was granted: {}\nThe present version keeps running. To accept: \
                 aspen plugin approve {name}",
            asked.join(", ")
        );
        Outcome::new(json, text).negative()
    }
}

/// Stores a module on all members that can be reached, so that each can start it without others.
async fn store(client: &Client, module: Bytes) -> Result<(BlobHash, Hold), Failure> {
    let answers = nodes::ask_all(client, |_| Ping {}).await?;
    let reached = answers.values().filter(|answer| answer.is_ok()).count();
    let everywhere =
        KeepOptions { name: MODULE_BLOB_NAME.to_owned(), replicas: reached.min(MAX_BLOB_REPLICAS) };
    let put = async |options: &KeepOptions| {
        let put = async |blobs: Blobs| {
            RowBlobs::of_client(client, &blobs).put(Cursor::new(module.clone()), options).await
        };
        with_blobs(client, BlobRights::Write, put).await
    };
    let stored = match put(&everywhere).await {
        // A member is offline now. It fetches the module from the other members later.
        Err(BlobsError::Blob(BlobError::TooFewReplicas { .. })) => {
            put(&KeepOptions::named(&everywhere.name)).await
        }
        stored => stored,
    };
    let (stored, hold) = stored?;
    Ok((stored.hash, hold))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use net_crypto::EntityKeypair;
    use tempfile::TempDir;

    use super::*;

    const MANIFEST: &str = r#"{"name":"a","version":"1.2.0","handles":["Ping","ReadKey"]}"#;

    /// A module with all that a plugin needs, and a manifest if there is one.
    fn module(manifest: Option<&str>) -> Vec<u8> {
        let mut module = b"\0asm\x01\0\0\0".to_vec();
        let mut section = |id: u8, content: &[u8]| {
            module.extend([id, content.len() as u8]);
            module.extend(content);
        };
        section(1, b"\x01\x60\0\0");
        section(3, b"\x01\0");
        let names = ["aspen_abi_version", "aspen_reserve", "plugin_info", "handle_request"];
        let exports = names.map(|name| [&[name.len() as u8], name.as_bytes(), b"\0\0"].concat());
        section(7, &[&[4], &exports.concat()[..]].concat());
        section(10, b"\x01\x02\0\x0b");
        if let Some(manifest) = manifest {
            section(0, &[b"\x0easpen-manifest", manifest.as_bytes()].concat());
        }
        module
    }

    #[derive(clap::Parser)]
    struct Typed {
        #[command(flatten)]
        install: Install,
    }

    fn package(folder: &TempDir, more: &[&str]) -> Result<Package, Failure> {
        let module = folder.path().join("a.wasm").display().to_string();
        let words = ["install", &module].into_iter().chain(more.iter().copied());
        let typed = <Typed as clap::Parser>::try_parse_from(words).unwrap();
        typed.install.package()
    }

    fn folder(manifest: Option<&str>) -> TempDir {
        let folder = TempDir::new().unwrap();
        std::fs::write(folder.path().join("a.wasm"), module(manifest)).unwrap();
        folder
    }

    #[test]
    fn the_module_brings_its_manifest_and_options_change_it() {
        let folder = folder(Some(MANIFEST));
        let found = package(&folder, &[]).unwrap().version;
        assert_eq!((&found.manifest.version[..], found.guest_name), ("1.2.0", None));
        let options = [
            "--name",
            "b",
            "--kv-prefixes",
            "b:,c:",
            "--handles",
            "Ping",
            "--execution-timeout",
            "5s",
        ];
        let found = package(&folder, &options).unwrap().version;
        assert_eq!((&found.manifest.name[..], found.guest_name.as_deref()), ("b", Some("a")));
        assert_eq!(found.manifest.kv_prefixes, ["b:", "c:"]);
        assert_eq!(
            (found.manifest.handles, found.manifest.execution_timeout_secs),
            (vec!["Ping".into()], Some(5))
        );
        let other = package(&folder, &["--handles", "WriteKey"]).unwrap_err();
        assert!(other.message.contains("does not handle WriteKey"), "{other:?}");
        let wrong = package(&folder, &["--priority", "5", "--kv-prefixes", "b"]).unwrap_err();
        assert!(
            wrong.message.contains("priority") && wrong.message.contains("kv_prefixes"),
            "{wrong:?}"
        );
    }

    #[test]
    fn a_module_without_a_manifest_needs_one() {
        let folder = folder(None);
        let missing = package(&folder, &["--name", "a"]).unwrap_err();
        assert!(missing.message.contains("--handles"), "{missing:?}");
        assert!(package(&folder, &["--name", "a", "--handles", "Ping"]).is_ok());
        let file = folder.path().join("other.json");
        std::fs::write(&file, MANIFEST.replace('}', r#","color":1}"#)).unwrap();
        let found = package(&folder, &["--manifest", file.to_str().unwrap()]).unwrap();
        assert!(found.notes[0].ends_with("ignored: color"), "{:?}", found.notes);
        std::fs::write(folder.path().join("a.wasm"), &module(None)[..40]).unwrap();
        assert!(package(&folder, &[]).unwrap_err().message.contains("is no plugin"));
    }

    #[test]
    fn a_signature_covers_what_is_installed_or_is_left_out() {
        let folder = folder(Some(MANIFEST));
        let file = folder.path().join("a.wasm.sig");
        let author = EntityKeypair::from_seed([7; 32]);
        let manifest = Manifest::parse(MANIFEST).unwrap().0;
        let signature = Signature::new(&author, &module(Some(MANIFEST)), &manifest, 1);
        let unsigned = package(&folder, &["--verify-signature"]).unwrap_err();
        assert_eq!((unsigned.exit, unsigned.code), (Exit::Denied, "SIGNER_UNTRUSTED"));
        std::fs::write(&file, json!(signature).to_string()).unwrap();
        assert!(package(&folder, &["--verify-signature"]).unwrap().version.signature.is_some());
        // Nodes know the name that was signed.
        assert!(package(&folder, &["--name", "b"]).unwrap().version.signature.is_some());
        let changed = package(&folder, &["--priority", "901"]).unwrap();
        assert!(changed.version.signature.is_none() && changed.notes[0].contains("left out"));
        assert!(package(&folder, &["--priority", "901", "--verify-signature"]).is_err());
        let other = Signature::new(&author, b"other", &manifest, 1);
        std::fs::write(&file, json!(other).to_string()).unwrap();
        assert!(package(&folder, &[]).unwrap_err().message.starts_with("HASH_MISMATCH"));
        std::fs::write(&file, "{}").unwrap();
        assert!(package(&folder, &[]).unwrap_err().message.contains("is no signature"));
    }
}

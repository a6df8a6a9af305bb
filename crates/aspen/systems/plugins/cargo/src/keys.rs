//! `keygen`, `sign` and `verify`.
//!
//! A signature covers the module and plugin.json. It is a file beside the module.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use aspen_plugin_api::{Manifest, SIGNATURE_SUFFIX, Signature, module_hash};
use net_crypto::{KeyFile, load_key_file, load_or_create};
use net_types::{EntityId, Exit, Failure};
use rand_core::{OsRng, RngCore};

use crate::project::{self, Package};
use crate::say;

/// The path of this user's key.
fn usual_key() -> Result<PathBuf, Failure> {
    let folder = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    let home = || folder("HOME").map(|home| PathBuf::from(home).join(".config"));
    let found = folder("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home);
    found.map(|folder| folder.join("aspen/plugin-signing-key")).ok_or_else(|| {
        let text = "HOME is not set, so there is no folder for your key; name a file for it";
        Failure::usage(text)
    })
}

pub(crate) fn generate(output: Option<PathBuf>) -> Result<String, Failure> {
    let path = output.map_or_else(usual_key, Ok)?;
    if let Some(folder) = path.parent() {
        let created = fs::create_dir_all(folder);
        created.map_err(|error| {
            Failure::other(format!("cannot create {}: {error}", folder.display()))
        })?;
    }
    let seed = || {
        let mut seed = [0; 32];
        OsRng.fill_bytes(&mut seed);
        seed
    };
    let key = load_or_create(&path, seed).map_err(|error| Failure::other(error.to_string()))?;
    if !key.was_created {
        let text = format!("{} exists already; it is not overwritten", path.display());
        return Err(Failure::new(Exit::Exists, text));
    }
    say("created", &path.display().to_string());
    Ok(key.keypair.entity_id().to_string())
}

/// The signed content: the module that was built, and plugin.json.
fn signed() -> Result<(PathBuf, Vec<u8>, Manifest), Failure> {
    let folder = project::folder()?;
    let (manifest, _) = project::manifest(&folder)?;
    let module = Package::read(&folder)?.built().ok_or_else(|| {
        let text = "the module is not built: run `cargo aspen-plugin build --release`";
        Failure::not_found(text)
    })?;
    let bytes = project::read(&module)?;
    Ok((module, bytes, manifest))
}

fn signature_file(module: &Path) -> PathBuf {
    let mut path = OsString::from(module);
    path.push(SIGNATURE_SUFFIX);
    path.into()
}

pub(crate) fn sign(key: Option<PathBuf>) -> Result<String, Failure> {
    let path = key.map_or_else(usual_key, Ok)?;
    let loaded = load_key_file(&path);
    let loaded = loaded.map_err(|error| Failure::usage(error.to_string()))?;
    let Some(KeyFile { keypair, is_readable_by_others, .. }) = loaded else {
        let text = format!(
            "there is no key {}: create one with `cargo aspen-plugin keygen`",
            path.display()
        );
        return Err(Failure::not_found(text));
    };
    if is_readable_by_others {
        let text = "other users can read it and sign as you: run chmod 600 on it";
        say("warning", &format!("{}: {text}", path.display()));
    }
    let (module, bytes, manifest) = signed()?;
    let problems = manifest.problems();
    if !problems.is_empty() {
        return Err(Failure::usage(problems.join("\n")));
    }
    let signature = Signature::new(&keypair, &bytes, &manifest, net_clock::now().0);
    let file = signature_file(&module);
    let json = serde_json::to_string_pretty(&signature);
    let written = json.map_err(Into::into).and_then(|json| fs::write(&file, json + "\n"));
    written.map_err(|error| Failure::other(format!("cannot write {}: {error}", file.display())))?;
    Ok(format!("{}\nsigned by {}", file.display(), signature.author_pubkey))
}

pub(crate) fn verify(author: Option<EntityId>) -> Result<String, Failure> {
    let (module, bytes, manifest) = signed()?;
    let file = signature_file(&module);
    if !file.is_file() {
        let text = format!("{} is not signed: run `cargo aspen-plugin sign`", module.display());
        return Err(Failure::not_found(text));
    }
    let signature: Signature = serde_json::from_slice(&project::read(&file)?)
        .map_err(|error| Failure::other(format!("{} is no signature: {error}", file.display())))?;
    let checked = signature.check(&module_hash(&bytes), &manifest);
    checked.map_err(|error| Failure::other(error.to_string()))?;
    let signer = &signature.author_pubkey;
    if author.is_some_and(|author| signer.parse() != Ok(author)) {
        return Err(Failure::other(format!("the plugin is signed by another author: {signer}")));
    }
    Ok(format!("signed by {signer}"))
}

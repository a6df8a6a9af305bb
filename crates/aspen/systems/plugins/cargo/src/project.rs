//! The project that a command works on: the folder with plugin.json, and what cargo knows of its package.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_plugin_api::Manifest;
use net_types::Failure;
use serde_json::Value;

/// The library that plugins need.
pub(crate) const SDK: &str = "aspen-wasm-guest-sdk";

/// The closest folder with a plugin.json, from the current one upwards.
pub(crate) fn folder() -> Result<PathBuf, Failure> {
    let here = std::env::current_dir()
        .map_err(|error| Failure::other(format!("cannot tell the current folder: {error}")))?;
    let found = here.ancestors().find(|folder| folder.join("plugin.json").is_file());
    found.map(Path::to_owned).ok_or_else(|| {
        let text = "there is no plugin.json here or in a folder above. Change into the folder of a \
                    plugin, or make one with `cargo aspen-plugin init NAME`";
        Failure::not_found(text)
    })
}

/// Reads a file; the error names it.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path)
        .map_err(|error| Failure::other(format!("cannot read {}: {error}", path.display())))
}

/// Reads plugin.json. Also returns the names of fields that have no meaning.
pub(crate) fn manifest(folder: &Path) -> Result<(Manifest, Vec<String>), Failure> {
    let text = String::from_utf8(read(&folder.join("plugin.json"))?);
    let text = text.map_err(|_| Failure::usage("plugin.json is no text in UTF-8"))?;
    let parsed = Manifest::parse(&text);
    parsed.map_err(|error| Failure::usage(format!("plugin.json: {error}")))
}

/// What cargo knows of a plugin.
#[derive(Debug)]
pub(crate) struct Package {
    /// Its name in Cargo.toml.
    pub(crate) name: String,
    /// Whether cargo makes a module of it.
    pub(crate) is_module: bool,
    /// Whether it uses the library for plugins.
    pub(crate) has_sdk: bool,
    library: String,
    target: PathBuf,
}

impl Package {
    /// Asks cargo about the package in a folder.
    pub(crate) fn read(folder: &Path) -> Result<Self, Failure> {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let asked = Command::new(cargo)
            .args(["metadata", "--no-deps", "--format-version", "1"])
            .current_dir(folder)
            .output();
        let output = asked.map_err(|error| Failure::other(format!("cannot run cargo: {error}")))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            let said = said.trim().trim_start_matches("error: ");
            return Err(Failure::usage(format!("Cargo.toml: {said}")));
        }
        let found = serde_json::from_slice(&output.stdout).ok();
        found.and_then(|metadata| Self::find(&metadata, folder)).ok_or_else(|| {
            let text = format!("there is no package in {}: add a Cargo.toml", folder.display());
            Failure::usage(text)
        })
    }

    fn find(metadata: &Value, folder: &Path) -> Option<Self> {
        let manifest = folder.join("Cargo.toml").canonicalize().ok()?;
        let is_ours = |package: &&Value| {
            let path = package["manifest_path"].as_str().map(Path::new);
            path.and_then(|path| path.canonicalize().ok()).as_ref() == Some(&manifest)
        };
        let package = metadata["packages"].as_array()?.iter().find(is_ours)?;
        let name = package["name"].as_str()?.to_owned();
        let is_module = |target: &&Value| {
            let types = target["crate_types"].as_array();
            types.is_some_and(|types| types.iter().any(|one| one == "cdylib"))
        };
        let module = package["targets"].as_array()?.iter().find(is_module);
        let library = module.and_then(|target| target["name"].as_str()).unwrap_or(&name);
        Some(Self {
            is_module: module.is_some(),
            has_sdk: package["dependencies"].as_array()?.iter().any(|one| one["name"] == SDK),
            library: library.replace('-', "_"),
            target: metadata["target_directory"].as_str()?.into(),
            name,
        })
    }

    /// Where cargo puts the module.
    pub(crate) fn module(&self, is_release: bool) -> PathBuf {
        let profile = if is_release { "release" } else { "debug" };
        let folder = self.target.join("wasm32-unknown-unknown").join(profile);
        folder.join(format!("{}.wasm", self.library))
    }

    /// The module that was built: the optimized one, if there are two.
    pub(crate) fn built(&self) -> Option<PathBuf> {
        [true, false]
            .map(|is_release| self.module(is_release))
            .into_iter()
            .find(|path| path.is_file())
    }
}

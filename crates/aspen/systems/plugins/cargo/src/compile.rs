//! `build`: compiles a plugin project to a WebAssembly module.

use std::path::Path;
use std::process::Command;

use aspen_plugin_api::module_hash;
use net_types::Failure;

use crate::project::{self, Package};

/// Also used by `examples/guests/build`.
const SCRIPT: &str = include_str!("build-module");

pub(crate) fn run(is_release: bool) -> Result<String, Failure> {
    let folder = project::folder()?;
    let package = Package::read(&folder)?;
    compile(&folder, is_release)?;
    let path = package.module(is_release);
    let module = project::read(&path)?;
    Ok(format!("{}\n{} bytes\nBLAKE3 {}", path.display(), module.len(), module_hash(&module)))
}

fn compile(folder: &Path, is_release: bool) -> Result<(), Failure> {
    let status = Command::new("bash")
        .args(["-c", SCRIPT, "cargo-aspen-plugin"])
        .args(is_release.then_some("--release"))
        .current_dir(folder)
        .status();
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(Failure::other("the module was not built; see above")),
        Err(error) => Err(Failure::other(format!("cannot run bash: {error}"))),
    }
}

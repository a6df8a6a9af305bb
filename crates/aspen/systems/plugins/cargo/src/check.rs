//! `check`: reports all problems of a plugin project at once.

use std::path::Path;

use aspen_plugin_api::Manifest;
use aspen_plugin_module::inspect;
use net_types::Failure;

use crate::project::{self, Package, SDK};
use crate::say;

pub(crate) fn run() -> Result<String, Failure> {
    let folder = project::folder()?;
    let mut problems = Vec::new();
    let mut keep = |failure: Failure| problems.push(failure.message);
    let manifest = project::manifest(&folder).map_err(&mut keep).ok();
    let package = Package::read(&folder).map_err(&mut keep).ok();
    let manifest = manifest.map(|(manifest, unknown)| {
        unknown.iter().for_each(|name| say("warning", &format!("plugin.json: {name} is unknown")));
        manifest
    });
    if let Some(manifest) = &manifest {
        problems.extend(manifest.problems().iter().map(|text| format!("plugin.json: {text}")));
        for prefix in manifest.reserved_prefixes() {
            let text = "belongs to a service of the cluster; only signed plugins of trusted authors \
                        may have it";
            say("warning", &format!("plugin.json: kv_prefixes: {prefix:?} {text}"));
        }
    }
    if let Some(package) = &package {
        problems.extend(package_problems(package, manifest.as_ref()));
    }
    let module = package.as_ref().and_then(Package::built);
    if let Some(module) = &module {
        problems.extend(module_problems(module, &folder)?);
    }
    if !problems.is_empty() {
        return Err(Failure::other(problems.join("\n")));
    }
    let module = module
        .map_or("the module is not built".to_owned(), |path| format!("{} is fine", path.display()));
    Ok(format!("plugin.json and Cargo.toml are fine, {module}"))
}

fn package_problems(package: &Package, manifest: Option<&Manifest>) -> Vec<String> {
    let mut found = Vec::new();
    if !package.is_module {
        found.push("Cargo.toml: add crate-type = [\"cdylib\"] to [lib]".into());
    }
    if !package.has_sdk {
        found.push(format!("Cargo.toml: add {SDK} to [dependencies]"));
    }
    if let Some(manifest) = manifest {
        let expected = format!("aspen-{}", manifest.name);
        let is_right = |name: &str| name.eq_ignore_ascii_case(&package.name);
        if !is_right(&expected) && !is_right(&manifest.name) {
            let name = &package.name;
            found.push(format!(
                "Cargo.toml: the package of plugin {} is called {name}; rename it to {expected}",
                manifest.name
            ));
        }
    }
    found
}

fn module_problems(path: &Path, folder: &Path) -> Result<Vec<String>, Failure> {
    let module = project::read(path)?;
    let found = inspect(&module).err().unwrap_or_default();
    let manifest = project::read(&folder.join("plugin.json"))?;
    if !module.windows(manifest.len().max(1)).any(|part| part == manifest) {
        let text = "was built with another plugin.json; build it again";
        say("warning", &format!("{} {text}", path.display()));
    }
    Ok(found.iter().map(|problem| format!("{}: {problem}", path.display())).collect())
}

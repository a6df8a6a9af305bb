//! Checks the module of a plugin without running it.
//!
//! Only tools for authors need this crate: it parses WebAssembly, which nodes leave to the engine.

use aspen_wasm_guest_sdk::{FUNCTIONS, MANIFEST_SECTION};
use net_types::limits::MAX_WASM_MODULE_BYTES;
use wasmparser::{CompositeInnerType, ExternalKind, Parser, Payload, TypeRef, Validator};

/// The functions of a module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModuleInfo {
    /// Names of exported functions.
    pub exports: Vec<String>,
    /// Functions of the host that it needs.
    pub imports: Vec<String>,
    /// The `plugin.json` that it was built with.
    pub manifest: Option<String>,
}

const REQUIRED: [&str; 4] = ["aspen_abi_version", "aspen_reserve", "plugin_info", "handle_request"];

/// Reads a module, checks that it is whole and follows the calling convention, and lists its functions. The
/// error has all problems.
pub fn inspect(module: &[u8]) -> Result<ModuleInfo, Vec<String>> {
    if module.len() > MAX_WASM_MODULE_BYTES {
        let limit = MAX_WASM_MODULE_BYTES >> 20;
        return Err(vec![format!("the module is larger than {limit} MiB")]);
    }
    if !module.starts_with(b"\0asm") {
        return Err(vec!["the file is no WebAssembly module".into()]);
    }
    if let Err(error) = Validator::new().validate_all(module) {
        return Err(vec![format!("damaged WebAssembly module: {error}")]);
    }
    let (info, mut problems) = functions(module).map_err(|error| vec![error.to_string()])?;
    let missing = REQUIRED.iter().filter(|name| !info.exports.iter().any(|own| own == *name));
    problems.extend(missing.map(|name| {
        format!("the module does not export `{name}`: does the crate call register_plugin!?")
    }));
    if problems.is_empty() { Ok(info) } else { Err(problems) }
}

fn functions(module: &[u8]) -> wasmparser::Result<(ModuleInfo, Vec<String>)> {
    let mut info = ModuleInfo::default();
    let mut problems = Vec::new();
    let mut parameters: Vec<usize> = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        match payload? {
            Payload::TypeSection(types) => {
                for group in types {
                    parameters.extend(group?.types().map(|ty| match &ty.composite_type.inner {
                        CompositeInnerType::Func(function) => function.params().len(),
                        _ => usize::MAX,
                    }));
                }
            }
            Payload::ImportSection(imports) => {
                for import in imports.into_imports() {
                    let import = import?;
                    let from = import.module;
                    let name = import.name;
                    let given = match import.ty {
                        TypeRef::Func(ty) => parameters.get(ty as usize).copied(),
                        _ => None,
                    };
                    if from != "aspen" || !is_offered(name, given) {
                        problems.push(format!("no node has the function {from}.{name}"));
                    }
                    info.imports.push(name.into());
                }
            }
            Payload::ExportSection(exports) => {
                for export in exports {
                    let export = export?;
                    if export.kind == ExternalKind::Func {
                        info.exports.push(export.name.into());
                    }
                }
            }
            Payload::CustomSection(section) if section.name() == MANIFEST_SECTION => {
                info.manifest = String::from_utf8(section.data().into()).ok();
            }
            _ => {}
        }
    }
    Ok((info, problems))
}

/// Functions that hosts may have one day. A module asks before it calls them (`host_capabilities`).
const OPTIONAL: [&str; 5] =
    ["sql_query", "hook_list", "hook_metrics", "hook_trigger", "service_execute"];

/// Whether hosts have a function with so many parameters.
fn is_offered(name: &str, parameters: Option<usize>) -> bool {
    if OPTIONAL.contains(&name) {
        return parameters.is_some_and(|count| count % 2 == 0);
    }
    let expected = match name {
        "log" => Some(3),
        "result_read" => Some(2),
        _ => FUNCTIONS.iter().find(|own| own.name == name).map(|own| 2 * own.arguments),
    };
    expected.is_some() && expected == parameters
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// A module that imports a function without parameters, and exports others.
    fn module(import: &str, exports: &[&str]) -> Vec<u8> {
        let mut module = b"\0asm\x01\0\0\0".to_vec();
        let mut section = |id: u8, content: &[u8]| {
            module.extend([id, content.len() as u8]);
            module.extend(content);
        };
        let name = |name: &str| [&[name.len() as u8], name.as_bytes()].concat();
        section(1, b"\x01\x60\0\0");
        section(2, &[b"\x01", &name("aspen")[..], &name(import), b"\0\0"].concat());
        section(3, b"\x01\0");
        let listed: Vec<u8> =
            exports.iter().flat_map(|own| [&name(own)[..], b"\0\x01"].concat()).collect();
        section(7, &[&[exports.len() as u8], &listed[..]].concat());
        section(10, b"\x01\x02\0\x0b");
        section(0, &[&name(MANIFEST_SECTION)[..], b"{}"].concat());
        module
    }

    #[test]
    fn a_whole_module_tells_its_functions_and_its_manifest() {
        let whole = module("now_ms", &REQUIRED);
        let info = inspect(&whole).unwrap();
        assert_eq!(
            (info.imports, info.exports),
            (vec!["now_ms".into()], REQUIRED.map(str::to_owned).into())
        );
        assert_eq!(info.manifest.as_deref(), Some("{}"));
        // A cut before the last section leaves a whole module without a manifest.
        let manifest = whole.len() - MANIFEST_SECTION.len() - 5;
        for end in (0..whole.len()).filter(|end| *end != manifest) {
            assert!(inspect(&whole[..end]).is_err(), "{end}");
        }
    }

    #[test]
    fn all_that_is_wrong_with_a_module_is_told_at_once() {
        let problems = inspect(&module("path_open", &REQUIRED[2..])).unwrap_err();
        assert_eq!(problems.len(), 3, "{problems:?}");
        assert!(problems[0].contains("aspen.path_open"), "{problems:?}");
        // The host has the function, with other parameters.
        assert_eq!(inspect(&module("kv_get", &REQUIRED)).unwrap_err().len(), 1);
    }
}

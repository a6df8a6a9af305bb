//! Where the checkout, our programs and the programs of peers are.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The checkout around the current folder, or else the checkout that this program was built from.
pub(crate) fn root() -> PathBuf {
    let current = std::env::current_dir().unwrap_or_default();
    let around = current.ancestors().find(|folder| folder.join("bench/prepare").is_file());
    around.or(Path::new(env!("CARGO_MANIFEST_DIR")).parent()).unwrap().to_owned()
}

/// The folder of this program, such as `target/release`.
pub(crate) fn programs() -> PathBuf {
    std::env::current_exe().unwrap().parent().unwrap().to_owned()
}

/// The folder into which scripts build and install.
pub(crate) fn target() -> PathBuf {
    let mut folder = programs();
    folder.pop();
    folder
}

/// A peer's program: where `bench/prepare` installs it, or on the path.
pub(crate) fn peer_program(name: &str) -> PathBuf {
    let locations = [target().join("servers/bin").join(name), Path::new("/usr/sbin").join(name)];
    locations.into_iter().find(|program| program.is_file()).unwrap_or(PathBuf::from(name))
}

/// A script of the checkout, which uses the programs beside this one.
pub(crate) fn script(path: &str, argument: &str) -> Command {
    let mut command = Command::new(root().join(path));
    command.arg(argument).env("CARGO_TARGET_DIR", target()).env("NET_MESH_PROGRAMS", programs());
    command
}

//! Does nothing. Without a build script, Cargo ignores the build dependencies of a crate.

use cc as _;
use proc_macro2 as _;
use quote as _;
use syn as _;
use syn2 as _;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}

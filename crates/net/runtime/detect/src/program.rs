//! Announces the hardware of a serving program, so that calls can select nodes by hardware.

use std::io;

use net_node::MeshNode;

use crate::{Detector, Helper, Roots, Settings, Watch};

/// The part of the node's offer that this is.
const PART: &str = "machine";

/// Has the node of a program announce what its machine has, but for the keys that `withheld` returns.
///
/// The node gets the tag `role:program`, so that sums count the machine once. It announces no host name: in
/// commands, that name means the machine's own node.
pub fn announce_hardware(
    node: &MeshNode,
    withheld: impl Fn() -> Vec<String> + Send + 'static,
) -> io::Result<Watch> {
    let detector =
        Detector::new(Roots::of_machine(".".into()), Settings::default(), Helper::nvidia_smi());
    let settings = move || {
        let withheld = withheld().into_iter().chain(["software.hostname".to_owned()]).collect();
        Ok(Settings { tags: vec!["role:program".to_owned()], withheld })
    };
    node.wait_for(PART);
    let node = node.clone();
    Watch::start(detector, settings, move |set| {
        node.declare(PART, set).map_err(|error| error.to_string())
    })
}

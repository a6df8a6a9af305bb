//! Detects GPUs from the files of their DRM drivers.
//!
//! Invariants:
//! - A GPU counts only if this process may open it, because containers see the files of devices that they do
//!   not have.
//! - Shared system memory is reported separately from the GPU's own memory.

use std::fs;
use std::path::Path;

use net_caps::{Amount, Gpu};

use crate::{Fault, Found, Roots, gigabytes, plain};

/// Looks at each card. Those of NVIDIA are asked through their library.
pub(crate) fn scan(roots: &Roots, found: &mut Found) {
    let folders = fs::read_dir(roots.sys.join("class/drm")).into_iter().flatten().flatten();
    let mut cards: Vec<_> = folders.map(|folder| folder.path()).collect();
    cards.sort();
    for card in cards {
        let Some(name) = card.file_name().and_then(|name| name.to_str()) else { continue };
        let number = name.strip_prefix("card").unwrap_or_default();
        // Others are connectors, such as card0-DP-1.
        if number.is_empty() || !number.bytes().all(|b| b.is_ascii_digit()) {
            continue;
        }
        let device = card.join("device");
        let Some(gpu) = read(&device) else { continue };
        match open(roots, &device) {
            Ok(()) => found.add_gpu(gpu, &device.display().to_string()),
            Err(reason) => found.faults.push(Fault { part: name.to_owned(), reason }),
        }
    }
}

fn read(device: &Path) -> Option<Gpu> {
    let text = |name| Some(plain(&fs::read_to_string(device.join(name)).ok()?));
    let bytes = |name| text(name)?.parse::<u64>().ok();
    let vendor = match text("vendor")?.as_str() {
        "0x1002" => "amd",
        "0x8086" => "intel",
        _ => return None,
    };
    let amount = |name| bytes(name).map(|bytes| Amount::Known(gigabytes(bytes)));
    let total = bytes("mem_info_vram_total");
    let free =
        total.zip(bytes("mem_info_vram_used")).map(|(total, used)| total.saturating_sub(used));
    Some(Gpu {
        vendor: vendor.to_owned(),
        model: text("product_name").or_else(|| text("device")).unwrap_or_default(),
        vram_gb: amount("mem_info_vram_total").or(Some(Amount::Unknown)),
        shared_gb: amount("mem_info_gtt_total"),
        free_gb: free.map(gigabytes),
        ..Gpu::default()
    })
}

/// Opens the node by which programs compute on the device.
fn open(roots: &Roots, device: &Path) -> Result<(), String> {
    let nodes = fs::read_dir(device.join("drm")).into_iter().flatten().flatten();
    let mut names = nodes.map(|node| node.file_name());
    let render = names.find(|name| name.as_encoded_bytes().starts_with(b"render"));
    let Some(render) = render else { return Err("no program can compute on it".to_owned()) };
    let node = roots.dev.join("dri").join(render);
    let opened = fs::OpenOptions::new().read(true).write(true).open(&node);
    opened.map(|_| ()).map_err(|error| format!("{}: {error}", node.display()))
}

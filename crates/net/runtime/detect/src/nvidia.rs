//! Queries GPUs through the library of NVIDIA's driver. Only the helper process calls it, because any call may
//! hang forever.
//!
//! Invariant: if one query fails, the device is still reported with its other values, unless the device is
//! lost.

use std::path::Path;

use net_caps::{Amount, Gpu};
use nvml_wrapper::Nvml;
use nvml_wrapper::error::NvmlError;
use serde::{Deserialize, Serialize};

use crate::limits::MAX_GPUS;
use crate::{gigabytes, plain};

/// The name by which the driver installs its library; the one without a version comes with tools for
/// developers.
const LIBRARY: &str = "libnvidia-ml.so.1";

/// Models without memory of their own, and without an answer about it.
const UNIFIED: [&str; 4] = ["GB10", "Orin", "Thor", "Xavier"];

/// One answer of the helper: a line each, so that those before a call that hangs are heard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Line {
    /// The driver's version.
    Driver(String),
    /// A device.
    Device {
        /// Its position in the driver's list.
        number: u32,
        /// Its name, or nothing.
        model: String,
        /// Bytes that it has, and free ones; `None` if it does not tell.
        memory: Option<(u64, u64)>,
    },
    /// A device that cannot be used, or all of them.
    Fault {
        /// Which.
        part: String,
        /// What it said.
        reason: String,
    },
    /// A program tried to compute on a device.
    Worked {
        /// Which.
        number: u32,
        /// Why it could not.
        fault: Option<String>,
    },
}

impl Line {
    /// The number of the device that this describes.
    pub(crate) fn device(&self) -> Option<u32> {
        if let Self::Device { number, .. } = self { Some(*number) } else { None }
    }
}

/// Asks the driver, and tells each answer as it comes.
pub(crate) fn ask(library: Option<&Path>, mut tell: impl FnMut(Line)) {
    let path = library.unwrap_or(Path::new(LIBRARY));
    let nvml = match Nvml::builder().lib_path(path.as_os_str()).init() {
        Ok(nvml) => nvml,
        // Most machines have no such driver.
        Err(NvmlError::LibloadingError(_)) if library.is_none() => return,
        Err(error) => return tell(fault("nvidia".to_owned(), &error)),
    };
    if let Ok(version) = nvml.sys_driver_version() {
        tell(Line::Driver(version));
    }
    let count = match nvml.device_count() {
        Ok(count) => count.min(MAX_GPUS as u32),
        Err(error) => return tell(fault("nvidia".to_owned(), &error)),
    };
    for number in 0..count {
        let device = nvml.device_by_index(number).and_then(|device| {
            let model = unless_lost(device.name())?.unwrap_or_default();
            let memory = unless_lost(device.memory_info())?;
            let memory = memory.map(|memory| (memory.total, memory.free));
            Ok(Line::Device { number, model, memory })
        });
        tell(device.unwrap_or_else(|error| fault(format!("nvidia {number}"), &error)));
    }
}

/// The driver's own program.
pub(crate) const SMI: &str = "nvidia-smi";
/// Its arguments for one line about each device.
pub(crate) const SMI_ARGUMENTS: [&str; 2] = [
    "--query-gpu=index,driver_version,memory.total,memory.free,name",
    "--format=csv,noheader,nounits",
];

/// The answers in such a line. Memory is in MiB, or `[N/A]`.
pub(crate) fn read_smi(line: &str) -> Vec<Line> {
    let cells: Vec<&str> = line.splitn(5, ',').map(str::trim).collect();
    let [number, driver, total, free, model] = cells[..] else { return Vec::new() };
    let Ok(number) = number.parse() else { return Vec::new() };
    let bytes = |text: &str| text.parse::<u64>().ok()?.checked_mul(1 << 20);
    let memory = bytes(total).zip(bytes(free));
    vec![Line::Driver(driver.to_owned()), Line::Device { number, model: model.to_owned(), memory }]
}

fn fault(part: String, error: &NvmlError) -> Line {
    Line::Fault { part, reason: error.to_string() }
}

/// The answer, if there is one; an error only for a device that is gone.
fn unless_lost<T>(answer: Result<T, NvmlError>) -> Result<Option<T>, NvmlError> {
    match answer {
        Err(NvmlError::GpuLost) => Err(NvmlError::GpuLost),
        answer => Ok(answer.ok()),
    }
}

/// A device as a node announces it, on a machine with this much memory.
pub(crate) fn gpu(model: &str, memory: Option<(u64, u64)>, system_gb: Option<u64>) -> Gpu {
    let gpu = Gpu { vendor: "nvidia".to_owned(), model: plain(model), ..Gpu::default() };
    let is_unified = UNIFIED.iter().any(|name| model.contains(name));
    match memory {
        Some((total, free)) => Gpu {
            vram_gb: Some(Amount::Known(gigabytes(total))),
            free_gb: Some(gigabytes(free)),
            ..gpu
        },
        None if is_unified => {
            Gpu { shared_gb: Some(system_gb.map_or(Amount::Unknown, Amount::Known)), ..gpu }
        }
        None => Gpu { vram_gb: Some(Amount::Unknown), ..gpu },
    }
}

//! Checks that CUDA can run on the devices that the driver lists. After a suspend, or with an incomplete
//! installation, the driver may list unusable devices. Only a helper process calls this, because any call may
//! hang forever.

use std::panic::catch_unwind;

use cudarc::driver::sys::cudaError_enum as Code;
use cudarc::driver::{CudaContext, DriverError};

/// Answers that say nothing against a device: other programs have it or its memory, or it is one of several
/// that are cut into parts, of which CUDA shows the first alone.
const HARMLESS_ERRORS: [Code; 3] = [
    Code::CUDA_ERROR_DEVICE_UNAVAILABLE,
    Code::CUDA_ERROR_INVALID_DEVICE,
    Code::CUDA_ERROR_OUT_OF_MEMORY,
];

/// Does a small piece of work on each of these devices, all at once, and tells of each what was wrong, if
/// anything was.
pub(crate) fn work(numbers: &[u32], tell: impl Fn(u32, Option<String>) + Sync) {
    std::thread::scope(|threads| {
        for number in numbers {
            threads.spawn(|| tell(*number, fault(*number)));
        }
    });
}

fn fault(number: u32) -> Option<String> {
    // The crate panics without the library, or with one that is too old.
    match catch_unwind(|| keeps_data(number)) {
        Ok(Ok(true)) => None,
        Ok(Ok(false)) => Some("it does not keep what it is given".to_owned()),
        Ok(Err(DriverError(code))) => {
            (!HARMLESS_ERRORS.contains(&code)).then(|| format!("{code:?}"))
        }
        Err(_) => Some("the driver has no library of CUDA that can be loaded".to_owned()),
    }
}

/// Whether a device gives back what it gets.
fn keeps_data(number: u32) -> Result<bool, DriverError> {
    let sent = [number; 256];
    let stream = CudaContext::new(number as usize)?.default_stream();
    let received = stream.clone_dtoh(&stream.clone_htod(&sent)?)?;
    stream.synchronize()?;
    Ok(received == sent)
}

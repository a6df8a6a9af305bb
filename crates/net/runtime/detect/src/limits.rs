//! Limits of hardware detection.

use core::time::Duration;

/// Time for the driver of graphics processors to answer. Its calls may hang for ever, so another process makes
/// them.
pub const GPU_PROBE_TIME: Duration = Duration::from_secs(3);
/// Time for a small piece of work on every graphics processor, which shows whether programs can use them.
/// Devices that were switched off take seconds to begin.
pub const GPU_WORK_TIME: Duration = Duration::from_secs(5);
/// Time for which the last answer counts while the driver gives none.
pub const GPU_ANSWER_LIFETIME: Duration = Duration::from_secs(60);
/// Maximum number of graphics processors that are asked about; each takes up to 10 ms.
pub const MAX_GPUS: usize = 64;
/// Time between two checks of a machine; each starts a process and takes some milliseconds of a core.
pub const MACHINE_SCAN_INTERVAL: Duration = Duration::from_secs(30);
/// Time between two checks of the least, however often one is asked for: other nodes can ask.
pub const MIN_SCAN_PAUSE: Duration = Duration::from_secs(2);
/// Time between two checks whether the machine was suspended, which read one file.
pub const WAKE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum size in bytes of the name of a zone or a machine. Each offer of the node carries it.
pub const MAX_LOCATION_BYTES: usize = 63;

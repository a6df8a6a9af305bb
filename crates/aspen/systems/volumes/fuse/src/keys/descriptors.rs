//! Detects the last `close` of a file in a mount of keys.
//!
//! The kernel sends `flush` for each descriptor that closes: in `{ a; b; } > file`, also when `a` ends. Saving
//! then would publish half a value. `release` comes only once, but too late to report an error.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fuser::INodeNo;

use crate::limits::MAX_INSPECTED_DESCRIPTORS;

/// `/proc` may wait for a process in `exec`, which in turn waits for its `flush`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a process is known to still have the file open for writing.
pub(super) async fn is_writing(pid: u32, mount_point: PathBuf, ino: INodeNo) -> bool {
    let inspection = net_task::spawn_blocking(move || inspect(pid, &mount_point, ino));
    matches!(tokio::time::timeout(WAIT_TIMEOUT, inspection).await, Ok(Ok(true)))
}

fn inspect(pid: u32, mount_point: &Path, ino: INodeNo) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    descriptors.flatten().take(MAX_INSPECTED_DESCRIPTORS).any(|descriptor| {
        let info = format!("/proc/{pid}/fdinfo/{}", descriptor.file_name().display());
        fs::read_link(descriptor.path()).is_ok_and(|file| file.starts_with(mount_point))
            && fs::read_to_string(info).is_ok_and(|info| writes_to(&info, ino))
    })
}

fn writes_to(info: &str, ino: INodeNo) -> bool {
    let field = |name: &str, radix| {
        let text = info.lines().find_map(|line| line.strip_prefix(name))?;
        u64::from_str_radix(text.trim(), radix).ok()
    };
    field("ino:", 10) == Some(ino.0) && field("flags:", 8).is_some_and(|flags| flags & 0o3 != 0)
}

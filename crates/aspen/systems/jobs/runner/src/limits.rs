//! Limits of the job runner. Operators set the limits of each job: see [`Limits`](crate::Limits).

use std::time::Duration;

/// Maximum size in bytes of a job's folder in memory, unless the operator says otherwise. Each slot can hold so
/// much.
pub const MAX_FOLDER_IN_MEMORY_BYTES: u64 = 4 << 30;
/// Maximum size in bytes of a job's folder on a disk, unless the operator says otherwise. Each slot can hold so
/// much.
pub const MAX_FOLDER_ON_DISK_BYTES: u64 = 50 << 30;
/// Maximum number of unpacked images that a worker keeps while no job uses them. Together they cost the disk
/// space of one image.
pub const MAX_IDLE_IMAGES: usize = 8;
/// Maximum number of files and folders at the top of an image. Each costs a mount at the start of a job.
pub const MAX_IMAGE_TOP_ENTRIES: usize = 64;
/// Maximum number of names in one path of a job or an image, with those in its links. Each costs a system call.
pub const MAX_PATH_STEPS: usize = 600;
/// Maximum size in bytes of the headers of one entry in a tar archive, with its names. The runner holds them in
/// memory.
pub const MAX_TAR_HEADER_BYTES: u64 = 1 << 20;
/// Longest delay in `$ASPEN_RUN_AGAIN`: a year. The job stays in the memory of the leader for so long.
pub const MAX_RUN_AGAIN_DELAY: Duration = Duration::from_secs(366 * 86_400);
/// Memory that a virtual machine has for its kernel and its keeper, beside the job's.
pub const GUEST_KERNEL_BYTES: u64 = 192 << 20;
/// Memory that QEMU may use beside the guest's.
pub const QEMU_BYTES: u64 = 384 << 20;
/// Maximum number of threads of QEMU: one for each processor of the guest, and pools for files.
pub const MAX_QEMU_THREADS: u64 = 512;
/// Bytes of a virtual machine's files on the worker's disk, beside its archives and its own disk.
pub const VM_FILES_BYTES: u64 = 16 << 20;
/// Maximum size in bytes of a guest's report, which the keeper holds in memory. JSON needs up to six for one
/// byte of a result.
pub const MAX_GUEST_REPORT_BYTES: u64 = 7 * aspen_jobs::limits::MAX_JOB_VALUE_BYTES as u64;
/// Maximum time for a guest to boot with KVM. A worker whose KVM boots no Linux waits so long at its start.
pub const MAX_KVM_BOOT_TIME: Duration = Duration::from_secs(30);
/// Maximum time for an emulated guest to boot. Then the job runs again, as after a crash.
pub const MAX_EMULATED_BOOT_TIME: Duration = Duration::from_secs(300);

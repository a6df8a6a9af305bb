//! Detects CPUs, memory, disk, network and operating system on Linux. On other systems it reports only what the
//! standard library knows.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::{Found, Roots, cgroup, gigabytes, plain};

/// Features of processors that programs ask for, by the names that Linux gives them.
const CPU_FEATURES: [&str; 16] = [
    "aes",
    "amx_bf16",
    "amx_int8",
    "amx_tile",
    "asimd",
    "avx",
    "avx2",
    "avx512_bf16",
    "avx512_vnni",
    "avx512f",
    "bf16",
    "f16c",
    "fma",
    "i8mm",
    "sve",
    "sve2",
];

/// Looks at everything but graphics processors.
pub(crate) fn scan(roots: &Roots, found: &mut Found) {
    let limits = cgroup::limits(roots);
    cpus(roots, limits.cpus, found);
    memory(roots, limits.memory, found);
    disk(roots, found);
    network(roots, found);
    found.software.os = std::env::consts::OS.to_owned();
    found.software.arch = std::env::consts::ARCH.to_owned();
    let file = roots.proc.join("sys/kernel/osrelease");
    if let Ok(version) = fs::read_to_string(&file) {
        found.software.os_version = plain(&version);
        found.source("software.os_version", file.display());
    }
    let file = roots.proc.join("sys/kernel/hostname");
    if let Ok(name) = fs::read_to_string(&file) {
        found.software.hostname = plain(&name);
        found.source("software.hostname", file.display());
    }
}

/// `0-3,8` as numbers.
fn list(text: &str) -> BTreeSet<u32> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let first = first.trim().parse().ok()?;
        let last = last.trim().parse().ok()?;
        Some(first..=last)
    };
    text.split(',').filter_map(range).flatten().take(1 << 16).collect()
}

fn cpus(roots: &Roots, limit: Option<(u64, std::path::PathBuf)>, found: &mut Found) {
    let status = roots.proc.join("self/status");
    let text = fs::read_to_string(&status).unwrap_or_default();
    let allowed = text.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let (mut threads, mut source) = match allowed {
        Some(allowed) => (list(allowed), status.display().to_string()),
        None => {
            let count = std::thread::available_parallelism().map_or(0, usize::from);
            ((0..count as u32).collect(), "the system".to_owned())
        }
    };
    if let Ok(online) = fs::read_to_string(roots.sys.join("devices/system/cpu/online")) {
        threads.retain(|thread| list(&online).contains(thread));
    }
    // Threads of one core name the same ones.
    let siblings = |thread: &u32| {
        let topology = format!("devices/system/cpu/cpu{thread}/topology/thread_siblings_list");
        fs::read_to_string(roots.sys.join(topology)).unwrap_or_else(|_| thread.to_string())
    };
    let cores = threads.iter().map(siblings).collect::<BTreeSet<_>>().len() as u64;
    let mut cores = cores;
    let mut threads = threads.len() as u64;
    if let Some((limit, file)) = limit.filter(|(limit, _)| *limit < threads) {
        (cores, threads, source) = (cores.min(limit), limit, file.display().to_string());
    }
    found.hardware.cpu_cores = Some(cores).filter(|count| *count > 0);
    found.hardware.cpu_threads = Some(threads).filter(|count| *count > 0);
    found.source("hardware.cpu_cores", &source);
    found.source("hardware.cpu_threads", &source);
    let file = roots.proc.join("cpuinfo");
    let text = fs::read_to_string(&file).unwrap_or_default();
    let is_flags = |line: &&str| line.starts_with("flags") || line.starts_with("Features");
    let flags: BTreeSet<_> =
        text.lines().find(is_flags).into_iter().flat_map(str::split_whitespace).collect();
    let known = CPU_FEATURES.into_iter().filter(|feature| flags.contains(feature));
    found.hardware.cpu_features = known.map(str::to_owned).collect();
    found.source("hardware.cpu_feature", file.display());
}

fn memory(roots: &Roots, limit: Option<(u64, std::path::PathBuf)>, found: &mut Found) {
    let file = roots.proc.join("meminfo");
    let text = fs::read_to_string(&file).unwrap_or_default();
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kibibytes = total.and_then(|total| total.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    let total = kibibytes.map(|kibibytes| (kibibytes.saturating_mul(1_024), file));
    let lowest = total.into_iter().chain(limit).min_by_key(|(bytes, _)| *bytes);
    if let Some((bytes, file)) = lowest {
        found.hardware.memory_gb = Some(gigabytes(bytes));
        found.source("hardware.memory_gb", file.display());
    }
}

fn disk(roots: &Roots, found: &mut Found) {
    if let Ok(disk) = rustix::fs::statvfs(&roots.data) {
        let bytes = disk.f_blocks.saturating_mul(disk.f_frsize);
        found.hardware.storage_gb = Some(gigabytes(bytes));
        found.source("hardware.storage_gb", format!("the disk of {}", roots.data.display()));
    }
}

/// The quickest interface with a device of its own that is up. Bridges and tunnels tell any speed.
fn network(roots: &Roots, found: &mut Found) {
    let read = |folder: &Path, name| fs::read_to_string(folder.join(name)).unwrap_or_default();
    let folders = fs::read_dir(roots.sys.join("class/net")).into_iter().flatten().flatten();
    let speeds = folders.map(|folder| folder.path()).filter_map(|folder| {
        let is_up = folder.join("device").exists() && read(&folder, "operstate").trim() == "up";
        let megabits: u64 = read(&folder, "speed").trim().parse().ok().filter(|_| is_up)?;
        Some((megabits / 1_000, folder))
    });
    if let Some((gigabits, folder)) = speeds.max().filter(|(gigabits, _)| *gigabits > 0) {
        found.hardware.network_gbps = Some(gigabits);
        found.source("hardware.network_gbps", folder.join("speed").display());
    }
}

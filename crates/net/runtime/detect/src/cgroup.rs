//! Reads the resource limits of a container or service from cgroups v1 and v2.
//!
//! Invariants:
//! - The limits of all visible ancestor cgroups apply too, and the lowest limit wins.
//! - A limit above the machine's capacity is ignored.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Roots;

/// The lowest limit on one resource, and the cgroup file that sets the limit.
type Lowest = Option<(u64, PathBuf)>;

/// The resource limits of this process.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// Maximum memory in bytes.
    pub(crate) memory: Lowest,
    /// Maximum number of processors, rounded down, but at least 1.
    pub(crate) cpus: Lowest,
}

fn lower(lowest: &mut Lowest, limit: Option<u64>, file: PathBuf) {
    if let Some(limit) = limit
        && lowest.as_ref().is_none_or(|(lowest, _)| limit < *lowest)
    {
        *lowest = Some((limit, file));
    }
}

/// Reads all limits.
pub(crate) fn limits(roots: &Roots) -> Limits {
    let read = |name| fs::read_to_string(roots.proc.join("self").join(name)).unwrap_or_default();
    let groups = read("cgroup");
    let mounts = read("mountinfo");
    let mut limits = Limits::default();
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let is_ours = |name| controllers.split(',').any(|controller| controller == name);
        let of_memory = controllers.is_empty() || is_ours("memory");
        let of_cpu = controllers.is_empty() || is_ours("cpu");
        let mounted = mounts.lines().find_map(|mount| folder(roots, mount, controllers, path));
        let Some((top, folder)) = mounted.filter(|_| of_memory || of_cpu) else { continue };
        for folder in folder.ancestors().take_while(|folder| folder.starts_with(&top)) {
            if of_memory {
                memory(folder, &mut limits.memory);
            }
            if of_cpu {
                cpus(folder, &mut limits.cpus);
            }
        }
    }
    limits
}

/// Where a mount shows the hierarchy of these controllers, and in it the group at `path`.
fn folder(roots: &Roots, mount: &str, controllers: &str, path: &str) -> Option<(PathBuf, PathBuf)> {
    let (location, system) = mount.split_once(" - ")?;
    let mut system = system.split(' ');
    let is_hierarchy = match (system.next()?, controllers) {
        ("cgroup2", "") => true,
        ("cgroup", "") => false,
        ("cgroup", _) => {
            let options: Vec<_> = system.nth(1)?.split(',').collect();
            controllers.split(',').all(|controller| options.contains(&controller))
        }
        _ => false,
    };
    let mut location = location.split(' ').skip(3);
    let root = location.next()?;
    let point = location.next().filter(|_| is_hierarchy)?;
    let top = match Path::new(point).strip_prefix("/sys") {
        Ok(below) => roots.sys.join(below),
        Err(_) => point.into(),
    };
    // In a container the mount shows a part of the hierarchy; above it nothing can be seen.
    let below = Path::new(path).strip_prefix(root).unwrap_or(Path::new(""));
    Some((top.clone(), top.join(below)))
}

fn number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

fn memory(folder: &Path, lowest: &mut Lowest) {
    for name in ["memory.max", "memory.limit_in_bytes"] {
        let file = folder.join(name);
        lower(lowest, number(&file), file);
    }
    // Version 1 tells there what the groups allow that a container does not see.
    let file = folder.join("memory.stat");
    let text = fs::read_to_string(&file).unwrap_or_default();
    let limit = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    lower(lowest, limit.and_then(|limit| limit.parse().ok()), file);
}

fn cpus(folder: &Path, lowest: &mut Lowest) {
    let whole = |quota: u64, period: u64| Some(quota.checked_div(period)?.max(1));
    let file = folder.join("cpu.max");
    let text = fs::read_to_string(&file).unwrap_or_default();
    let limit = text
        .trim()
        .split_once(' ')
        .and_then(|(quota, period)| whole(quota.parse().ok()?, period.parse().ok()?));
    lower(lowest, limit, file);
    // Without a limit the quota is -1.
    let file = folder.join("cpu.cfs_quota_us");
    let limit = number(&file).zip(number(&folder.join("cpu.cfs_period_us")));
    lower(lowest, limit.and_then(|(quota, period)| whole(quota, period)), file);
}

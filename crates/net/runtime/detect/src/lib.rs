//! Detects this machine's hardware, as the capabilities that its node announces.
//!
//! ```text
//!  /proc, /sys, limits of containers ------------------> Detector --> Detection: set, sources, faults
//!  drivers that may hang <-- this program as a helper --/    |
//!                                        settings ----------/
//! ```
//!
//! A scan takes a few milliseconds, or tenths of a second with NVIDIA devices, and at most
//! [`GPU_PROBE_TIME`](crate::limits::GPU_PROBE_TIME) and [`GPU_WORK_TIME`](crate::limits::GPU_WORK_TIME).
//!
//! Invariants:
//! - A value that cannot be detected is omitted or marked as unknown, and is never 0.
//! - One failing probe does not hide the others.
//! - No GPU driver is called in this process.

mod cgroup;
mod cuda;
mod drm;
mod helper;
pub mod limits;
mod location;
mod machine;
mod nvidia;
mod program;
mod watch;

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use net_caps::{BadSet, CapabilitySet, Gpu, Hardware, Software, Tag};

pub use helper::{HELPER_VERB, Helper, run_helper};
pub use location::LocationNames;
pub use program::announce_hardware;
pub use watch::Watch;

/// Where everything is looked for.
#[derive(Debug, Clone)]
pub struct Roots {
    /// `/proc`
    pub proc: PathBuf,
    /// `/sys`
    pub sys: PathBuf,
    /// `/dev`
    pub dev: PathBuf,
    /// The folder whose disk counts as the node's.
    pub data: PathBuf,
}

impl Roots {
    /// This machine, and the disk that has `data`.
    pub fn of_machine(data: PathBuf) -> Self {
        Self { proc: "/proc".into(), sys: "/sys".into(), dev: "/dev".into(), data }
    }
}

/// What the owner of the machine says about it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// Tags that stand for what is found under their keys, such as `hardware.memory_gb=16`.
    pub tags: Vec<String>,
    /// Keys that are not told, with all below them, such as `hardware.gpu`.
    pub withheld: Vec<String>,
}

/// Something that is there and cannot be used or asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// What it is, such as `card1` or `nvidia 3`.
    pub part: String,
    /// What it said.
    pub reason: String,
}

/// The detected resources of a machine.
#[derive(Debug, Clone, PartialEq)]
pub struct Detection {
    /// As its node announces it.
    pub set: CapabilitySet,
    /// For each tag of the set, in its order, where it is from.
    pub sources: Vec<String>,
    /// What is there and left out.
    pub faults: Vec<Fault>,
}

/// What was found so far, with the source of each key and of all below it.
#[derive(Debug, Default)]
struct Found {
    hardware: Hardware,
    software: Software,
    sources: Vec<(String, String)>,
    faults: Vec<Fault>,
}

impl Found {
    fn source(&mut self, key: impl Into<String>, source: impl ToString) {
        self.sources.push((key.into(), source.to_string()));
    }

    /// Adds a graphics processor, to those that are like it.
    fn add_gpu(&mut self, gpu: Gpu, source: &str) {
        let gpus = &mut self.hardware.gpus;
        let is_alike = |other: &Gpu| {
            Gpu { count: None, free_gb: None, ..other.clone() }
                == Gpu { free_gb: None, ..gpu.clone() }
        };
        if let Some(other) = gpus.iter_mut().find(|other| is_alike(other)) {
            other.count = Some(other.count.unwrap_or(1) + 1);
            other.free_gb = other.free_gb.max(gpu.free_gb);
            return;
        }
        let number = gpus.len();
        gpus.push(Gpu { count: Some(1), ..gpu });
        self.source(format!("hardware.gpu.{number}"), source);
    }
}

/// Looks at a machine, again and again.
#[derive(Debug)]
pub struct Detector {
    roots: Roots,
    settings: Settings,
    helper: Helper,
    /// When the time of the last suspend was looked for, and how long the machine had run.
    uptime: Option<(Instant, Duration)>,
}

impl Detector {
    /// A detector that has looked at nothing yet.
    pub fn new(roots: Roots, settings: Settings, helper: Helper) -> Self {
        Self { roots, settings, helper, uptime: None }
    }

    /// Takes other settings from the next look on.
    pub fn set(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// Whether the machine was suspended since this was last asked. Devices that work are then tried again at
    /// the next look.
    pub fn woke(&mut self, now: Instant) -> bool {
        let text = fs::read_to_string(self.roots.proc.join("uptime")).unwrap_or_default();
        let seconds = text.split(' ').next().and_then(|seconds| seconds.parse().ok());
        let Some(Ok(uptime)) = seconds.map(Duration::try_from_secs_f64) else { return false };
        let (at, before) = self.uptime.replace((now, uptime)).unwrap_or((now, uptime));
        // The time of a suspend counts there, and `Instant` leaves it out.
        let slept = uptime.saturating_sub(before).saturating_sub(now.duration_since(at));
        let has_woken = slept > Duration::from_secs(1);
        if has_woken {
            self.helper.doubt();
        }
        has_woken
    }

    /// Looks at everything. It blocks, and fails only for settings that cannot be meant.
    pub fn detect(&mut self, now: Instant) -> Result<Detection, BadSet> {
        let mut found = Found::default();
        machine::scan(&self.roots, &mut found);
        drm::scan(&self.roots, &mut found);
        self.helper.scan(now, &mut found);
        let given = self.settings.tags.iter();
        let given = given.fold(CapabilitySet::builder(), |given, tag| given.tag(tag)).build()?;
        let set = CapabilitySet::builder().hardware(&found.hardware).software(&found.software);
        let withheld = self.settings.withheld.iter().map(|key| &**key);
        let keys = withheld.chain(given.tags().map(|tag| tag.key));
        let set = keys.fold(set, |set, key| set.without_key(key));
        let set = given.tags().fold(set, |set, tag| set.own_tag(tag)).build()?;
        let source = |tag: Tag<'_>| {
            if given.tags().any(|other| other == tag) {
                "settings".to_owned()
            } else {
                found.source_of(tag.key)
            }
        };
        Ok(Detection { sources: set.tags().map(source).collect(), set, faults: found.faults })
    }
}

impl Found {
    /// The source of the longest key that this one is or is below.
    fn source_of(&self, key: &str) -> String {
        let is_below = |above: &str| {
            key.strip_prefix(above).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let above = self.sources.iter().filter(|(above, _)| is_below(above));
        let longest = above.max_by_key(|(above, _)| above.len());
        longest.map_or_else(|| "this program".to_owned(), |(_, source)| source.clone())
    }
}

/// What a device or a driver calls itself, as tags can have it.
fn plain(text: &str) -> String {
    const MAX_CHARS: usize = 60;
    text.trim().chars().filter(|char| !char.is_control()).take(MAX_CHARS).collect()
}

/// Bytes in the unit of capabilities, rounded down.
fn gigabytes(bytes: u64) -> u64 {
    bytes / 1_000_000_000
}

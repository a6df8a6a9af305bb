//! Graphics processors that a driver's libraries tell about, through the helper process.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use net_caps::{Amount, Gpu, Predicate, Reason};
use net_detect::limits::{GPU_ANSWER_LIFETIME, MACHINE_SCAN_INTERVAL};
use net_detect::{Detection, Detector, Fault, Settings};

use crate::{Machine, source};

const NOT_SUPPORTED: u32 = 3;
const NO_PERMISSION: u32 = 4;
const GPU_IS_LOST: u32 = 15;
const UNKNOWN: u32 = 999;

/// A machine with the libraries.
struct Driven(Machine);

impl Driven {
    fn new() -> Self {
        let machine = Machine::new();
        machine.file("driver/answers", "");
        let library = machine.path("driver/libnvidia-ml.so.1");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/driver.c");
        let status =
            Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(source).status();
        assert!(status.unwrap().success());
        fs::copy(&library, machine.path("driver/libcuda.so")).unwrap();
        Self(machine)
    }

    /// Has calls go wrong, each by its question, device and error.
    fn fail(&self, answers: &str) {
        self.0.file("driver/answers", answers);
    }

    /// One that waits for so long.
    fn detector_in(&self, time: Duration) -> Detector {
        let library = self.0.path("driver/libnvidia-ml.so.1");
        self.0.detector_in_time(Settings::default(), library, time)
    }

    /// One that waits for helpers on a machine that is busy.
    fn detector(&self) -> Detector {
        self.detector_in(Duration::from_secs(60))
    }

    fn detect(&self, answers: &str) -> Detection {
        self.fail(answers);
        self.detector().detect(Instant::now()).unwrap()
    }
}

fn h100(count: u64, vram_gb: Amount, free_gb: Option<u64>) -> Gpu {
    Gpu {
        vendor: "nvidia".into(),
        model: "NVIDIA H100 80GB HBM3".into(),
        count: Some(count),
        vram_gb: Some(vram_gb),
        free_gb,
        ..Gpu::default()
    }
}

/// How many devices are alike.
fn count(detection: &Detection) -> Option<u64> {
    detection.set.hardware().gpus.first().and_then(|gpu| gpu.count)
}

fn parts(detection: &Detection) -> Vec<&str> {
    detection.faults.iter().map(|fault| &*fault.part).collect()
}

#[test]
fn devices_that_are_alike_are_counted() {
    let detection = Driven::new().detect("");
    assert_eq!(detection.set.hardware().gpus, [h100(8, Amount::Known(85), Some(83))]);
    assert_eq!(detection.faults, []);
    assert_eq!(source(&detection, "hardware.gpu.0.count=8"), "the driver of NVIDIA");
    assert_eq!(source(&detection, "software.driver.nvidia=550.90.07"), "the driver of NVIDIA");
}

#[test]
fn a_question_without_an_answer_leaves_the_device_there_with_all_others() {
    let driven = Driven::new();
    for error in [NOT_SUPPORTED, NO_PERMISSION, UNKNOWN] {
        let set = driven.detect(&format!("memory 3 {error}")).set;
        let gpus = [h100(7, Amount::Known(85), Some(83)), h100(1, Amount::Unknown, None)];
        assert_eq!(set.hardware().gpus, gpus);
        let large: Predicate = "gpu.1.vram_gb >= 0".parse().unwrap();
        let explanation = large.explain(&set);
        assert_eq!((explanation.0[0].holds, &explanation.0[0].reason), (false, &Reason::Unknown));
        let set = driven.detect(&format!("name 3 {error} version -1 {error}")).set;
        let gpus = set.hardware().gpus.iter();
        let gpus: Vec<_> = gpus.map(|gpu| (&*gpu.model, gpu.count, gpu.vram_gb)).collect();
        let memory = Some(Amount::Known(85));
        assert_eq!(gpus, [("NVIDIA H100 80GB HBM3", Some(7), memory), ("", Some(1), memory)]);
        assert!(!set.has_key("software.driver.nvidia"));
    }
}

#[test]
fn a_device_without_memory_of_its_own_shares_that_of_the_system() {
    let detection = Driven::new().detect(&format!("unified -1 1 memory -1 {NOT_SUPPORTED}"));
    let gpu = Gpu {
        model: "NVIDIA GB10".into(),
        vram_gb: None,
        shared_gb: Some(Amount::Known(200)),
        ..h100(8, Amount::Unknown, None)
    };
    assert_eq!(detection.set.hardware().gpus, [gpu]);
    assert_eq!(detection.faults, []);
}

#[test]
fn a_lost_device_hides_no_other_and_counts_again_when_it_is_back() {
    let driven = Driven::new();
    let mut detector = driven.detector();
    for question in ["handle", "name", "memory"] {
        driven.fail(&format!("{question} 3 {GPU_IS_LOST}"));
        let detection = detector.detect(Instant::now()).unwrap();
        assert_eq!(detection.set.hardware().gpus, [h100(7, Amount::Known(85), Some(83))]);
        assert_eq!(parts(&detection), ["nvidia 3"]);
        driven.fail("");
        let detection = detector.detect(Instant::now()).unwrap();
        assert_eq!((count(&detection), detection.faults), (Some(8), vec![]));
    }
}

#[test]
fn devices_that_may_not_be_opened_for_two_minutes_are_away_for_two_minutes() {
    let driven = Driven::new();
    let mut detector = driven.detector();
    let start = Instant::now();
    let mut counts = Vec::new();
    for look in 0..10 {
        let is_closed = (2..6).contains(&look);
        driven.fail(if is_closed { "init -1 999" } else { "" });
        let detection = detector.detect(start + MACHINE_SCAN_INTERVAL * look).unwrap();
        assert_eq!(!detection.faults.is_empty(), is_closed);
        counts.push(count(&detection).unwrap_or(0));
    }
    assert_eq!(counts, [8, 8, 0, 0, 0, 0, 8, 8, 8, 8]);
}

#[test]
fn a_device_counts_only_while_programs_can_compute_on_it() {
    let driven = Driven::new();
    let mut detector = driven.detector();
    let now = Instant::now();
    let mut look = |answers: &str, wakes_after: Option<&str>| {
        driven.fail(answers);
        let has_woken = wakes_after.is_some_and(|uptime| {
            driven.0.file("proc/uptime", uptime);
            detector.woke(now)
        });
        let detection = detector.detect(now).unwrap();
        (has_woken, count(&detection), detection.faults)
    };
    let fault = |number: usize, code: &str| {
        let reason = format!("programs cannot compute on it: {code}");
        Fault { part: format!("nvidia {number}"), reason }
    };
    let is_unknown = |number| fault(number, "CUDA_ERROR_UNKNOWN");
    assert_eq!(look("work 3 999", Some("5.0 1.0")), (false, Some(7), vec![is_unknown(3)]));
    assert_eq!(look("", None), (false, Some(8), vec![]));
    // Devices that work are not tried again before the machine slept.
    assert_eq!(look("cuda -1 999", Some("5.9 1.0")), (false, Some(8), vec![]));
    let (has_woken, left, faults) = look("cuda -1 999", Some("9999.9 1.0"));
    assert_eq!((has_woken, left, faults), (true, None, (0..8).map(is_unknown).collect()));
    // Other programs have all of its memory, or the device.
    assert_eq!(look("work 3 2 work 4 46", None), (false, Some(8), vec![]));
    // Neither file is a library, and the system's are not looked for behind them.
    driven.0.file("driver/libcuda.so", "none");
    driven.0.file("driver/libcuda.so.1", "none");
    let (_, left, faults) = look("", Some("99999.9 1.0"));
    let code = "the driver has no library of CUDA that can be loaded";
    assert_eq!((left, &faults[7]), (None, &fault(7, code)));
}

/// Looks until the helper gets its turn on a machine that is busy.
fn until(detector: &mut Detector, now: Instant, is_so: impl Fn(&Detection) -> bool) -> Detection {
    let mut looks = (0..100).map(|_| detector.detect(now).unwrap());
    looks.find(is_so).expect("it never is so")
}

#[test]
fn while_a_driver_hangs_its_last_answer_counts_for_a_while() {
    let driven = Driven::new();
    let now = Instant::now();
    let is_whole = |detection: &Detection| detection.faults.is_empty();
    let mut detector = driven.detector_in(Duration::from_millis(500));

    driven.fail("handle 3 -1");
    let partial = until(&mut detector, now, |detection| count(detection).is_some());
    assert_eq!((count(&partial), parts(&partial)), (Some(3), vec!["nvidia"]), "those before it");

    driven.fail("");
    assert_eq!(count(&until(&mut detector, now, is_whole)), Some(8));

    driven.fail("handle 3 -1");
    let stale = detector.detect(now + Duration::from_secs(9)).unwrap();
    assert_eq!((count(&stale), parts(&stale)), (Some(8), vec!["nvidia"]));
    assert_eq!(source(&stale, "hardware.gpu.0.count=8"), "the driver of NVIDIA, 9 s ago");
    let later = now + GPU_ANSWER_LIFETIME + Duration::from_secs(1);
    assert_ne!(count(&detector.detect(later).unwrap()), Some(8));

    driven.fail("");
    assert_eq!(count(&until(&mut detector, later, is_whole)), Some(8));
}

#[test]
fn a_device_that_hangs_at_work_hides_no_other() {
    let driven = Driven::new();
    driven.fail("work 3 -1");
    let mut detector = driven.detector_in(Duration::from_millis(500));
    let detection = until(&mut detector, Instant::now(), |detection| count(detection) == Some(7));
    assert_eq!(parts(&detection), ["nvidia 3"]);
}

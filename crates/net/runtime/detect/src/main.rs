//! Prints the detected hardware, the source of each value, and devices that are present but unusable.
#![allow(clippy::print_stdout, reason = "it is what the program is for")]

use std::process::ExitCode;
use std::time::Instant;

use net_detect::{Detector, Helper, Roots, Settings, run_helper};

fn main() -> ExitCode {
    if run_helper(std::env::args_os().skip(1)) {
        return ExitCode::SUCCESS;
    }
    let program = std::env::current_exe().unwrap_or_default();
    let roots = Roots::of_machine(".".into());
    let mut detector = Detector::new(roots, Settings::default(), Helper::new(program, None));
    match detector.detect(Instant::now()) {
        Ok(detection) => {
            for (tag, source) in detection.set.tags().zip(&detection.sources) {
                println!("{:50} {source}", tag.to_string());
            }
            for fault in &detection.faults {
                println!("not used: {}: {}", fault.part, fault.reason);
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

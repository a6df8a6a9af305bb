//! Measures the CPU load that other programs put on this machine (proc(5)).

/// Ticks of each core that a measurement covers at least: ten seconds.
const WINDOW_TICKS: u64 = 1_000;

/// Averages the load between two checks.
pub(crate) struct CpuMeter {
    cores: u32,
    last: Option<(u64, u64)>,
    percent: Option<f64>,
}

/// Ticks of all cores, and those in which other processes ran.
fn ticks() -> Option<(u64, u64)> {
    let read = |path| std::fs::read_to_string(path).ok();
    parse(&read("/proc/stat")?, &read("/proc/self/stat")?)
}

fn parse(machine: &str, process: &str) -> Option<(u64, u64)> {
    let sum = |text: &str, first, count| {
        text.split_whitespace()
            .skip(first)
            .take(count)
            .map(|word| word.parse::<u64>().ok())
            .sum::<Option<u64>>()
    };
    let all = sum(machine, 1, 8)?;
    let idle = sum(machine, 4, 2)?;
    let own = sum(process.rsplit_once(')')?.1, 11, 2)?;
    Some((all, all.saturating_sub(idle + own)))
}

impl CpuMeter {
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32);
        Self { cores, last: ticks(), percent: None }
    }

    /// The cores that this process may use, and the percent of the machine that others use, if that is known.
    pub(crate) fn read(&mut self) -> (u32, Option<f64>) {
        if let (Some(last), Some(now)) = (self.last, ticks())
            && now.0 >= last.0 + WINDOW_TICKS * u64::from(self.cores)
        {
            let new = 100.0 * now.1.saturating_sub(last.1) as f64 / (now.0 - last.0) as f64;
            (self.last, self.percent) =
                (Some(now), Some(self.percent.map_or(new, |old| old.midpoint(new))));
        }
        (self.cores, self.percent)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_own_process_and_idle_time_do_not_count() {
        let process = "7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 30 10 5 5 20";
        assert_eq!(
            super::parse("cpu  100 0 50 800 40 0 10 0 9 9\ncpu0 1", process),
            Some((1_000, 120))
        );
    }
}

//! Joins two network namespaces by a link that delays, loses and queues packets like a long path.
//!
//! Each namespace has a TUN device. What the kernel routes into one goes through the simulator's model of a
//! link, run by the real clock, and comes out of the other.
//!
//! Invariants: the namespaces and their devices are gone when the program has ended, unless it was killed.
#![allow(clippy::print_stdout, reason = "a command-line program")]

mod link;
mod namespace;

use std::io::Read;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Parser;
use net_sim::PPM;
use tokio::signal::unix::{SignalKind, signal};

use link::Impairment;

/// Join two network namespaces by a long and lossy link.
///
/// Ends, and removes both, on Ctrl-C, on SIGTERM, and at the end of its input. Needs root.
#[derive(Parser)]
#[command(after_help = "\
Figures are for each direction; two, as in `--loss 1,0`, are for the way from A to B and for the way back.

Examples:
  net-lab                                  100 Mbit/s, 50 ms there and back, 1 % loss
  ip netns exec lab-a ping 10.77.0.2       in another terminal
  net-lab --rate 500 --delay 100 --loss 0.01 --queue 6250")]
struct Arguments {
    /// Namespaces are called NAME-a and NAME-b.
    #[arg(long, default_value = "lab")]
    name: String,
    /// Mbit/s.
    #[arg(long, value_delimiter = ',', default_value = "100")]
    rate: Vec<f64>,
    /// Milliseconds, one way.
    #[arg(long, value_delimiter = ',', default_value = "25")]
    delay: Vec<f64>,
    /// Percent of packets that are lost by chance.
    #[arg(long, value_delimiter = ',', default_value = "1")]
    loss: Vec<f64>,
    /// Percent of packets that later ones overtake.
    #[arg(long, value_delimiter = ',', default_value = "0")]
    reorder: Vec<f64>,
    /// Kilobytes that may wait for the rate; what does not fit is dropped.
    #[arg(long, value_delimiter = ',', default_value = "625")]
    queue: Vec<f64>,
    /// Largest IP packet, bytes.
    #[arg(long, default_value_t = 1_500)]
    mtu: u16,
    /// Decides which packets are lost.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Arguments {
    /// What happens to packets in direction 0 or 1.
    fn impairment(&self, direction: usize) -> Impairment {
        let of = |figures: &[f64]| {
            let last = figures.last().copied().unwrap_or_default();
            figures.get(direction).copied().unwrap_or(last).max(0.0)
        };
        let ppm = |percent: f64| (percent / 100.0 * f64::from(PPM)) as u32;
        Impairment {
            bytes_per_s: (of(&self.rate) * 125_000.0) as u64,
            delay: std::time::Duration::from_nanos((of(&self.delay) * 1e6) as u64),
            loss_ppm: ppm(of(&self.loss)),
            reorder_ppm: ppm(of(&self.reorder)),
            queue_bytes: (of(&self.queue) * 1_000.0) as u64,
        }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("no link: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> std::io::Result<()> {
    let sides =
        [('a', 1), ('b', 2)].map(|(side, host)| (format!("{}-{side}", arguments.name), host));
    let [a, b] = sides.map(|(name, host)| namespace::with_device(&name, host, arguments.mtu));
    let a = a?;
    let b = b?;
    println!("{} 10.77.0.1 fd77::1 and {} 10.77.0.2 fd77::2 are joined", a.name, b.name);
    let is_over = Arc::new(AtomicBool::new(false));
    std::thread::spawn({
        let is_over = is_over.clone();
        move || {
            wait_for_end();
            is_over.store(true, Ordering::Relaxed);
        }
    });
    let impairments = [0, 1].map(|direction| arguments.impairment(direction));
    let report = link::carry([&a.device, &b.device], impairments, arguments.seed, &is_over)?;
    println!("{report}");
    Ok(())
}

/// Returns on Ctrl-C, on SIGTERM, or at the end of the input.
fn wait_for_end() {
    let (tell, told) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        // Whatever comes is of no interest, an error is an end.
        let _ = std::io::copy(&mut std::io::stdin().lock().by_ref(), &mut std::io::sink());
        let _ = tell.send(());
    });
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return;
    };
    runtime.block_on(async {
        let Ok(mut terminate) = signal(SignalKind::terminate()) else { return };
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
            _ = told => {}
        }
    });
}

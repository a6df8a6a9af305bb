//! The `aspen mesh ping` and `aspen mesh bench` commands: the latency and throughput of calls to a node.
//!
//! Both measure from this machine over a session of their own.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use net_commands::{Mesh, stop_signal};
use net_node::{ECHO, NodeId};
use serde_json::json;

use crate::args::{Bench, Ping};
use crate::failure::Failure;
use crate::print::Printer;

/// Bytes of a body when bandwidth is measured.
const LARGE_BODY: usize = 256 << 10;

async fn round_trip(mesh: &Mesh, peer: NodeId, body: Bytes) -> Result<Duration, Failure> {
    let begun = Instant::now();
    mesh.call(peer, ECHO, body).await?;
    Ok(begun.elapsed())
}

/// The value below which a fraction of the samples lies; samples are sorted.
fn quantile(samples: &[Duration], fraction: f64) -> Duration {
    let at = (samples.len() as f64 * fraction).ceil() as usize;
    samples.get(at.clamp(1, samples.len().max(1)) - 1).copied().unwrap_or_default()
}

pub(crate) async fn ping(mesh: &Mesh, options: &Ping, printer: &Printer) -> Result<(), Failure> {
    let peer = mesh.reach(&options.target, options.via.as_deref()).await?;
    let mut samples = Vec::new();
    let mut last = None;
    let mut sent = 0;
    let series = async {
        for i in 1..=options.count {
            sent = i;
            match round_trip(mesh, peer, Bytes::from_static(b"ping")).await {
                Ok(time) => {
                    printer.progress(&format!("{peer}: {i}, {:.3} ms", time.as_secs_f64() * 1e3));
                    samples.push(time);
                }
                Err(error) => {
                    printer.note(&format!("{peer}: {i}, {error}"));
                    last = Some(error);
                }
            }
            if i < options.count {
                tokio::time::sleep(options.interval).await;
            }
        }
        Ok(())
    };
    tokio::select! {
        ended = series => ended,
        stopped = stop_signal() => stopped,
    }?;
    if let (true, Some(error)) = (samples.is_empty(), last) {
        return Err(error);
    }
    samples.sort();
    let sum: Duration = samples.iter().sum();
    let micros = |time: Duration| time.as_micros() as u64;
    printer.record(&json!({
        "node": peer.to_string(),
        "sent": sent,
        "received": samples.len(),
        "min_us": micros(quantile(&samples, 0.0)),
        "avg_us": micros(sum / samples.len().max(1) as u32),
        "max_us": micros(quantile(&samples, 1.0)),
        "p99_us": micros(quantile(&samples, 0.99)),
    }))
}

pub(crate) async fn bench(mesh: &Mesh, options: &Bench, printer: &Printer) -> Result<(), Failure> {
    tokio::select! {
        measured = measure(mesh, options, printer) => measured,
        stopped = stop_signal() => {
            stopped?;
            Err(Failure::other("stopped before the measurement finished"))
        }
    }
}

async fn measure(mesh: &Mesh, options: &Bench, printer: &Printer) -> Result<(), Failure> {
    let peer = mesh.reach(&options.target, options.via.as_deref()).await?;
    let small = Bytes::from_static(&[7; 32]);
    printer.progress("one call at a time, 32 bytes");
    let begun = Instant::now();
    let mut samples = Vec::new();
    while begun.elapsed() < options.time {
        samples.push(round_trip(mesh, peer, small.clone()).await?);
    }
    samples.sort();
    printer.progress(&format!("{} calls at a time", options.in_flight));
    let calls = rate(mesh, peer, small, options.in_flight.into(), options.time).await?;
    printer.progress("bodies of 256 KiB, there and back");
    let large = rate(mesh, peer, Bytes::from(vec![7; LARGE_BODY]), 8, options.time).await?;
    printer.record(&json!({
        "node": peer.to_string(),
        "call_p50_us": quantile(&samples, 0.5).as_micros() as u64,
        "call_p99_us": quantile(&samples, 0.99).as_micros() as u64,
        "calls_per_s": calls as u64,
        "mbytes_per_s_each_way": (large * LARGE_BODY as f64 / 1e6) as u64,
    }))
}

/// Calls per second with so many under way.
async fn rate(
    mesh: &Mesh,
    peer: NodeId,
    body: Bytes,
    in_flight: usize,
    time: Duration,
) -> Result<f64, Failure> {
    let begun = Instant::now();
    let caller = || async {
        let mut count = 0u64;
        while begun.elapsed() < time {
            round_trip(mesh, peer, body.clone()).await?;
            count += 1;
        }
        Ok::<u64, Failure>(count)
    };
    let counts = join_all((0..in_flight).map(|_| caller())).await;
    let sum: u64 = counts.into_iter().sum::<Result<u64, Failure>>()?;
    Ok(sum as f64 / begun.elapsed().as_secs_f64())
}

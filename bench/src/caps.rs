//! Questions about what nodes can do: to one set, and to the sets of ten thousand nodes.

use std::collections::HashSet;
use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use net_caps::{
    Amount, CapabilityIndex, CapabilitySet, Gpu, Hardware, Model, Predicate, Software, Tool,
};
use net_types::NodeId;

use crate::measure::{Outcome, Plan, Series};

const NODES: u64 = 10_000;
/// Models that the nodes have among them; each node has five.
const MODELS: u64 = 200;
const VRAM_GB: [u64; 6] = [8, 16, 24, 48, 80, 141];

/// What one of the nodes can do. Every second one has a graphics processor, four fifths of these of one vendor.
fn node(number: u64) -> CapabilitySet {
    let gpu = Gpu {
        vendor: if number.is_multiple_of(10) { "amd" } else { "nvidia" }.into(),
        model: format!("model {}", number / 2 % 6),
        count: Some(1 + number / 2 % 8),
        vram_gb: Some(Amount::Known(VRAM_GB[(number / 2 % 6) as usize])),
        ..Gpu::default()
    };
    let hardware = Hardware {
        cpu_cores: Some(8 << (number % 4)),
        memory_gb: Some(16 << (number % 6)),
        gpus: if number.is_multiple_of(2) { vec![gpu] } else { Vec::new() },
        ..Hardware::default()
    };
    let software = Software { os: "linux".into(), arch: "x86_64".into(), ..Software::default() };
    let models = (0..5).map(|model| Model {
        id: format!("model-{}", (number * 7 + model * 41) % MODELS),
        context_length: Some(8_192 << (model % 4)),
        modalities: vec!["text".into()],
        ..Model::default()
    });
    let tools =
        (0..5).map(|tool| Tool { id: format!("tool-{}", (number + tool) % 50), ..Tool::default() });
    let mut builder = CapabilitySet::builder()
        .hardware(&hardware)
        .software(&software)
        .models(&models.collect::<Vec<_>>())
        .tag(&format!("region:r{}", number % 8));
    let tools: Vec<_> = tools.collect();
    for tool in &tools {
        builder = builder.tool_runs(&tool.id).serves(&tool.id);
    }
    builder.tools(&tools).build().unwrap()
}

fn ask(text: &str) -> Predicate {
    text.parse().unwrap()
}

/// Nanoseconds of one `run`: the median of many short stretches, so that other programs do not count.
fn nanoseconds(time: Duration, mut run: impl FnMut()) -> (f64, u64) {
    const STRETCH: u32 = 32;
    let start = Instant::now();
    let mut stretches = Series::default();
    let mut count = 0;
    while start.elapsed() < time {
        let begin = Instant::now();
        (0..STRETCH).for_each(|_| run());
        stretches.push(begin.elapsed().as_nanos() as f64 / f64::from(STRETCH));
        count += u64::from(STRETCH);
    }
    (stretches.median(), count)
}

/// Each question in turn, in `unit`s of so many nanoseconds; the first is the figure, the others are notes.
fn questions(
    plan: &Plan,
    base_name: &'static str,
    (unit, unit_ns): (&'static str, f64),
    questions: &[(&str, Predicate)],
    mut run: impl FnMut(&Predicate),
    mut base: impl FnMut(),
) -> Outcome {
    let mut series = Vec::new();
    let mut bases = Series::default();
    let mut n = 0;
    series.resize_with(questions.len(), Series::default);
    let time = plan.round_time / (questions.len() as u32 + 1);
    for _ in 0..plan.rounds {
        for ((_, predicate), series) in questions.iter().zip(&mut series) {
            let (ns, count) = nanoseconds(time, || run(predicate));
            series.push(ns / unit_ns);
            n += count;
        }
        bases.push(nanoseconds(time, &mut base).0 / unit_ns);
    }
    let named = questions.iter().zip(&series);
    let notes =
        named.map(|((name, _), series)| (name.to_string(), series.median(), unit)).collect();
    Outcome { ours: series.swap_remove(0), base: bases, base_name, unit, n, notes }
}

/// Questions to one set.
pub(crate) fn filter(plan: &Plan) -> Outcome {
    let set = node(8);
    let six = "gpu and gpu.vram_gb >= 40 and gpu.vendor:nvidia and memory_gb >= 16 and region:r0 and os:linux";
    let list = [
        ("has a GPU", ask("gpu")),
        ("GPU of 40 GB", ask("gpu and gpu.vram_gb >= 40")),
        ("six clauses", ask(six)),
        ("a model", ask("model.id = model-97")),
    ];
    list.iter().for_each(|(name, predicate)| assert!(predicate.matches(&set), "{name}"));
    let tags: HashSet<String> = set.tags().map(|tag| tag.to_string()).collect();
    let run = |predicate: &Predicate| _ = black_box(black_box(predicate).matches(black_box(&set)));
    let base = || _ = black_box(black_box(&tags).contains(black_box("hardware.gpu")));
    questions(plan, "HashSet<String>::contains", ("ns", 1.0), &list, run, base)
}

/// Questions to the index of all nodes.
pub(crate) fn find(plan: &Plan) -> Outcome {
    let sets: Vec<_> = (0..NODES).map(|number| Arc::new(node(number))).collect();
    let mut index = CapabilityIndex::default();
    let start = Instant::now();
    for (number, set) in (0..).zip(&sets) {
        assert!(index.put(NodeId(number), set.clone()));
    }
    let put = start.elapsed();
    let complex = "gpu and gpu.vram_gb >= 40 and (model.id = model-7 or model.id = model-8) and not region:r1";
    let list = [
        ("a tag, 1,250 nodes", ask("region:r1")),
        ("GPU, 5,000 nodes", ask("gpu")),
        ("GPU vendor, 4,000 nodes", ask("gpu.vendor:nvidia")),
        ("memory, 5,000 nodes", ask("memory_gb >= 128")),
        ("model, 250 nodes", ask("model.id = model-7")),
        ("five clauses, 117 nodes", ask(complex)),
    ];
    for (name, predicate) in &list {
        let found = sets.iter().filter(|set| predicate.matches(set)).count();
        println!("  {name}: {found}");
        assert_eq!(index.count(predicate), found);
    }
    let run = |predicate: &Predicate| _ = black_box(index.find(black_box(predicate)));
    let tag = &list[0].1;
    let base = || _ = black_box(sets.iter().filter(|set| tag.matches(set)).count());
    let mut outcome = questions(plan, "a look at each set", ("us", 1_000.0), &list, run, base);
    let each = put.as_nanos() as f64 / NODES as f64;
    outcome.notes.push(("a new node".into(), each / 1_000.0, "us"));
    let bytes = index.memory_bytes() as f64 / NODES as f64;
    outcome.notes.push(("memory of a node".into(), bytes / 1_024.0, "KiB"));
    outcome
}

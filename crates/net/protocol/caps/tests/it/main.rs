//! What nodes say of themselves and how others ask for it, through the crate's public functions.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod answers;
mod encodings;
mod parts;
mod questions;

use net_caps::{Amount, CapabilitySet, Gpu, Hardware, Limits, Model, Predicate, Software, Tool};

fn ask(text: &str) -> Predicate {
    text.parse().unwrap_or_else(|error: net_caps::BadPredicate| panic!("{}", error.in_text(text)))
}

/// A set with these tags.
fn set(tags: &[&str]) -> CapabilitySet {
    let builder = tags.iter().fold(CapabilitySet::builder(), |builder, tag| builder.tag(tag));
    builder.build().unwrap()
}

fn names(pairs: &[(&str, &str)]) -> std::collections::BTreeMap<String, String> {
    pairs.iter().map(|(name, version)| (name.to_string(), version.to_string())).collect()
}

/// A node with graphics processors, five models, twenty tools and twenty services.
fn gpu_node() -> CapabilitySet {
    let hardware = Hardware {
        cpu_cores: Some(32),
        cpu_threads: Some(64),
        cpu_features: vec!["avx2".into(), "avx512f".into()],
        memory_gb: Some(256),
        storage_gb: Some(3_840),
        network_gbps: Some(100),
        gpus: vec![Gpu {
            vendor: "nvidia".into(),
            model: "NVIDIA H100 80GB HBM3".into(),
            count: Some(8),
            vram_gb: Some(Amount::Known(85)),
            ..Gpu::default()
        }],
        accelerators: Vec::new(),
    };
    let software = Software {
        os: "linux".into(),
        os_version: "6.1.0-13-amd64".into(),
        arch: "x86_64".into(),
        runtimes: names(&[("python", "3.12.1"), ("cuda", "12.4")]),
        frameworks: names(&[("pytorch", "2.5.1")]),
        drivers: names(&[("nvidia", "550.90.07")]),
        hostname: "gpu-7".into(),
    };
    let model = |number: u64| Model {
        id: format!("llama3.1:{number}b"),
        version: "2024-07-23".into(),
        context_length: Some(32_768 * (1 + number)),
        modalities: vec!["image".into(), "text".into()],
        quantization: "q4_k_m".into(),
        tokens_per_sec: Some(80 + number),
        is_loaded: number == 0,
    };
    let tool = |number: u64| Tool {
        id: format!("web.search-{number}"),
        version: "1.4.0".into(),
        is_streaming: number.is_multiple_of(2),
        schema_hash: format!("{:064x}", u128::MAX - u128::from(number)),
    };
    let models = (0..5).map(model);
    let tools = (0..20).map(tool);
    let models: Vec<_> = models.collect();
    let tools: Vec<_> = tools.collect();
    let limits = Limits { max_concurrent_requests: Some(64), ..Limits::default() };
    let mut builder = CapabilitySet::builder()
        .hardware(&hardware)
        .software(&software)
        .models(&models)
        .tools(&tools)
        .limits(&limits)
        .tag("region:eu")
        .metadata("owner", "team a");
    for tool in &tools {
        builder = builder.tool_runs(&tool.id).serves(&tool.id);
    }
    builder.build().unwrap()
}

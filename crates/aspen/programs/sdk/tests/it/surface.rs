//! `sdk/vectors/surface.json` lists what languages can do. Their tests read it, to leave out nothing.

use std::path::Path;

use serde_json::{Map, Value, json};

fn described((classes, records): aspen_sdk::Surface) -> Value {
    let class = |class: &&net_sdk::Class| {
        let operations =
            class.operations.iter().map(|one| (one.name.to_owned(), json!(one.arguments)));
        (class.name.to_owned(), Value::Object(operations.collect()))
    };
    let classes: Map<_, _> = classes.iter().map(class).collect();
    let records: Map<_, _> =
        records.iter().map(|(name, fields)| ((*name).to_owned(), json!(fields))).collect();
    json!({ "classes": classes, "records": records })
}

/// With `UPDATE_GOLDEN` set, writes the file.
#[test]
fn the_list_of_operations_is_up_to_date() {
    let mut all = described(aspen_sdk::surface());
    let mut jobs = described(aspen_sdk::job_surface());
    // Each language has its own tests for jobs, so they stand apart.
    let entry = all["classes"]["Cluster"].as_object_mut().unwrap().remove("jobs").unwrap();
    jobs["classes"]["Cluster"] = json!({ "jobs": entry });
    all["jobs"] = jobs;
    all["bus"] = described((net_sdk_bus::CLASSES.into(), Vec::new()));
    all["operators"] = described((net_sdk::OPERATOR_CLASSES.into(), Vec::new()));
    for (class, names) in [
        ("Cluster", "aggregators operator sql"),
        ("Daemons", "fork lineage rewind scale skip unpin why"),
    ] {
        for name in names.split(' ') {
            let entry = all["classes"][class].as_object_mut().unwrap().remove(name).unwrap();
            all["operators"]["classes"][class][name] = entry;
        }
    }
    let text = serde_json::to_string_pretty(&all);
    let text = text.unwrap() + "\n";
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../sdk/vectors/surface.json");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&file, &text).unwrap();
    }
    let found = std::fs::read_to_string(&file).unwrap_or_default();
    assert!(
        found == text,
        "{} is not up to date: run this test with UPDATE_GOLDEN=1",
        file.display()
    );
}

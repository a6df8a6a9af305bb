//! Reads `.aspen/ci.json`, and reports every error in it.

use std::cell::RefCell;
use std::ops::Range;

use serde_json::Value;

use crate::fields::{Field, is_name};
use crate::glob::relative;
use crate::limits::{
    MAX_PIPELINE_BYTES, MAX_PIPELINE_JOBS, MAX_PIPELINE_LIST, MAX_PIPELINE_PATH_BYTES,
    MAX_PIPELINE_RETRIES, MAX_PIPELINE_TIMEOUT_SECONDS,
};
use crate::pipeline::order;
use crate::{Cache, FileError, Glob, JobSpec, NixBuild, Pipeline, Triggers};

/// The name of a pipeline whose file gives none.
pub const DEFAULT_NAME: &str = "ci";
const RUN_TIMEOUT_SECONDS: u64 = 7_200;
const JOB_TIMEOUT_SECONDS: u64 = 3_600;

const PIPELINE: &[&str] = &["name", "description", "triggers", "env", "timeout_secs", "stages"];
const TRIGGERS: &[&str] = &["refs", "patches", "only_paths", "ignore_paths"];
const STAGE: &[&str] = &["name", "depends_on", "parallel", "when", "jobs"];
const JOB: &[&str] = &[
    "name",
    "script",
    "command",
    "nix",
    "args",
    "env",
    "working_dir",
    "timeout_secs",
    "retry_count",
    "allow_failure",
    "depends_on",
    "artifacts",
    "artifact_from",
    "secrets",
    "pool",
    "network",
    "cache",
];

/// A stage while the file is read.
struct Stage<'f> {
    field: Field<'f>,
    name: String,
    jobs: Range<usize>,
}

impl Pipeline {
    /// Reads a file. Returns its errors, at most 100, unless it is valid.
    pub fn parse(file: &[u8]) -> Result<Self, Vec<FileError>> {
        let whole = |problem| vec![FileError { location: String::new(), problem }];
        if file.len() > MAX_PIPELINE_BYTES {
            return Err(whole("the file has more than 1 MiB; move scripts into files".to_owned()));
        }
        let value: Value = serde_json::from_slice(file)
            .map_err(|error| whole(format!("invalid JSON: {error}")))?;
        let errors = RefCell::default();
        match (pipeline(&Field::root(&value, &errors)), errors.take()) {
            (Some(pipeline), errors) if errors.is_empty() => Ok(pipeline),
            (_, errors) => Err(errors),
        }
    }
}

fn timeout(of: &Field<'_>) -> Option<u64> {
    of.get("timeout_secs").number(1..=MAX_PIPELINE_TIMEOUT_SECONDS)
}

fn pipeline(root: &Field<'_>) -> Option<Pipeline> {
    root.is_object_of(PIPELINE).then_some(())?;
    // It is for readers of the file.
    root.get("description").text();
    Some(Pipeline {
        name: root.get("name").name().unwrap_or_else(|| DEFAULT_NAME.to_owned()),
        triggers: triggers(&root.get("triggers")),
        env: root.get("env").variables(),
        timeout_seconds: timeout(root).unwrap_or(RUN_TIMEOUT_SECONDS),
        jobs: jobs(&root.get("stages").required()),
    })
}

fn refs(field: &Field<'_>) -> Option<Vec<Glob>> {
    field.is_present().then(|| field.list(Glob::of_refs))
}

fn triggers(field: &Field<'_>) -> Triggers {
    field.is_object_of(TRIGGERS);
    Triggers {
        refs: refs(&field.get("refs")),
        patches: field.get("patches").flag().unwrap_or(true),
        only_paths: field.get("only_paths").list(str::parse),
        ignore_paths: field.get("ignore_paths").list(str::parse),
    }
}

/// Reads a name that none of the others may have.
fn unique<'n>(of: &Field<'_>, kind: &str, mut others: impl Iterator<Item = &'n String>) -> String {
    let field = of.get("name").required();
    let Some(name) = field.name() else { return String::new() };
    if others.any(|other| *other == name) {
        field.report(format!("another {kind} has the name {name:?} too"));
    }
    name
}

fn jobs(list: &Field<'_>) -> Vec<JobSpec> {
    let mut stages = Vec::<Stage<'_>>::new();
    let mut jobs = Vec::<JobSpec>::new();
    let mut fields = Vec::new();
    for field in list.some_items(MAX_PIPELINE_JOBS) {
        if !field.is_object_of(STAGE) {
            continue;
        }
        let stage = unique(&field, "stage", stages.iter().map(|stage| &stage.name));
        let when = refs(&field.get("when"));
        let first = jobs.len();
        for own in field.get("jobs").required().some_items(MAX_PIPELINE_JOBS) {
            if jobs.len() == MAX_PIPELINE_JOBS {
                list.report(format!("a pipeline has at most {MAX_PIPELINE_JOBS} jobs"));
                return jobs;
            }
            if own.is_object_of(JOB) {
                let name = unique(&own, "job", jobs.iter().map(|job| &job.name));
                jobs.push(JobSpec { stage: stage.clone(), name, when: when.clone(), ..job(&own) });
                fields.push(own);
            }
        }
        stages.push(Stage { field, name: stage, jobs: first..jobs.len() });
    }
    stages.iter().for_each(|stage| link_stage(stage, &stages, &mut jobs));
    fields.iter().enumerate().for_each(|(index, field)| link_job(field, index, &mut jobs));
    report_cycle(list, &jobs);
    jobs
}

/// A job without its names and dependencies.
fn job(field: &Field<'_>) -> JobSpec {
    let (script, args) = program(field);
    let cache = field.get("cache");
    let cache = cache.is_object_of(&["key", "key_files", "paths", "shared"]).then(|| Cache {
        key: cache.get("key").required().name().unwrap_or_default(),
        paths: (cache.get("paths").required().some_items(MAX_PIPELINE_LIST).iter())
            .filter_map(|path| path.parsed(str::parse))
            .collect(),
        key_files: cache.get("key_files").list(key_file),
        is_shared: cache.get("shared").flag().unwrap_or(false),
    });
    let nix = nix_build(field);
    JobSpec {
        script,
        args,
        env: field.get("env").variables(),
        working_dir: field.get("working_dir").parsed(relative).map(str::to_owned),
        timeout_seconds: timeout(field).unwrap_or(JOB_TIMEOUT_SECONDS),
        retries: field.get("retry_count").number(0..=MAX_PIPELINE_RETRIES).unwrap_or(0) as u32,
        allow_failure: field.get("allow_failure").flag().unwrap_or(false),
        artifacts: field.get("artifacts").list(str::parse),
        secrets: field.get("secrets").list(secret),
        pool: field.get("pool").name(),
        needs_network: field.get("network").flag().unwrap_or(nix.is_some()),
        nix,
        cache,
        ..JobSpec::default()
    }
}

fn nix_build(job: &Field<'_>) -> Option<NixBuild> {
    let nix = job.get("nix");
    nix.is_object_of(&["cache", "build", "file", "upload"]).then_some(())?;
    for other in ["script", "command", "args"].map(|name| job.get(name)) {
        if other.is_present() {
            other.report("a job with \"nix\" has no command of its own");
        }
    }
    if job.get("network").flag() == Some(false) {
        job.get("network").report("a job with \"nix\" needs the network to reach its cache");
    }
    let targets = nix.get("build").list(|text| Ok(text.to_owned()));
    nix.get("build").limit_bytes(targets.iter());
    Some(NixBuild {
        cache: nix.get("cache").required().name().unwrap_or_default(),
        file: nix.get("file").parsed(relative).map(str::to_owned),
        targets,
        should_upload: nix.get("upload").flag().unwrap_or(true),
    })
}

fn key_file(text: &str) -> Result<String, &'static str> {
    if text.contains(['*', '?', '\n', '\r']) {
        Err("write the path of one file or folder, without wildcards")
    } else {
        relative(text).map(str::to_owned)
    }
}

fn secret(text: &str) -> Result<String, &'static str> {
    if text.len() <= MAX_PIPELINE_PATH_BYTES && text.split('/').all(is_name) {
        Ok(text.to_owned())
    } else {
        Err("write the name of a secret below ci/TEAM/NAME, such as deploy or prod/db")
    }
}

/// The script and the arguments of a job.
fn program(job: &Field<'_>) -> (String, Vec<String>) {
    let script = job.get("script");
    let command = job.get("command");
    if script.is_present() == command.is_present() && !job.get("nix").is_present() {
        job.report("a job has either \"script\" or \"command\"");
    }
    let program = command.parsed(|text| {
        if text.is_empty() || text.contains(char::is_whitespace) {
            Err("write only the program here and the rest in \"args\", or use \"script\"")
        } else {
            Ok(text.to_owned())
        }
    });
    let args: Vec<String> =
        program.into_iter().chain(job.get("args").list(|text| Ok(text.to_owned()))).collect();
    job.get("args").limit_bytes(args.iter());
    let lines = script.some_items(MAX_PIPELINE_BYTES);
    let text = lines.iter().filter_map(Field::text).collect::<Vec<_>>().join("\n");
    // On the first line, so that the shell's errors have the line numbers of the script.
    let start = if !script.is_present() || text.starts_with("#!") { "" } else { "set -e; " };
    (format!("{start}{text}"), args)
}

/// Finds each name of a list among others. Returns its field and its index.
fn resolve<'f>(list: &Field<'f>, kind: &str, names: &[&str]) -> Vec<(Field<'f>, usize)> {
    let find = |item: Field<'f>| {
        let name = item.text()?;
        let index = names.iter().position(|known| *known == name);
        if index.is_none() {
            item.report(format!("there is no {kind} {name:?}"));
        }
        Some((item, index?))
    };
    list.items(MAX_PIPELINE_LIST).into_iter().filter_map(find).collect()
}

/// A stage waits for the stages that it names, or else for all before it.
fn link_stage(stage: &Stage<'_>, stages: &[Stage<'_>], jobs: &mut [JobSpec]) {
    let names: Vec<&str> = stages.iter().map(|stage| stage.name.as_str()).collect();
    let depends_on = stage.field.get("depends_on");
    let named = resolve(&depends_on, "stage", &names);
    let is_parallel = stage.field.get("parallel").flag().unwrap_or(true);
    for index in stage.jobs.clone() {
        let job = &mut jobs[index];
        job.needs.extend(named.iter().flat_map(|(_, other)| stages[*other].jobs.clone()));
        let first = if depends_on.is_present() { stage.jobs.start } else { 0 };
        job.after.extend(first..if is_parallel { stage.jobs.start } else { index });
    }
}

fn link_job(field: &Field<'_>, index: usize, jobs: &mut [JobSpec]) {
    let names: Vec<&str> = jobs.iter().map(|job| job.name.as_str()).collect();
    let named = resolve(&field.get("depends_on"), "job", &names);
    let sources = resolve(&field.get("artifact_from"), "job", &names);
    for (item, source) in sources.iter().filter(|(_, source)| jobs[*source].artifacts.is_empty()) {
        item.report(format!("the job {:?} has no \"artifacts\"", names[*source]));
    }
    let job = &mut jobs[index];
    job.artifact_from = sources.iter().map(|(_, source)| *source).collect();
    job.needs.extend(named.iter().chain(&sources).map(|(_, other)| *other));
    job.after.extend(&job.needs);
}

/// Reports one cycle, if there is any.
fn report_cycle(list: &Field<'_>, jobs: &[JobSpec]) {
    let placed = order(jobs);
    let is_stuck = |job: &usize| !placed.contains(job);
    // Each job that is stuck waits for another one, so the path meets itself.
    let mut path = Vec::new();
    let mut next = (0..jobs.len()).find(is_stuck);
    while let Some(job) = next {
        if let Some(start) = path.iter().position(|seen| *seen == job) {
            let cycle = path[start..].iter().chain([&job]).map(|job| jobs[*job].name.as_str());
            let cycle = cycle.collect::<Vec<_>>().join(" -> ");
            return list.report(format!(
                "jobs wait for each other: {cycle}. A stage without \"depends_on\" waits for all stages before it"
            ));
        }
        path.push(job);
        next = jobs[job].after.iter().copied().find(is_stuck);
    }
}

//! A valid definition of a pipeline. `parse.rs` reads it from `.aspen/ci.json`.
//!
//! Invariants: the names of jobs are unique; jobs refer to each other by index, and without a cycle; paths stay
//! in the job's folder, and names of secrets below the repository's path.

use std::collections::{BTreeMap, BTreeSet};

use aspen_forge::{Branch, RefName};

use crate::{Glob, RunSummary};

/// A pipeline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pipeline {
    /// Its name.
    pub name: String,
    /// What starts it.
    pub triggers: Triggers,
    /// Variables of all jobs.
    pub env: BTreeMap<String, String>,
    /// Time from the start of the first job to the end of the last.
    pub timeout_seconds: u64,
    /// The jobs of all stages, in the order of the file.
    pub jobs: Vec<JobSpec>,
}

/// What starts a pipeline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Triggers {
    /// Pushes to these refs; absent is the default branch.
    pub refs: Option<Vec<Glob>>,
    /// Whether patches do.
    pub patches: bool,
    /// If there are any, one of them must cover a changed file.
    pub only_paths: Vec<Glob>,
    /// Changes of these files do not count.
    pub ignore_paths: Vec<Glob>,
}

/// A job of a pipeline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobSpec {
    /// The name of its stage.
    pub stage: String,
    /// Its name.
    pub name: String,
    /// If present, it runs only for these refs, and never for a patch.
    pub when: Option<Vec<Glob>>,
    /// A script, or empty.
    pub script: String,
    /// The arguments of the script, or else the program and its arguments.
    pub args: Vec<String>,
    /// A build with Nix, in place of a script or a program.
    pub nix: Option<NixBuild>,
    /// Its own variables.
    pub env: BTreeMap<String, String>,
    /// The folder of the repository in which it starts.
    pub working_dir: Option<String>,
    /// Time for one attempt.
    pub timeout_seconds: u64,
    /// Further attempts after a failure.
    pub retries: u32,
    /// Whether the run continues if it fails.
    pub allow_failure: bool,
    /// All jobs that end before it starts.
    pub after: BTreeSet<usize>,
    /// The jobs among these that the file names. If `when` leaves one of them out, this job is left out too.
    pub needs: BTreeSet<usize>,
    /// The jobs among these whose artifacts it gets, in the order in which they are unpacked.
    pub artifact_from: Vec<usize>,
    /// The files that it keeps.
    pub artifacts: Vec<Glob>,
    /// Names of its secrets; see [`secret_path`](RunSummary::secret_path).
    pub secrets: Vec<String>,
    /// The pool of workers that run it.
    pub pool: Option<String>,
    /// Whether it asks for the network of its worker.
    pub needs_network: bool,
    /// Files that it shares with later runs.
    pub cache: Option<Cache>,
}

/// Files that runs of a ref share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cache {
    /// Jobs with the same key share them.
    pub key: String,
    /// The files.
    pub paths: Vec<Glob>,
    /// Files of the commit, such as lock files. The cache counts only while they stay the same.
    pub key_files: Vec<String>,
    /// Whether runs with less trust may read it.
    pub is_shared: bool,
}

fn any_matches(patterns: &[Glob], name: &RefName) -> bool {
    patterns.iter().any(|pattern| pattern.matches(name.as_str()))
}

/// A job that builds with Nix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NixBuild {
    /// The Nix cache that it reads.
    pub cache: String,
    /// A file with derivations, in place of a flake.
    pub file: Option<String>,
    /// Outputs of flakes, or attributes of the file. Empty for Nix's default.
    pub targets: Vec<String>,
    /// Whether trusted runs of protected refs upload the results.
    pub should_upload: bool,
}

impl Triggers {
    /// Whether a change of a ref starts the pipeline.
    pub fn has_ref(&self, name: &RefName, default_branch: &Branch) -> bool {
        match &self.refs {
            Some(patterns) => any_matches(patterns, name),
            None => *name == default_branch.to_ref(),
        }
    }

    /// Whether it matters which files have changed.
    pub fn filters_paths(&self) -> bool {
        !self.only_paths.is_empty() || !self.ignore_paths.is_empty()
    }

    /// Whether a change of a file counts.
    pub fn has_path(&self, path: &str) -> bool {
        let covered = |patterns: &[Glob]| patterns.iter().any(|pattern| pattern.covers(path));
        (self.only_paths.is_empty() || covered(&self.only_paths)) && !covered(&self.ignore_paths)
    }
}

impl Pipeline {
    /// For each job, whether `when` leaves it out of a run for a ref, or for a patch.
    pub fn left_out(&self, name: &RefName, is_patch: bool) -> Vec<bool> {
        let applies = |when: &Vec<Glob>| !is_patch && any_matches(when, name);
        let mut left_out: Vec<bool> =
            self.jobs.iter().map(|job| !job.when.as_ref().is_none_or(applies)).collect();
        for index in order(&self.jobs) {
            left_out[index] |= self.jobs[index].needs.iter().any(|needed| left_out[*needed]);
        }
        left_out
    }

    /// The variables of a job in a run, without its secrets.
    pub fn variables(&self, job: &JobSpec, run: &RunSummary) -> BTreeMap<String, String> {
        // A script that looks for its main branch must not find it in a patch.
        let ref_name = run.own_ref();
        let own = [
            ("CI", "true".to_owned()),
            ("CI_REPO", run.repo.to_string()),
            ("CI_COMMIT", run.commit.to_string()),
            ("CI_REF", ref_name.to_string()),
            ("CI_RUN", run.number.to_string()),
            ("CI_PATCH", run.patch.map(|patch| patch.to_string()).unwrap_or_default()),
            ("CI_JOB", job.name.clone()),
        ];
        let own = own.map(|(name, value)| (name.to_owned(), value));
        self.env.clone().into_iter().chain(job.env.clone()).chain(own).collect()
    }
}

/// The jobs, each after its dependencies. Jobs in or behind a cycle are missing.
pub(crate) fn order(jobs: &[JobSpec]) -> Vec<usize> {
    let mut order = Vec::new();
    let mut is_placed = vec![false; jobs.len()];
    while let Some(next) = (0..jobs.len())
        .find(|job| !is_placed[*job] && jobs[*job].after.iter().all(|other| is_placed[*other]))
    {
        is_placed[next] = true;
        order.push(next);
    }
    order
}

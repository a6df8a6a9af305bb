//! What a run does next.

use aspen_ci::JobState::{Cancelled, Failed, Queued, Running, Success};
use aspen_ci::{Archive, JobState, Pipeline, Run, RunStatus, RunSummary, Stop};
use net_blobs::BlobHash;
use serde_json::{Value, json};

use crate::{pipeline, summary};

struct Case {
    pipeline: Pipeline,
    run: Run,
    stop: Option<Stop>,
}

impl Case {
    /// Stages and jobs get a name and a script, unless they have them.
    fn new(mut stages: Value, summary: RunSummary) -> Self {
        for (index, stage) in stages.as_array_mut().unwrap().iter_mut().enumerate() {
            stage["name"] = json!(format!("s{index}"));
            for job in stage["jobs"].as_array_mut().unwrap() {
                if job.is_string() {
                    *job = json!({ "name": job });
                }
                job["script"] = json!("true");
            }
        }
        let pipeline = pipeline(&json!({ "timeout_secs": 60, "stages": stages }));
        let mut run = Run { jobs: pipeline.first_jobs(&summary), summary, errors: Vec::new() };
        pipeline.advance(&mut run, None, 10);
        Self { pipeline, run, stop: None }
    }

    /// The first letter of each job's state; `-` for a skipped job.
    fn states(&self) -> String {
        self.run.jobs.iter().map(|job| job.state.name().replace("skipped", "-").remove(0)).collect()
    }

    /// A worker reports a job.
    fn report(&mut self, name: &str, state: JobState) -> String {
        let job = self.run.jobs.iter_mut().find(|job| job.name == name).unwrap();
        assert!(matches!(job.state, Queued | Running), "{name} was not submitted");
        (job.state, job.note, job.started_ms) = (state, None, Some(20));
        job.artifact = (state == Success).then_some(Archive { blob: BlobHash([1; 32]), bytes: 1 });
        self.pipeline.advance(&mut self.run, self.stop.as_ref(), 30);
        self.states()
    }

    fn result(&self) -> (RunStatus, Option<&str>) {
        assert_eq!(self.run.summary.finished_ms.is_some(), self.run.summary.status.is_final());
        (self.run.summary.status, self.run.summary.note.as_deref())
    }
}

#[test]
fn stages_run_in_order_unless_they_name_others() {
    let stages = json!([
        { "jobs": ["a", "b"] },
        { "jobs": ["c", "d"], "parallel": false },
        { "jobs": ["e"], "depends_on": [] },
        { "jobs": ["f", { "name": "g", "depends_on": "f" }], "depends_on": "s0" },
    ]);
    let mut case = Case::new(stages, summary());
    assert_eq!(case.states(), "qqwwqww");
    assert!(case.result().1.unwrap().ends_with("aspen job worker start --allow-shell"));
    assert_eq!(case.report("a", Running), "rqwwqww");
    assert_eq!(case.result(), (RunStatus::Running, None));
    assert_eq!(case.report("a", Success), "sqwwqww");
    assert_eq!(case.report("b", Success), "ssqwqqw");
    assert_eq!(case.report("c", Success), "sssqqqw");
    assert_eq!(case.report("f", Success), "sssqqsq");
    ["d", "e", "g"].into_iter().for_each(|job| drop(case.report(job, Success)));
    assert_eq!(case.result(), (RunStatus::Success, None));
}

#[test]
fn a_failure_skips_what_waits_for_it_and_lets_the_rest_finish() {
    let mut case =
        Case::new(json!([{ "jobs": ["a", "b"] }, { "jobs": ["c"] }, { "jobs": ["d"] }]), summary());
    assert_eq!(case.report("a", Failed), "fq--");
    assert_eq!(case.result().0, RunStatus::Running);
    case.report("b", Success);
    assert_eq!(case.result(), (RunStatus::Failed, Some("a failed")));
}

#[test]
fn an_allowed_failure_skips_only_jobs_that_need_its_files() {
    let stages = json!([
        { "jobs": [{ "name": "a", "allow_failure": true, "artifacts": "x" }] },
        { "jobs": ["b", { "name": "c", "artifact_from": "a" }] },
    ]);
    let mut case = Case::new(stages, summary());
    assert_eq!(case.report("a", Failed), "fq-");
    case.report("b", Success);
    assert_eq!(case.result().0, RunStatus::Success);
}

#[test]
fn when_leaves_out_a_stage_and_those_that_name_it() {
    let stages = json!([
        { "jobs": [{ "name": "deploy", "secrets": "key" }], "when": "main" },
        { "jobs": ["smoke"], "depends_on": "s0" },
        { "jobs": [{ "name": "last", "secrets": "key" }] },
    ]);
    assert_eq!(Case::new(stages.clone(), summary()).states(), "qww");
    let patch =
        Case::new(stages.clone(), RunSummary { patch: Some(1), is_trusted: false, ..summary() });
    assert_eq!(patch.states(), "--q");
    assert_eq!(
        patch.run.jobs.iter().map(|job| job.lacks_secrets).collect::<Vec<_>>(),
        [false, false, true]
    );
    let tag = RunSummary { ref_name: "refs/tags/main".parse().unwrap(), ..summary() };
    assert_eq!(Case::new(stages, tag).states(), "--q");
}

#[test]
fn a_stopped_run_starts_nothing_and_ends_with_its_last_job() {
    let mut case = Case::new(
        json!([{ "jobs": ["a", "b"] }, { "jobs": ["c"], "depends_on": "s0" }]),
        summary(),
    );
    assert_eq!(case.pipeline.deadline(&case.run.summary).0, 86_400_005);
    case.report("b", Running);
    let (deadline_ms, stop) = case.pipeline.deadline(&case.run.summary);
    assert_eq!(deadline_ms, 60_020);
    case.stop = Some(stop.clone());
    assert_eq!(case.report("a", Success), "src");
    assert_eq!(case.result().0, RunStatus::Running);
    case.report("b", Cancelled);
    assert_eq!(case.result(), (RunStatus::Failed, Some(stop.note.as_str())));
}

#[test]
fn a_stop_that_comes_too_late_changes_nothing() {
    let mut case = Case::new(json!([{ "jobs": ["a"] }]), summary());
    case.stop = Some(Stop { status: RunStatus::Cancelled, note: "no".to_owned() });
    case.report("a", Success);
    assert_eq!(case.result(), (RunStatus::Success, None));
}

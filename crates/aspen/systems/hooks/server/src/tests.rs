//! Hooks with real jobs over a store in memory. The tests decide when the leader's tasks run.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_api::KeyValueStore;
use aspen_api::kv::{Compact, ScanKeys, WriteOperation};
use aspen_api::service::{Origin, Registry, Services};
use aspen_api::testing::OpenGuard;
use aspen_api::{Key, Request, Revision};
use aspen_hooks::limits::MAX_HOOKS;
use aspen_hooks::requests::{AddHook, CreateHookUrl, GetHook, HookStatus, RemoveHook};
use aspen_hooks::{Hook, Target};
use aspen_jobs::limits::MAX_JOB_TYPES;
use aspen_jobs::requests::{CancelJob, GetJob, GetJobStats, ListJobs, SetJobRules};
use aspen_jobs::{Job, JobStatus, Limit, NewJob, Team};
use aspen_jobs_server::NodeLink;
use aspen_kv::{Command, HistoryKind, MemoryStore, ReplicatedState};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::*;

mod quotas;

struct Node {
    memory: Arc<MemoryStore>,
    hooks: Arc<Hooks>,
    services: Services,
    _jobs: JoinSet<()>,
}

/// Lets all tasks run until they wait. The clock of the tests is paused, so this takes no time.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(3)).await;
}

fn key(text: &str) -> Key {
    text.parse().unwrap()
}

fn job_hook(name: &str, source: &str, job_type: &str) -> AddHook {
    let target = Target::Job { job_type: job_type.parse().unwrap(), retries: None };
    let hook = Hook {
        name: name.parse().unwrap(),
        source: source.parse().unwrap(),
        events: vec![],
        target,
    };
    AddHook { hook, script: Default::default(), should_replace: false, headers: Vec::new() }
}

impl Node {
    async fn start() -> Self {
        Self::with(Default::default()).await
    }

    /// With 1 MiB for jobs, so a hook has space for 23 small ones.
    async fn small() -> Self {
        Self::with(aspen_jobs_server::Settings { job_storage_mib: 1, ..Default::default() }).await
    }

    async fn with(jobs: aspen_jobs_server::Settings) -> Self {
        let memory = Arc::new(MemoryStore::new());
        let store = aspen_kv::Store(memory.clone());
        let site = aspen_part::testing::site(store, tempfile::tempdir().unwrap()).await.unwrap();
        let jobs = aspen_jobs_server::part(&site, jobs).unwrap();
        let webhooks = Webhooks::new(
            vec![Allowed::Loopback],
            Arc::new(tokio_rustls::rustls::time_provider::DefaultTimeProvider),
        );
        let retry_time = Duration::MAX;
        let hooks = Arc::new(Hooks { site, webhooks, retry_time, health: Mutex::default() });
        let registry = Registry::new(Arc::new(OpenGuard)).with(HookService::new(hooks.clone()));
        let registry = jobs.services.into_iter().try_fold(registry.unwrap(), Registry::with_shared);
        let services = Services::new(Arc::new(registry.unwrap()), Origin::Process);
        hooks.site.others.set(&services);
        tokio::time::pause();
        let node = Self { memory, hooks, services, _jobs: jobs.work.into_iter().collect() };
        settle().await;
        node
    }

    /// Runs the hooks until the result is dropped.
    fn lead(&self) -> JoinSet<()> {
        let hooks = self.hooks.clone();
        [async move { supervisor::run(&hooks).await }].into_iter().collect()
    }

    fn store(&self) -> &aspen_part::AnyStore {
        &self.hooks.site.store
    }

    async fn ask<R: Request>(&self, request: R) -> R::Reply {
        self.services.call(None, request).await.unwrap()
    }

    async fn set(&self, name: &str, value: impl ToString) -> Revision {
        self.store().set(key(name), value.to_string()).await.unwrap().revision
    }

    async fn revision(&self) -> Revision {
        self.store().get(key("any")).await.unwrap().revision
    }

    async fn status(&self, name: &str) -> HookStatus {
        self.ask(GetHook { name: name.parse().unwrap(), should_include_secret: false }).await.status
    }

    /// The jobs of a type once all is quiet, the oldest first.
    async fn jobs(&self, job_type: &str) -> Vec<Job> {
        settle().await;
        let list = ListJobs { job_type: Some(job_type.parse().unwrap()), ..ListJobs::default() };
        self.ask(list).await.jobs.into_iter().rev().collect()
    }

    /// A field of the data of their events.
    async fn fields(&self, job_type: &str, field: &str) -> Value {
        let mut fields = Vec::new();
        for job in self.jobs(job_type).await {
            let data =
                self.ask(GetJob { should_include_data: true, ..GetJob::now(job.id) }).await.data;
            fields.push(serde_json::from_slice::<Value>(&data).unwrap()["data"][field].clone());
        }
        fields.into()
    }
}

#[tokio::test]
async fn a_leader_that_dies_before_it_moves_the_cursor_doubles_and_loses_nothing() {
    let node = Node::start().await;
    node.set("app/early", "before the hook").await;
    node.ask(job_hook("h", "kv:app/*", "work")).await;
    let first =
        rows::Cursor::at(rows::SourcePosition::History { revision: Some(node.revision().await) });
    let batch = (0..200)
        .map(|number| WriteOperation::set(key(&format!("app/{number}")), number.to_string()));
    node.store().write(batch.collect()).await.unwrap();
    let leader = node.lead();
    assert_eq!(node.jobs("work").await.len(), 200);
    drop(leader);

    node.store()
        .write(vec![rows::CURSORS.set(&"h".parse().unwrap(), &first).unwrap()])
        .await
        .unwrap();
    node.set("app/0", 200).await;
    node.set("apple", "another key").await;
    let _leader = node.lead();
    let expected: Value = (0..=200).map(|number| number.to_string()).collect();
    assert_eq!(node.fields("work", "value").await, expected);
    assert_eq!(node.status("h").await.event_count, 201);
}

#[tokio::test]
async fn hooks_on_all_keys_see_no_reserved_key_and_let_the_cluster_fall_idle() {
    let node = Node::start().await;
    let _leader = node.lead();
    settle().await;
    assert_eq!(node.revision().await, Revision(0), "a cluster without hooks writes nothing");
    node.ask(job_hook("a", "kv:*", "work")).await;
    node.ask(job_hook("b", "kv:_*", "none")).await;
    node.set("__secrets:x", "hidden").await;
    node.set("large", "x".repeat(limits::MAX_EVENT_VALUE_BYTES + 1)).await;
    node.store().set(key(&"k".repeat(1_000)), &b"\xff"[..]).await.unwrap();
    assert_eq!(node.fields("work", "value").await, json!([null, { "base64": "/w==" }]));
    assert_eq!(node.fields("work", "size_bytes").await, json!([4_097, 1]));
    assert_eq!(node.jobs("none").await, []);
    let idle = node.revision().await;
    for _ in 0..5 {
        node.memory.advance_ms(61_000);
        settle().await;
    }
    assert_eq!(node.revision().await, idle);
}

#[tokio::test]
async fn a_gap_is_counted_and_costs_only_the_compacted_revisions() {
    let node = Node::start().await;
    node.ask(job_hook("h", "kv:a", "work")).await;
    let mut revisions = Vec::new();
    for number in 0..20 {
        revisions.push(node.set("a", number).await);
    }
    node.memory.mutate(None, None, Compact { revision: revisions[17] }).await.unwrap();
    let _leader = node.lead();
    assert_eq!(node.fields("work", "value").await, json!(["17", "18", "19"]));
    let status = node.status("h").await;
    assert_eq!((status.gap_count, status.problem), (1, None));
    let lost = format!("revisions {} to {}", revisions[0], revisions[16]);
    assert!(status.last_gap.unwrap().contains(&lost));
}

#[tokio::test]
async fn a_hook_on_keys_needs_no_history_of_systems() {
    let node = Node::start().await;
    node.ask(job_hook("h", "kv:*", "work")).await;
    node.set("a", 1).await;
    let through = node.set("b", 2).await;
    node.memory
        .propose(Command::Trim { history: HistoryKind::Systems, through }, None, None)
        .await
        .unwrap();
    let _leader = node.lead();
    assert_eq!((node.jobs("work").await.len(), node.status("h").await.gap_count), (2, 0));
}

#[tokio::test]
async fn a_quiet_hook_keeps_up_with_the_compaction_of_a_busy_store() {
    let node = Node::start().await;
    node.ask(job_hook("h", "kv:a", "work")).await;
    for _ in 0..2 {
        let _leader = node.lead();
        settle().await;
        for number in 0..1_100 {
            node.set("other", number).await;
        }
        settle().await;
        let revision = Revision(node.revision().await.0 - 50);
        node.memory.mutate(None, None, Compact { revision }).await.unwrap();
    }
    let _leader = node.lead();
    node.set("a", 1).await;
    assert_eq!((node.jobs("work").await.len(), node.status("h").await.gap_count), (1, 0));
}

#[tokio::test]
async fn a_compaction_of_other_changes_is_no_gap_for_this_leader_or_the_next() {
    let node = Node::start().await;
    node.ask(job_hook("h", "kv:a", "work")).await;
    {
        let _leader = node.lead();
        settle().await;
        for number in 0..3 {
            node.set("other", number).await;
        }
        node.memory.mutate(None, None, Compact { revision: node.revision().await }).await.unwrap();
        settle().await;
    }
    let _leader = node.lead();
    node.set("a", 1).await;
    assert_eq!((node.jobs("work").await.len(), node.status("h").await.gap_count), (1, 0));
}

#[tokio::test]
async fn hooks_on_jobs_do_not_start_each_other_without_end() {
    let node = Node::start().await;
    let _leader = node.lead();
    node.ask(job_hook("a", "job:*", "work")).await;
    node.ask(job_hook("b", "job:work", "work")).await;
    node.ask(job_hook("c", "job:hook:*", "alert")).await;
    for job_type in ["work", "hook:x"] {
        let job = NewJob::new(job_type.parse().unwrap(), "");
        let id = aspen_worker::submit(&NodeLink(node.hooks.site.clone()), job).await.unwrap().id;
        node.ask(CancelJob { id, reason: None }).await;
    }
    assert_eq!(node.jobs("work").await.len(), 3, "the first job, and one job of a and of b");
    for job in node.jobs("work").await {
        node.ask(CancelJob { id: job.id, reason: None }).await;
    }
    assert_eq!(node.jobs("work").await.len(), 3);
    assert_eq!(node.fields("alert", "job_type").await, json!(["hook:x"]));
}

#[tokio::test]
async fn a_hook_has_space_in_a_full_cluster_and_waits_alone_at_its_quota() {
    let node = Node::start().await;
    let _leader = node.lead();
    let submit = async |name: String, team| {
        let job = NewJob { team, ..NewJob::new(name.parse().unwrap(), "") };
        aspen_worker::submit(&NodeLink(node.hooks.site.clone()), job)
            .await
            .map(|admitted| admitted.id)
    };
    for number in 0..MAX_JOB_TYPES {
        submit(format!("type{number}"), None).await.unwrap();
    }
    assert!(submit("more".to_owned(), None).await.is_err());
    let stuck = Team::Hook { name: "stuck".to_owned() };
    let mut own = Vec::new();
    while let Ok(id) = submit(format!("own{}", own.len()), Some(stuck.clone())).await {
        own.push(id);
    }
    node.ask(job_hook("stuck", "kv:a", "new")).await;
    node.ask(job_hook("free", "kv:a", "other")).await;
    node.set("a", 1).await;
    node.set("a", 2).await;
    assert_eq!(node.jobs("other").await.len(), 2);
    assert!(node.status("stuck").await.problem.unwrap().contains("would exceed its quota"));

    // A loss shows while the hook still waits, and counts once.
    let unread = node.set("a", 3).await;
    node.set("other", 0).await;
    node.memory.mutate(None, None, Compact { revision: Revision(unread.0 + 1) }).await.unwrap();
    settle().await;
    settle().await;
    assert_eq!(node.status("stuck").await.gap_count, 1);

    let id = own.remove(0);
    node.ask(CancelJob { id: id.clone(), reason: None }).await;
    node.ask(aspen_jobs::requests::RemoveJob { id }).await;
    settle().await;
    assert_eq!(node.fields("new", "value").await, json!(["1", "2"]));
    let status = node.status("stuck").await;
    assert_eq!((status.problem, status.gap_count), (None, 1));
}

#[tokio::test]
async fn a_removed_hook_leaves_no_row_no_delivery_and_no_type() {
    let node = Node::start().await;
    let mut add = job_hook("h", "kv:*", "unused");
    add.hook.target = Target::Webhook { url: "http://127.0.0.1:1/".into() };
    node.ask(add.clone()).await;
    let stored = rows::find(node.store(), &add.hook.name).await.unwrap();
    let health = Arc::new(Health::new(add.hook.name.clone()));
    let source = tokio::spawn(sources::run(node.hooks.site.clone(), Arc::new(stored), health));
    node.set("a", 1).await;
    node.set("b", 2).await;
    assert_eq!(node.jobs("hook:h").await.len(), 2);
    source.abort();

    node.ask(one_at_a_time("hook:h")).await;

    node.ask(CreateHookUrl { name: add.hook.name.clone(), ttl_ms: 3_600_000 }).await;

    // The next leader cleans up.
    assert!(node.ask(RemoveHook { name: add.hook.name }).await.was_deleted);
    let _leader = node.lead();
    let statuses: Vec<_> = node.jobs("hook:h").await.iter().map(|job| job.status).collect();
    assert_eq!(statuses, [JobStatus::Cancelled; 2]);
    settle().await;
    let all = "_sys:hook/".parse::<aspen_api::Prefix>().unwrap();
    assert_eq!(node.store().scan(ScanKeys::newest(all)).await.unwrap().entries, []);
    assert_eq!(node.ask(GetJobStats {}).await.types, []);
}

fn one_at_a_time(job_type: &str) -> SetJobRules {
    let all = Some(Limit { running: Some(1), rate: None });
    SetJobRules { all, ..SetJobRules::of(job_type.parse().unwrap()) }
}

#[tokio::test]
async fn a_hook_shows_each_pause_and_inherits_no_limit_and_no_url() {
    let node = Node::start().await;
    let pause = |job_type: &str| SetJobRules {
        is_paused: Some(true),
        ..SetJobRules::of(job_type.parse().unwrap())
    };
    let refused = node.services.call(None, pause("hook:h")).await.unwrap_err();
    assert!(refused.message.contains("hook pause h"), "{refused}");
    let add = job_hook("h", "manual", "work");
    node.ask(add.clone()).await;
    node.ask(pause("work")).await;
    assert!(node.status("h").await.is_paused);

    node.ask(one_at_a_time("hook:h")).await;
    let name = add.hook.name.clone();
    node.ask(CreateHookUrl { name: name.clone(), ttl_ms: 3_600_000 }).await;
    node.ask(RemoveHook { name: name.clone() }).await;
    node.ask(add).await;
    assert_eq!(node.ask(GetHook { name, should_include_secret: false }).await.urls, []);
    assert_eq!(node.ask(SetJobRules::of("hook:h".parse().unwrap())).await, Default::default());
}

#[tokio::test]
async fn hooks_that_cannot_work_are_refused() {
    let node = Node::start().await;
    let refusal = async |add: AddHook| node.services.call(None, add).await.unwrap_err().code;
    let mut foreign_event = job_hook("h", "kv:a", "work");
    foreign_event.hook.events.push(aspen_hooks::EventType::JobFailed);
    let stray_script = AddHook { script: "ls".into(), ..job_hook("h", "kv:a", "shellfish") };
    let [shell, reserved] = ["shell", "hook:other"].map(|job_type| job_hook("h", "kv:a", job_type));
    for add in [foreign_event, stray_script, shell, reserved] {
        assert_eq!(refusal(add).await, ErrorCode::InvalidRequest);
    }
    for number in 0..MAX_HOOKS {
        node.ask(job_hook(&format!("h{number}"), "manual", "work")).await;
    }
    assert_eq!(refusal(job_hook("more", "manual", "work")).await, ErrorCode::TooLarge);
    node.ask(job_hook("h0", "manual", "work")).await;
    assert_eq!(refusal(job_hook("h0", "manual", "other")).await, ErrorCode::Conflict);
    node.ask(AddHook { should_replace: true, ..job_hook("h0", "manual", "other") }).await;
}

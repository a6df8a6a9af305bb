//! Request handlers for hooks.

use std::sync::Arc;

use aspen_api::cluster::{Done, HealthReason};
use aspen_api::codec::Wire;
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, HOOK_JOBS, SecretText, family, runs_commands};
use aspen_hooks::limits::MAX_HOOKS;
use aspen_hooks::requests::{
    AddHook, CreateHookUrl, Deliveries, Dispatch, GetHook, HookAdded, HookDetails, HookList,
    HookStatus, ListHooks, NewHookUrl, PauseHook, Recipients, RemoveHook, Removed, RevokeHookUrl,
    RotateHookSecret, TriggerHooks, Triggered,
};
use aspen_hooks::{EventType, Hook, Source, Target};
use aspen_jobs::JobStatus;
use aspen_jobs::requests::{GetJobStats, JobStats};
use aspen_jobs_server::NodeLink;
use aspen_plugin_api::requests::GetPluginStates;
use aspen_table::Txn;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use futures_util::future::{join_all, try_join_all};
use net_types::lock;
use prometheus::core::Collector;
use serde_json::Value;

use crate::event::{Event, Origin};
use crate::feed::{damaged, is_quota_error, unfinished};
use crate::rows::{self, CURSORS, Cursor, HOOKS, REMOVED, RetiredSecret, Stored, URLS};
use crate::webhook::{Secret, check_headers};
use crate::{ApiResult, Hooks, invalid, metrics, random, sources, supervisor, urls};

/// Answers the requests about hooks.
pub(crate) struct HookService {
    hooks: Arc<Hooks>,
    /// Held while hooks or URLs are counted and one is added, so that their limits hold.
    adding: tokio::sync::Mutex<()>,
}

/// Checks what the types of a new hook leave open.
fn check(hook: &Hook, script: &[u8]) -> ApiResult<()> {
    let known = hook.source.events();
    if let Some(event) = hook.events.iter().find(|event| !known.contains(event)) {
        let source = &hook.source;
        let event = event.name();
        let known = if known.is_empty() { "none".to_owned() } else { EventType::names(known) };
        return Err(invalid(format!("the source {source} has no event {event}; it has {known}")));
    }
    if matches!(&hook.target, Target::Job { job_type, .. } if job_type.as_str().starts_with(HOOK_JOBS))
    {
        return Err(invalid(format!(
            "types that start with {HOOK_JOBS} are reserved; choose another type"
        )));
    }
    match (runs_commands(hook.job_type().as_str()), script.is_empty()) {
        (true, true) => Err(invalid("a shell job needs a script; pass one with --file")),
        (false, false) => Err(invalid("only jobs of the type shell or shell:POOL run a script")),
        _ => Ok(()),
    }
}

/// Checks that a hook may take the place of another one.
fn check_replacement(old: &Hook, new: &AddHook) -> ApiResult<()> {
    let is_job = |hook: &Hook| matches!(hook.target, Target::Job { .. });
    let text = if !new.should_replace {
        format!("a different hook is called {}; replace it with --force", old.name)
    } else if is_job(&new.hook) && !is_job(old) {
        // No worker would take its pending deliveries.
        format!("the hook {} calls a URL or a plugin; remove it before you give it a job", old.name)
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::Conflict, text))
}

/// Whether a made-up event reaches a hook.
fn is_reached(hook: &Hook, event: EventType, data: &Value) -> bool {
    hook.wants(event)
        && match (&hook.source, data["key"].as_str()) {
            (Source::Keys(keys), Some(key)) => keys.matches(key),
            (Source::Repos(names), _) => {
                data["repo"].as_str().is_none_or(|repo| names.matches(repo))
            }
            _ => true,
        }
}

impl HookService {
    pub(crate) fn new(hooks: Arc<Hooks>) -> Self {
        Self { hooks, adding: tokio::sync::Mutex::default() }
    }

    /// Checks that this node can reach a target, and normalises a URL.
    async fn accept(&self, target: &mut Target) -> ApiResult<()> {
        match target {
            Target::Webhook { url } => *url = self.hooks.webhooks.accept(url).await?,
            Target::Plugin { plugin, .. } => {
                let states = self.hooks.site.others.ask(&GetPluginStates {}).await?;
                if !states.plugins.iter().any(|known| known.name == *plugin) {
                    let text = format!(
                        "no plugin is called {plugin:?}, or it is disabled; install it first"
                    );
                    return Err(ApiError::new(ErrorCode::NotFound, text));
                }
            }
            Target::Job { .. } => {}
        }
        Ok(())
    }

    async fn add(self: Arc<Self>, _: Caller, mut add: AddHook) -> ApiResult<HookAdded> {
        check(&add.hook, &add.script)?;
        check_headers(&add.hook.target, &add.headers)?;
        self.accept(&mut add.hook.target).await?;
        // The normal form of a URL may be longer.
        add.check()?;
        let _adding = self.adding.lock().await;
        // The reply has the secret, so it is not stored. A repeated request finds the same hook.
        let stored = self.hooks.site.transactor().run(|txn| self.put(txn, add.clone())).await?;
        Ok(HookAdded { secret: self.secret(&stored).await? })
    }

    async fn put(&self, txn: Txn, add: AddHook) -> ApiResult<Stored> {
        let site = &self.hooks.site;
        let name = &add.hook.name.clone();
        let old = txn.get(&HOOKS, name).await?;
        let is_new_source = old.as_ref().is_none_or(|old| old.hook.source != add.hook.source);
        let stored = match old {
            Some(old)
                if (&old.hook, &old.script, &old.headers)
                    == (&add.hook, &add.script, &add.headers) =>
            {
                return Ok(old);
            }
            Some(old) => {
                check_replacement(&old.hook, &add)?;
                Stored { hook: add.hook, script: add.script, headers: add.headers, ..old }
            }
            None => self.new_hook(add).await?,
        };
        if is_new_source {
            txn.set(&CURSORS, name, &Cursor::at(sources::end(site, &stored.hook.source).await?));
        }
        txn.set(&HOOKS, name, &stored);
        Ok(stored)
    }

    async fn new_hook(&self, AddHook { hook, script, headers, .. }: AddHook) -> ApiResult<Stored> {
        let site = &self.hooks.site;
        if HOOKS.scan().keys(&site.store, MAX_HOOKS).await?.len() >= MAX_HOOKS {
            let text =
                format!("the cluster has {MAX_HOOKS} hooks; remove one with \"aspen hook rm\"");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        // The clean-up skips this step once a new hook has the name.
        if REMOVED.get(&site.store, &hook.name).await?.is_some() {
            supervisor::clear_leftovers(site, &hook.name).await?;
        }
        let id = u64::from_be_bytes(random());
        let salt = random::<32>().to_vec().into();
        let created_ms = site.member.wall().0;
        Ok(Stored { hook, script, id, salt, created_ms, is_paused: false, headers, retired: None })
    }

    async fn secret(&self, stored: &Stored) -> ApiResult<Option<SecretText>> {
        match stored.hook.target {
            Target::Webhook { .. } => {
                Ok(Some(Secret::of(&self.hooks.site, &stored.salt).await?.text()))
            }
            Target::Job { .. } | Target::Plugin { .. } => Ok(None),
        }
    }

    async fn pause(self: Arc<Self>, _: Caller, pause: PauseHook) -> ApiResult<Done> {
        let PauseHook { ref name, is_paused } = pause;
        let change = |txn: Txn| async move {
            let stored = txn.get(&HOOKS, name).await?.ok_or_else(|| rows::no_hook(name))?;
            if let Target::Job { job_type, .. } = &stored.hook.target {
                let verb = if is_paused { "pause" } else { "resume" };
                return Err(invalid(format!(
                    "the hook {name} submits jobs; {verb} these: aspen job {verb} {job_type}"
                )));
            }
            if stored.is_paused != is_paused {
                txn.set(&HOOKS, name, &Stored { is_paused, ..stored });
            }
            Ok(Done {})
        };
        self.hooks.site.transactor().run(change).await
    }

    async fn rotate(
        self: Arc<Self>,
        caller: Caller,
        ask: RotateHookSecret,
    ) -> ApiResult<HookAdded> {
        let site = &self.hooks.site;
        let name = &ask.name;
        let overlap_ms = ask.overlap_ms;
        let rotate = |txn: Txn| async move {
            let mut stored = txn.get(&HOOKS, name).await?.ok_or_else(|| rows::no_hook(name))?;
            if !matches!(stored.hook.target, Target::Webhook { .. }) {
                return Err(invalid("only a hook with a URL has a secret"));
            }
            let salt = std::mem::replace(&mut stored.salt, random::<32>().to_vec().into());
            let until_ms = site.member.wall().0.saturating_add(overlap_ms);
            stored.retired = (overlap_ms > 0).then_some(RetiredSecret { salt, until_ms });
            // A leaked secret must end in any case, and a row has one old salt at most.
            txn.allow_on_full_disk();
            txn.set(&HOOKS, name, &stored);
            Ok(Done {})
        };
        // A repeated request must not rotate again: receivers would lose the secret that they have.
        site.update(caller.request_id, rotate).await?;
        Ok(HookAdded { secret: self.secret(&rows::find(&site.store, name).await?).await? })
    }

    async fn remove(self: Arc<Self>, caller: Caller, remove: RemoveHook) -> ApiResult<Removed> {
        let name = &remove.name;
        let remove = |txn: Txn| async move {
            // The row is not decoded, so that a damaged hook can be removed.
            txn.load(vec![HOOKS.key(name)?]).await?;
            let was_deleted = txn.written(&HOOKS, name).is_some();
            if was_deleted {
                txn.delete(&HOOKS, name);
                txn.delete(&CURSORS, name);
                txn.set(&REMOVED, name, &Bytes::new());
            }
            Ok(Removed { was_deleted })
        };
        self.hooks.site.update(caller.request_id, remove).await
    }

    async fn status(&self, stored: Stored, stats: &JobStats) -> ApiResult<HookStatus> {
        let Stored { hook, created_ms, is_paused, .. } = stored;
        let cursor = match CURSORS.get(&self.hooks.site.store, &hook.name).await {
            Err(error) if error.code == ErrorCode::InternalError => None,
            found => found?.map(|row| row.value),
        };
        let health = lock(&self.hooks.health).get(&hook.name).cloned();
        let problem = health.as_ref().and_then(|health| Some(lock(&health.problem).clone()?.0));
        let counts = stats.types.iter().find(|counts| counts.job_type == hook.job_type());
        let deliveries = counts.map_or_else(Deliveries::default, |counts| Deliveries {
            pending: unfinished(counts),
            delivered: counts.of(JobStatus::Completed),
            failed: counts.of(JobStatus::Failed),
        });
        Ok(HookStatus {
            created_ms,
            is_paused: is_paused || counts.is_some_and(|counts| counts.rules.is_paused),
            event_count: cursor.as_ref().map_or(0, |cursor| cursor.event_count),
            gap_count: cursor.as_ref().map_or(0, |cursor| cursor.gap_count),
            problem: if cursor.is_some() { problem } else { Some(damaged().message) },
            last_gap: cursor.and_then(|cursor| cursor.last_gap),
            deliveries: (!matches!(hook.target, Target::Job { .. })).then_some(deliveries),
            last_error: health.and_then(|health| lock(&health.last_error).clone()),
            hook,
        })
    }

    async fn list(self: Arc<Self>, _: Caller, _: ListHooks) -> ApiResult<HookList> {
        let all = HOOKS.scan().all(&self.hooks.site.store).await?;
        if all.rows.is_empty() {
            return Ok(HookList { hooks: Vec::new() });
        }
        let stats = self.hooks.site.others.ask(&GetJobStats {}).await?;
        let statuses: Vec<_> =
            all.values().take(MAX_HOOKS).map(|stored| self.status(stored, &stats)).collect();
        Ok(HookList { hooks: try_join_all(statuses).await? })
    }

    async fn get(self: Arc<Self>, _: Caller, get: GetHook) -> ApiResult<HookDetails> {
        let site = &self.hooks.site;
        let stored = rows::find(&site.store, &get.name).await?;
        let secret = if get.should_include_secret { self.secret(&stored).await? } else { None };
        let script = stored.script.clone();
        let urls = urls::list(site, &get.name).await?;
        let header_names =
            Vec::from_iter(stored.headers.iter().map(|header| &*header.name)).join(",");
        let status = self.status(stored, &site.others.ask(&GetJobStats {}).await?).await?;
        Ok(HookDetails { status, script, header_names, urls, secret })
    }

    async fn trigger(
        self: Arc<Self>,
        caller: Caller,
        trigger: TriggerHooks,
    ) -> ApiResult<Triggered> {
        let site = &self.hooks.site;
        let data = serde_json::from_str(&trigger.data);
        let data: Value =
            data.map_err(|error| invalid(format!("the data is not JSON: {error}")))?;
        let (kind, recipients) = match trigger.recipients {
            Recipients::Named { name } => {
                (EventType::Triggered, vec![rows::find(&site.store, &name).await?])
            }
            Recipients::Watching { event } => {
                let all = HOOKS.scan().all(&site.store).await?.values().take(MAX_HOOKS);
                (event, all.filter(|stored| is_reached(&stored.hook, event, &data)).collect())
            }
        };
        // A repeated request has the same position, so it starts no second job.
        let unique =
            caller.request_id.map_or_else(|| random::<16>().to_vec(), |id| id.to_bytes().to_vec());
        let position = format!("t{}", HEXLOWER.encode(&blake3::hash(&unique).as_bytes()[..16]));
        let origin = Origin::Trigger;
        let time_ms = site.member.wall().0;
        let event = Event { kind, origin, position, subject: None, time_ms, data };
        let link = NodeLink(site.clone());
        let submits: Vec<_> = recipients
            .iter()
            .map(|stored| aspen_worker::submit(&link, stored.job(event.clone())))
            .collect();
        let mut dispatches = Vec::new();
        for (stored, submitted) in recipients.iter().zip(join_all(submits).await) {
            let (job, error) = match submitted {
                Ok(admitted) => (Some(admitted.id), None),
                Err(error) if is_quota_error(&error) => (None, Some(error.message)),
                // The client repeats the request.
                Err(error) => return Err(error),
            };
            dispatches.push(Dispatch { name: stored.hook.name.clone(), job, error });
        }
        Ok(Triggered { dispatches })
    }

    async fn create_url(
        self: Arc<Self>,
        caller: Caller,
        create: CreateHookUrl,
    ) -> ApiResult<NewHookUrl> {
        let _adding = self.adding.lock().await;
        urls::create(&self.hooks.site, &caller, create).await
    }

    async fn revoke_url(
        self: Arc<Self>,
        caller: Caller,
        revoke: RevokeHookUrl,
    ) -> ApiResult<Removed> {
        let key = &(revoke.name, revoke.id);
        let delete = |txn: Txn| async move {
            let was_deleted = txn.get(&URLS, key).await?.is_some();
            txn.delete(&URLS, key);
            Ok(Removed { was_deleted })
        };
        self.hooks.site.update(caller.request_id, delete).await
    }
}

impl Service for HookService {
    fn family(&self) -> Family {
        Family { number: family::HOOK, name: "hooks", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, Self::add)
            .on(&self, Self::remove)
            .on(&self, Self::list)
            .on(&self, Self::get)
            .on(&self, Self::trigger)
            .on(&self, Self::create_url)
            .on(&self, Self::revoke_url)
            .on(&self, Self::pause)
            .on(&self, Self::rotate)
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        let count = lock(&self.hooks.health).values().filter(|of| of.has_waited_long()).count();
        // Health needs no token, so it names no hook.
        let text = format!(
            "hooks that wait and may lose events: {count}; see aspen hook ls and hook show"
        );
        let is_due = count > 0 && self.hooks.site.member.is_leader();
        is_due.then_some(HealthReason { prevents: None, text }).into_iter().collect()
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![metrics::collector(self.hooks.clone())]
    }
}

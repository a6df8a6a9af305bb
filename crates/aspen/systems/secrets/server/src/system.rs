//! Dispatches a call: authenticates the caller, checks the policies, and routes the call to its endpoint.
//!
//! Invariant: nothing is read for a caller, and nothing changed, before its token and the policies allow it.
//! The few paths without a token are in [`System::public`].

mod approle;
mod jwt;
mod kubernetes;
mod login;
mod mount_settings;
mod mounts;
mod new_token;
mod owned;
mod policies;
mod role;
mod token_roles;
mod token_settings;
mod tokens;
mod wrapping;

use std::sync::{Arc, OnceLock};

use aspen_api::team::{self, TeamName};
use aspen_api::{Lineage, SecretText, UnixMillis};
use aspen_part::TokenCheck;
use aspen_secrets::limits::MAX_JSON_BYTES;
use aspen_secrets::{Operation, SecretsCall, SecretsReply};
use serde_json::Value;

use crate::audit_trail::AuditTrail;
use crate::failure::{internal, invalid, missing, unknown_path};
use crate::guard::CallGuard;
use crate::identity::{Identity, denied};
use crate::keyring::SEAL;
use crate::limits::MAX_UNAUTHENTICATED_JSON_BYTES;
use crate::mounts::{AUTH, Mount};
use crate::policy::{self, Acl, Rights};
use crate::reply::{Outcome, reply, with_warnings};
use crate::revocation::REVOKED_TOKENS;
use crate::rows::Tables;
use crate::state::{MOUNTS, POLICIES, State, View};
use crate::token::{DEFAULT, TOKENS};
use crate::{Arguments, Call, CallArguments, Engine, Failure, Rows};

/// The tables that belong to no engine.
pub(crate) const TABLES: Tables = &[
    &SEAL,
    &crate::cluster_keys::CLUSTER_KEYS,
    &crate::node_authority::NODE_AUTHORITY,
    &MOUNTS,
    &POLICIES,
    &TOKENS,
    &role::ROLES,
    &role::ROLE_IDS,
    &role::SECRET_IDS,
    &jwt::CONFIG,
    &jwt::ROLES,
    &kubernetes::CONFIG,
    &kubernetes::ROLES,
    &token_roles::ROLES,
    &REVOKED_TOKENS,
];

/// The engines of a node by their kinds.
pub(crate) type Engines = Arc<[Box<dyn Engine>]>;

/// The system with the key of its rows.
pub(crate) struct System {
    pub(crate) rows: Rows,
    pub(crate) engines: Engines,
    pub(crate) check_token: TokenCheck,
    pub(crate) state: Arc<State>,
    pub(crate) remotes: Arc<crate::jwt::Remotes>,
    pub(crate) member: Arc<dyn aspen_api::service::Member>,
}

/// A call on its way.
pub(crate) struct Task<'c> {
    pub(crate) operation: Operation,
    /// Without slashes at its ends.
    pub(crate) path: &'c str,
    guard: &'c Arc<CallGuard>,
    /// The lineage of the credentials that the call creates, once the caller is known.
    lineage: OnceLock<Lineage>,
    /// The team whose store quota the call uses, once the caller is known. Root has none.
    team: OnceLock<Option<TeamName>>,
    pub(crate) now_ms: u64,
}

/// A call whose caller is known and may make it.
pub(crate) struct Allowed<'c> {
    pub(crate) task: &'c Task<'c>,
    pub(crate) who: &'c Identity,
    pub(crate) view: &'c View,
}

/// Checks a path, and takes the slashes at its ends away.
pub(crate) fn plain_path(path: &str) -> Result<&str, Failure> {
    let path = path.trim_matches('/');
    if path.contains("//") || path.chars().any(char::is_control) {
        // Policies and engines must see one path.
        Err(invalid("the path has an empty part or a control character"))
    } else {
        Ok(path)
    }
}

impl<'c> Task<'c> {
    pub(crate) fn arguments(&self) -> Arguments<'c> {
        self.guard.given.arguments()
    }

    /// A text that the call must have.
    fn required(&self, name: &str) -> Result<&'c str, Failure> {
        let text = self.arguments().text(name)?.filter(|text| !text.is_empty());
        text.ok_or_else(|| invalid(format!("missing {name}")))
    }

    pub(crate) fn trail(&self) -> &AuditTrail {
        &self.guard.trail
    }

    /// The lineage of a credential that the call creates.
    fn lineage(&self) -> Result<Lineage, Failure> {
        self.lineage.get().cloned().ok_or_else(|| internal("a credential has no creator"))
    }

    /// Notes the caller's team: the policy that gives it rights to the path. Tokens can create tokens, so a
    /// token cannot be a team, and many teams may have one policy in common.
    fn set_team(&self, who: &Identity, view: &View) {
        let gives = |name: &&String| {
            Acl::new(&view.policies.rules, std::slice::from_ref(name), who.alias())
                .rights(self.path)
                != Rights::default()
        };
        let own = || who.policies.iter().filter(|name| *name != DEFAULT);
        let team = || {
            if let Some(holder) = who
                .holder
                .as_ref()
                .filter(|_| !who.granted.is_empty() && !own().any(|it| gives(&it)))
            {
                return TeamName::new(holder.split('/').next().unwrap_or(holder));
            }
            let name = own().find(gives).or_else(|| own().next()).map_or(DEFAULT, String::as_str);
            TeamName::new(&format!("of the policy {name}"))
        };
        self.team.get_or_init(|| (!who.is_root()).then(team));
    }

    /// Runs work within the quota of the caller's team.
    fn within_quota<F: Future>(&self, work: F) -> impl Future<Output = F::Output> {
        team::scope(self.team.get().cloned().flatten(), Box::pin(work))
    }

    /// The call as the engine of a mount sees it.
    fn for_mount(&self, mount: &'c Mount, path: &'c str) -> Call<'c> {
        let Task { operation, now_ms, .. } = *self;
        let options = &mount.options;
        let lifetimes = mount.lifetimes();
        Call { operation, path, arguments: self.arguments(), options, lifetimes, now_ms }
    }
}

impl Allowed<'_> {
    /// Some clients repeat their token as an argument of paths that are about the caller.
    fn accept_own_token(&self) {
        self.task.arguments().accept_text("token", self.who.text.expose());
    }
}

impl System {
    /// Answers a call, and wraps the answer if the caller wants that.
    pub(crate) async fn call(
        &self,
        call: &SecretsCall,
        trail: Arc<AuditTrail>,
    ) -> Result<SecretsReply, Failure> {
        let path = &policy::path(plain_path(&call.path)?);
        let text = call.arguments.expose();
        let token = call.token.as_ref();
        let now_ms = trail.now_ms;
        if text.len() > MAX_UNAUTHENTICATED_JSON_BYTES
            && !self.is_known(token, trail.origin, now_ms).await?
        {
            return Err(denied());
        }
        let guard = &Arc::new(CallGuard {
            given: CallArguments::parse(path, text, MAX_JSON_BYTES)?,
            trail,
        });
        // Before the call, which may create something.
        call.wrap_seconds.map_or(Ok(()), wrapping::check_wrap_time)?;
        let task = Task {
            operation: call.operation,
            path,
            guard,
            lineage: OnceLock::new(),
            team: OnceLock::new(),
            now_ms,
        };
        let outcome = self.answer(&task, token).await?;
        guard.given.check()?;
        // A wrapped answer is stored. Callers without a token store nothing but what they log in with.
        let answer = match call.wrap_seconds.filter(|_| guard.trail.is_authenticated()) {
            Some(seconds) => task.within_quota(self.wrap(&task, outcome, seconds)).await,
            None if path == "sys/wrapping/wrap" => {
                Err(invalid("endpoint requires response wrapping to be used"))
            }
            None => Ok(reply(path, outcome)),
        };
        Ok(with_warnings(answer?, &guard.given.warnings()))
    }

    /// Reads a path without a token, for the node itself.
    pub(crate) async fn read_for_node(
        &self,
        call: &SecretsCall,
        trail: Arc<AuditTrail>,
    ) -> Result<SecretsReply, Failure> {
        let path = &policy::path(plain_path(&call.path)?);
        let now_ms = trail.now_ms;
        let guard =
            &Arc::new(CallGuard { given: CallArguments::parse(path, "", MAX_JSON_BYTES)?, trail });
        let (lineage, team) = Default::default();
        let task = Task { operation: Operation::Read, path, guard, lineage, team, now_ms };
        task.trail().name_token("node");
        task.trail().name_holder("(the cluster)");
        task.trail().begin().await?;
        Ok(reply(path, self.behind(guard).mounted(&task, &self.view().await?).await?))
    }

    /// Restores secrets from a backup. Only root may: a secret under another name has other readers.
    pub(crate) async fn restore(
        &self,
        undo: &aspen_part::Undo,
        trail: Arc<AuditTrail>,
    ) -> Result<SecretsReply, Failure> {
        let path = "sys/restore";
        let now_ms = trail.now_ms;
        let guard =
            &Arc::new(CallGuard { given: CallArguments::parse(path, "", MAX_JSON_BYTES)?, trail });
        let (lineage, team) = Default::default();
        let task = Task { operation: Operation::Write, path, guard, lineage, team, now_ms };
        let (who, view) = self.identify(undo.wanted.token.as_ref(), &task).await?;
        task.trail().name_token(&who.name);
        who.holder.iter().for_each(|name| task.trail().name_holder(name));
        task.trail().begin().await?;
        if !who.is_root() {
            return Err(denied());
        }
        if let Some(known) = who.known {
            self.count_use(known, now_ms).await?;
        }
        crate::kv::undo::restore(&self.behind(guard).rows, undo, &view.mounts).await?;
        Ok(reply(path, Outcome::Reply(crate::Reply::Done)))
    }

    /// The system as the endpoints of one call have it: each change passes the guard.
    fn behind(&self, guard: &Arc<CallGuard>) -> Self {
        let rows = self.rows.behind(guard.clone());
        let engines = self.engines.clone();
        let check_token = self.check_token.clone();
        let state = self.state.clone();
        let member = self.member.clone();
        Self { rows, engines, check_token, state, member, remotes: self.remotes.clone() }
    }

    /// Reads the mounts and the policies.
    pub(crate) async fn view(&self) -> Result<View, Failure> {
        self.state.view(&self.rows.begin(), None).await
    }

    /// The time by which credentials end. While the members cannot tell which clock is right, it is later than
    /// `now_ms`, which dates new credentials and certificates. So neither clock makes a credential last longer.
    pub(crate) fn latest_ms(&self, now_ms: u64) -> u64 {
        now_ms.max(self.member.latest_wall().0)
    }

    /// Notes the lineage of the credential that a caller has shown.
    fn sponsor(&self, task: &Task<'_>, shown: &Lineage) {
        task.lineage.get_or_init(|| shown.clone().derive(UnixMillis(self.latest_ms(task.now_ms))));
    }

    async fn answer(
        &self,
        task: &Task<'_>,
        token: Option<&SecretText>,
    ) -> Result<Outcome, Failure> {
        let endpoints = self.behind(task.guard);
        if let Some(answer) = endpoints.public(task, token).await? {
            return Ok(answer);
        }
        let (mut who, view) = self.identify(token, task).await?;
        self.sponsor(task, &who.lineage);
        task.trail().name_token(&who.name);
        who.holder.iter().for_each(|name| task.trail().name_holder(name));
        task.trail().name_policy(
            who.policies.iter().find(|name| *name != DEFAULT).map_or(DEFAULT, |name| name),
        );
        task.trail().begin().await?;
        if let Some(known) = who.known.take() {
            who.known = Some(self.count_use(known, task.now_ms).await?);
        }
        self.authorize(task, &who, &view).await?;
        let allowed = Allowed { task, who: &who, view: &view };
        let parts: Vec<_> = task.path.split('/').collect();
        task.set_team(&who, &view);
        task.within_quota(async {
            match parts[..] {
                ["sys", ref path @ ..] => endpoints.sys(&allowed, path).await,
                ["auth", ..] => endpoints.auth(&allowed).await,
                _ => endpoints.mounted(task, &view).await,
            }
        })
        .await
    }

    /// What needs no token of the system: to log in, to unwrap an answer, and what an engine tells everyone.
    async fn public(
        &self,
        task: &Task<'_>,
        token: Option<&SecretText>,
    ) -> Result<Option<Outcome>, Failure> {
        match (task.operation, task.path) {
            (_, path) if path.starts_with(AUTH) => Box::pin(self.log_in(task)).await,
            (Operation::Write, "sys/wrapping/unwrap") => self.unwrap(task, token).await.map(Some),
            (Operation::Read | Operation::Write, "sys/wrapping/lookup") => {
                self.wrapping(task, token).await.map(Some)
            }
            (operation, path) if self.may_be_public(operation, path) => {
                let view = self.view().await?;
                let Some((_, mount, rest)) = view.mounts.find(path) else { return Ok(None) };
                if self.engine(&mount.kind).is_some_and(|engine| engine.is_public(operation, rest))
                {
                    self.mounted(task, &view).await.map(Some)
                } else {
                    Ok(None)
                }
            }
            _ => Ok(None),
        }
    }

    /// Whether some engine tells everyone something at the end of a path, wherever that engine may be mounted.
    fn may_be_public(&self, operation: Operation, path: &str) -> bool {
        let mut ends = path.match_indices('/').map(|(at, _)| &path[at + 1..]);
        ends.any(|end| self.engines.iter().any(|engine| engine.is_public(operation, end)))
    }

    /// Everything below `sys/` that needs a token.
    async fn sys(&self, allowed: &Allowed<'_>, path: &[&str]) -> Result<Outcome, Failure> {
        match path {
            ["mounts" | "auth" | "remount", ..] | ["internal", "ui", "mounts", ..] => {
                self.mounts(allowed, path).await
            }
            ["policy" | "policies", ..] | ["capabilities" | "capabilities-self"] => {
                self.policies(allowed, path).await
            }
            ["wrapping", "wrap"] if allowed.task.operation == Operation::Write => {
                Ok(Outcome::data(Value::Object(allowed.task.arguments().all().clone())))
            }
            _ => Err(unknown_path(allowed.task.path)),
        }
    }

    pub(crate) fn engine(&self, kind: &str) -> Option<&dyn Engine> {
        self.engines.iter().map(|engine| &**engine).find(|engine| engine.kind() == kind)
    }

    /// Has the engine of a mount answer.
    async fn mounted(&self, task: &Task<'_>, view: &View) -> Result<Outcome, Failure> {
        let (_, mount, path) =
            view.mounts.find(task.path).ok_or_else(|| unknown_path(task.path))?;
        let engine = self.engine(&mount.kind).ok_or_else(missing)?;
        engine
            .call(&self.rows.of_mount(&mount.id), task.for_mount(mount, path))
            .await
            .map(Outcome::Reply)
    }

    /// Whether a write changes something that exists.
    async fn exists(&self, task: &Task<'_>, view: &View) -> Result<bool, Failure> {
        if task.path.starts_with(AUTH) {
            return self.role_exists(task.path, view).await;
        }
        let Some((_, mount, path)) = view.mounts.find(task.path) else { return Ok(true) };
        let Some(engine) = self.engine(&mount.kind) else { return Ok(true) };
        engine.exists(&self.rows.of_mount(&mount.id), task.for_mount(mount, path)).await
    }

    /// Refuses what the policies of a caller do not allow.
    async fn authorize(&self, task: &Task<'_>, who: &Identity, view: &View) -> Result<(), Failure> {
        if who.is_wrapping() {
            return if task.path == "auth/token/revoke-self" { Ok(()) } else { Err(denied()) };
        }
        // Clients ask for the version of a mount, and Vault's policies never name this path. Its endpoint
        // answers only callers with rights in the mount.
        if who.is_root() || task.path.starts_with("sys/internal/ui/mounts/") {
            return Ok(());
        }
        let acl = who.acl(view);
        let rights = acl.rights(task.path);
        let is_allowed = match task.operation {
            Operation::Read => rights.has(Rights::READ),
            Operation::Patch => rights.has(Rights::PATCH),
            Operation::Delete => rights.has(Rights::DELETE),
            Operation::List => acl.may_list(task.path),
            Operation::Write => match (rights.has(Rights::CREATE), rights.has(Rights::UPDATE)) {
                (true, true) => true,
                (false, false) => false,
                (_, may_update) => self.exists(task, view).await? == may_update,
            },
        };
        let found = view.mounts.find(task.path);
        let is_authority = found.is_some_and(|(_, at, rest)| {
            at.kind == "pki" && (rest == "root" || rest.starts_with("key/"))
        }) && task.operation == Operation::Delete;
        let needs_sudo = is_authority
            || (task.path.starts_with("sys/auth/") && task.operation != Operation::Read)
            || matches!(task.path, "auth/token/accessors" | "auth/token/create-orphan");
        if is_allowed && (!needs_sudo || rights.has(Rights::SUDO)) {
            Ok(())
        } else if who.holder.is_some() {
            Err(lacking(task))
        } else {
            Err(denied())
        }
    }
}

/// The refusal of a token of the cluster, which names the missing right.
fn lacking(task: &Task<'_>) -> Failure {
    let (wanted, end) = match task.operation {
        Operation::Read => (Rights::READ, ""),
        Operation::List => (Rights::LIST, "/"),
        Operation::Write => (Rights::UPDATE, ""),
        Operation::Patch => (Rights::PATCH, ""),
        Operation::Delete => (Rights::DELETE, ""),
    };
    let capability = policy::least_capability(wanted, &format!("{}{end}", task.path));
    let capability = capability.map(|it| format!("the capability {it}, or ")).unwrap_or_default();
    let text = format!(
        "permission denied (this needs {capability}a policy with \"{}\", and no policy that denies it)",
        wanted.names().concat()
    );
    Failure { text, ..denied() }
}

#[cfg(test)]
pub(crate) mod tests;

//! The service of a node: it finds the seal key, answers calls, and notes each of them.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use aspen_api::cluster::{Done, GetHealth, HealthCheck, HealthReason};
use aspen_api::service::{
    BoxFuture, Caller, Family, Member, Origin, Others, Routes, Service, Tier,
};
use aspen_api::{ApiError, ErrorCode, Lineage, SecretText, family};
use aspen_part::{InvalidSetting, Part, Site, TokenCheck, Undo};
use aspen_secrets::{
    AuthorityReply, BackupKeys, CheckToken, GetBackupKeys, GetNodeAuthority, GetSealKey,
    KeepSealKey, KeptSealKey, Operation, ROOT_TOKEN_FILE, ReadNodeSecret, ResealRows, RevokeToken,
    RotateKeys, SealKeyReply, SecretsCall, SecretsReply, SetClusterKeys, SignMember,
    SignNodeCertificate, SignedMember, SystemKeyReply, UseSystemKey,
};
use aspen_table::Only;

use crate::audit_trail::{AuditTrail, Logs};
use crate::cluster_keys::{CLUSTER_KEYS, ClusterKeys};
use crate::key_file::KeyFile;
use crate::limits::MAX_UNAUTHENTICATED_JSON_BYTES;
use crate::members::MeshMembers;
use crate::node_authority::{NODE_AUTHORITY, NodeAuthority};
use crate::reply::failed;
use crate::status::{Status, is_status};
use crate::system::{Engines, System, TABLES, plain_path};
use crate::unsealer::{Known, Sealed, Unsealed, Unsealer};
use crate::{CallArguments, Failure, audit, engines, revocation};

/// Time between two attempts to write an audit log that has failed.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two looks at the mounts.
const MOUNTS_INTERVAL: Duration = Duration::from_secs(20);

/// The secrets of a node.
struct Secrets {
    unsealer: Unsealer,
    members: MeshMembers,
    system: OnceLock<System>,
    engines: Engines,
    check_token: TokenCheck,
    member: Arc<dyn Member>,
    others: Others,
    logs: Arc<Logs>,
    /// About the mounts, while this node leads.
    warnings: Mutex<Vec<String>>,
}

/// Answers the requests about secrets.
struct SecretsService(Arc<Secrets>);

/// Secrets as a part of a node. `key_file` is where the node keeps the cluster's seal key. `audit_bytes` is
/// the space for all files of one audit log.
pub fn part(
    site: &Site,
    key_file: Option<PathBuf>,
    audit_bytes: Option<u64>,
) -> Result<Part, InvalidSetting> {
    let file = key_file.map(|path| KeyFile::new(&path, &site.folder)).transpose();
    let file = file.map_err(|text| InvalidSetting::new("--seal-key-file", text))?;
    let members = MeshMembers { mesh: site.mesh.clone(), member: site.member.clone() };
    let store = site.store.clone();
    let root_token = site.folder.join(ROOT_TOKEN_FILE);
    let logs = Logs::start(&site.folder, site.member.id().0, audit_bytes);
    let logs = logs.map_err(|error| InvalidSetting::new("--data-dir", error.to_string()))?;
    let mut unsealer = Unsealer::new(store, Arc::new(members.clone()), file, root_token);
    unsealer.lineage = Lineage::default().bound_to(site.mesh.entity_id());
    let secrets = Arc::new(Secrets {
        unsealer,
        members,
        system: OnceLock::new(),
        engines: engines().into(),
        check_token: site.check_token.clone(),
        member: site.member.clone(),
        others: site.others.clone(),
        logs: Arc::new(logs),
        warnings: Mutex::default(),
    });
    let weak = Arc::downgrade(&secrets);
    site.tables.restorable("secret", move |undo| restore(weak.clone(), undo));
    let begin = secrets.clone().begin();
    let probe = secrets.clone().probe_audit_log();
    let part =
        Part::default().tables(TABLES).work(begin).work(probe).work(secrets.clone().watch_mounts());
    let logs = secrets.logs.clone();
    let member = site.member.clone();
    let part = part.work(async move { logs.accesses.report(&*member).await });
    let part = secrets.engines.iter().fold(part, |part, engine| part.tables(engine.tables()));
    Ok(part.and(SecretsService(secrets)))
}

impl Service for SecretsService {
    fn family(&self) -> Family {
        Family { number: family::SECRETS, name: "secrets", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self.0, call)
            .on(&self.0, give_seal_key)
            .on(&self.0, revoke_token)
            .on(&self.0, check_token)
            .on(&self.0, read_for_node)
            .on(&self.0, sign_for_node)
            .on(&self.0, show_authority)
            .on(&self.0, use_key)
            .on(&self.0, keep_seal_key)
            .on(&self.0, sign_member)
            .on(&self.0, give_backup_keys)
            .on(&self.0, |own, _, request: SetClusterKeys| async move {
                ClusterKeys::set(&own.unsealed().await?.rows, &request, own.now_ms()).await
            })
            .on(&self.0, |own, _, request: RotateKeys| async move {
                own.unsealer
                    .rotate(own.unsealed().await?, &own.members, request.keeps_seal_key)
                    .await
            })
            .on(&self.0, |own, _, request: ResealRows| async move {
                own.unsealer
                    .reseal(own.unsealed().await?, (request.after, own.member.log_time()))
                    .await
            })
    }

    fn start(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async {
            // The secrets of a new cluster are ready with its first node. Others look for the key in the
            // background.
            if self.0.member.is_leader() {
                let _ = self.0.unsealer.unseal(self.0.now_ms()).await;
            }
            Ok(())
        })
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        let complaint = net_types::lock(&self.0.unsealer.complaint).clone();
        let sealed = complaint.map(|text| format!("sealed: {text}"));
        let has_failed = self.0.logs.audit.is_writable() == Some(false);
        let texts = sealed.into_iter().chain(has_failed.then(|| audit::failure().text));
        let faults = texts.map(|text| HealthReason { prevents: Some(HealthCheck::Readable), text });
        let warnings = net_types::lock(&self.0.warnings).clone().into_iter();
        let warnings = warnings.chain(net_types::lock(&self.0.unsealer.file_fault).clone());
        faults.chain(warnings.map(|text| HealthReason { prevents: None, text })).collect()
    }
}

async fn give_seal_key(
    secrets: Arc<Secrets>,
    caller: Caller,
    _: GetSealKey,
) -> Result<SealKeyReply, ApiError> {
    if !caller.is_service {
        return Err(ApiError::new(ErrorCode::Forbidden, "only members get the seal key"));
    }
    let key = secrets.unsealer.unsealed.get().map(|unsealed| unsealed.key().to_text());
    Ok(SealKeyReply { key: key.map(|text| SecretText::new(text.to_string())) })
}

async fn keep_seal_key(
    secrets: Arc<Secrets>,
    caller: Caller,
    request: KeepSealKey,
) -> Result<KeptSealKey, ApiError> {
    let key = request.key.expose().parse().ok().filter(|_| caller.is_service);
    let key =
        key.ok_or_else(|| ApiError::new(ErrorCode::Forbidden, "only members choose the seal key"))?;
    Ok(KeptSealKey { has_file: secrets.unsealer.keep_next(secrets.unsealed().await?, key)? })
}

async fn revoke_token(
    secrets: Arc<Secrets>,
    _: Caller,
    request: RevokeToken,
) -> Result<Done, ApiError> {
    revocation::revoke(&secrets.unsealer.store, &request.token, secrets.now_ms()).await
}

async fn check_token(
    secrets: Arc<Secrets>,
    caller: Caller,
    request: CheckToken,
) -> Result<Done, ApiError> {
    let is_known = match (caller.origin, secrets.system().await) {
        // The audit log has no line for this request.
        (Origin::Mesh(_), _) | (_, Err(_)) => false,
        (origin @ (Origin::Process | Origin::Listener(_)), Ok(system)) => {
            system.is_known(Some(&request.token), origin, secrets.now_ms()).await.unwrap_or(false)
        }
    };
    is_known
        .then_some(Done {})
        .ok_or_else(|| ApiError::new(ErrorCode::Forbidden, "permission denied"))
}

fn unavailable(text: String) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, text)
}

async fn sign_for_node(
    secrets: Arc<Secrets>,
    caller: Caller,
    request: SignNodeCertificate,
) -> Result<SecretText, ApiError> {
    if caller.origin != Origin::Process {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            "only the node itself gets its certificate",
        ));
    }
    let system = secrets.system().await.map_err(|sealed| unavailable(sealed.text))?;
    let names = request.names.into_iter().map(|name| name.text).collect();
    let authority = NodeAuthority::of(&system.rows, secrets.now_ms()).await;
    let signed = authority.and_then(|authority| authority.sign(names, secrets.now_ms()));
    signed.map_err(|failure| unavailable(failure.text))
}

async fn sign_member(
    secrets: Arc<Secrets>,
    caller: Caller,
    request: SignMember,
) -> Result<SignedMember, ApiError> {
    if caller.origin != Origin::Process {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            "only the node itself gets its certificate",
        ));
    }
    let sign = |keys: ClusterKeys| keys.sign(secrets.members.mesh.entity_id(), &request);
    Ok(SignedMember { certificate: secrets.cluster_keys().await?.map(sign).transpose()? })
}

async fn give_backup_keys(
    secrets: Arc<Secrets>,
    _: Caller,
    _: GetBackupKeys,
) -> Result<BackupKeys, ApiError> {
    match secrets.cluster_keys().await? {
        Some(keys) => keys.for_backup(&secrets.unsealed().await?.keyring().0),
        None => Ok(BackupKeys { key: None, seal_keys: bytes::Bytes::new() }),
    }
}

async fn use_key(
    secrets: Arc<Secrets>,
    caller: Caller,
    request: UseSystemKey,
) -> Result<SystemKeyReply, ApiError> {
    if caller.origin != Origin::Process {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            "only the node itself uses the keys of systems",
        ));
    }
    let rows = &secrets.unsealed().await?.rows;
    let used = crate::transit::use_system_key(rows, &request, secrets.now_ms()).await;
    used.map(|bytes| SystemKeyReply { bytes }).map_err(|failure| unavailable(failure.text))
}

async fn show_authority(
    secrets: Arc<Secrets>,
    _: Caller,
    _: GetNodeAuthority,
) -> Result<AuthorityReply, ApiError> {
    // A cluster without an authority answers also while it is sealed.
    if NODE_AUTHORITY.get(&secrets.unsealer.store, &Only).await?.is_none() {
        return Ok(AuthorityReply { certificate: None });
    }
    let system = secrets.system().await.map_err(|sealed| unavailable(sealed.text))?;
    let authority = system.rows.get(&NODE_AUTHORITY, &Only).await;
    let authority = authority.map_err(|failure| unavailable(failure.text))?;
    Ok(AuthorityReply { certificate: authority.map(|authority| authority.certificate) })
}

async fn read_for_node(
    secrets: Arc<Secrets>,
    caller: Caller,
    request: ReadNodeSecret,
) -> Result<SecretText, ApiError> {
    if caller.origin != Origin::Process {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            "only the node itself reads secrets without a token",
        ));
    }
    let call = SecretsCall {
        operation: Operation::Read,
        path: format!("secret/data/{}", request.path),
        token: None,
        arguments: SecretText::new(String::new()),
        wrap_seconds: None,
        client: None,
    };
    let failed = |code, why: &str| {
        ApiError::new(code, format!("cannot read the secret {}: {why}", request.path))
    };
    let trail =
        Arc::new(AuditTrail::new(secrets.logs.clone(), &call, caller.origin, secrets.now_ms()));
    let own_trail = trail.clone();
    let clock = secrets.clone();
    let work = async move {
        let sealed = |_| Failure { status: 503, text: "the secrets are sealed".to_owned() };
        secrets.system().await.map_err(sealed)?.read_for_node(&call, own_trail).await
    };
    let reply = trail.record(work, move || clock.now_ms()).await;
    let body: serde_json::Value = serde_json::from_str(reply.body.expose()).unwrap_or_default();
    match (reply.status, &body["data"]["data"]) {
        (200, fields) => Ok(SecretText::new(fields.to_string())),
        (404, _) => {
            Err(failed(ErrorCode::NotFound, "it does not exist. Store it with `aspen secret put`"))
        }
        _ => Err(failed(ErrorCode::ServiceUnavailable, &body["errors"].to_string())),
    }
}

/// Restores secrets from a backup, as one call in the audit log.
async fn restore(secrets: Weak<Secrets>, undo: Arc<Undo>) -> Result<(), ApiError> {
    undo.reject_delete()?;
    let secrets = Undo::upgrade(&secrets)?;
    let call = SecretsCall {
        operation: if undo.wanted.is_dry_run { Operation::Read } else { Operation::Write },
        path: format!("sys/restore/{}", undo.wanted.name),
        token: None,
        arguments: SecretText::new(String::new()),
        wrap_seconds: None,
        client: None,
    };
    let trail =
        Arc::new(AuditTrail::new(secrets.logs.clone(), &call, undo.origin, secrets.now_ms()));
    let own_trail = trail.clone();
    let clock = secrets.clone();
    let work = async move {
        let system = secrets.system().await.map_err(|it| Failure { status: 503, text: it.text })?;
        system.restore(&undo, own_trail).await
    };
    let reply = trail.record(work, move || clock.now_ms()).await;
    let body: serde_json::Value = serde_json::from_str(reply.body.expose()).unwrap_or_default();
    let why = body["errors"][0].as_str().unwrap_or_default().trim();
    let (code, advice) = match reply.status {
        ..300 => return Ok(()),
        400 => (ErrorCode::InvalidRequest, ""),
        403 => (
            ErrorCode::Forbidden,
            ". Use an administrator's token, or the root token of the secrets",
        ),
        _ => (ErrorCode::ServiceUnavailable, ""),
    };
    Err(ApiError::new(code, format!("cannot restore secrets: {why}{advice}")))
}

async fn call(
    secrets: Arc<Secrets>,
    caller: Caller,
    call: SecretsCall,
) -> Result<SecretsReply, ApiError> {
    // Monitoring asks for the status of the node each second, so these calls have no line in the audit log.
    if is_status(&call.path) {
        return Ok(secrets.status(&call).await.unwrap_or_else(|failure| failed(&failure)));
    }
    let trail =
        Arc::new(AuditTrail::new(secrets.logs.clone(), &call, caller.origin, secrets.now_ms()));
    let own_trail = trail.clone();
    let clock = secrets.clone();
    let work = async move {
        let system = secrets.system().await.map_err(|sealed| Failure {
            status: 503,
            text: format!("Vault is sealed: {}", sealed.text),
        })?;
        system.call(&call, own_trail).await
    };
    Ok(trail.record(work, move || clock.now_ms()).await)
}

impl Secrets {
    fn now_ms(&self) -> u64 {
        self.member.wall().0
    }

    async fn unsealed(&self) -> Result<&Unsealed, ApiError> {
        self.unsealer.unseal(self.now_ms()).await.map_err(|sealed| match sealed.known {
            Known::Absent => ApiError::new(ErrorCode::FeatureDisabled, sealed.text),
            Known::Nothing | Known::Present => unavailable(sealed.text),
        })
    }

    /// The keys of a cluster with a recovery key. The keyring is the newest one afterwards.
    async fn cluster_keys(&self) -> Result<Option<ClusterKeys>, ApiError> {
        // Other clusters answer also while they are sealed.
        if CLUSTER_KEYS.get(&self.unsealer.store, &Only).await?.is_none() {
            return Ok(None);
        }
        let unsealed = self.unsealed().await?;
        self.unsealer.refresh(unsealed).await.map_err(|sealed| unavailable(sealed.text))?;
        ClusterKeys::read(&unsealed.rows).await
    }

    /// Looks for the seal key until there is one, finishes what an earlier process has left, and then follows
    /// the keys.
    async fn begin(self: Arc<Self>) {
        self.unsealer.run(|| self.now_ms()).await;
        if let Ok(system) = self.system().await
            && let Err(error) = system.clear_removed().await
        {
            tracing::warn!(%error, "the rows of a mount that was disabled are still in the store");
        }
        if let Some(unsealed) = self.unsealer.unsealed.get() {
            self.unsealer.follow(unsealed).await;
        }
    }

    /// The leader looks for authorities that expire. Its last findings stay while the store does not answer.
    async fn watch_mounts(self: Arc<Self>) {
        loop {
            tokio::time::sleep(MOUNTS_INTERVAL).await;
            if !self.member.is_leader() {
                net_types::lock(&self.warnings).clear();
            } else if self.unsealer.unsealed.get().is_some()
                && let Ok(system) = self.system().await
                && let Ok(warnings) = system.warnings(self.now_ms()).await
            {
                *net_types::lock(&self.warnings) = warnings;
            }
        }
    }

    /// A node that is not ready gets no calls, so it must find out by itself that its audit log works again.
    async fn probe_audit_log(self: Arc<Self>) {
        loop {
            if self.unsealer.unsealed.get().is_some() {
                self.logs.probe(self.now_ms()).await;
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    async fn system(&self) -> Result<&System, Sealed> {
        if let Some(system) = self.system.get() {
            return Ok(system);
        }
        let rows = self.unsealer.unseal(self.now_ms()).await?.rows.clone();
        Ok(self.system.get_or_init(|| System {
            rows,
            engines: self.engines.clone(),
            check_token: self.check_token.clone(),
            state: Arc::default(),
            remotes: Arc::default(),
            member: self.member.clone(),
        }))
    }

    async fn status(&self, call: &SecretsCall) -> Result<SecretsReply, Failure> {
        let path = plain_path(&call.path)?;
        let given =
            CallArguments::parse(path, call.arguments.expose(), MAX_UNAUTHENTICATED_JSON_BYTES)?;
        let sealed = self.system().await.err();
        let health = self.others.ask(&GetHealth {}).await;
        let status = Status {
            can_audit: sealed.is_some() || self.logs.probe(self.now_ms()).await,
            sealed,
            is_leader: self.member.is_leader(),
            has_quorum: health.is_ok_and(|health| health.can(HealthCheck::Readable)),
            now_ms: self.now_ms(),
        };
        status.reply(call.operation, path, &given)
    }
}

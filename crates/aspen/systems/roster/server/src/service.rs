//! The roster service: keeps the list of running programs while this node leads.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::service::{Caller, Family, Origin, Routes, Service, ShownToken, Tier};
use aspen_api::{ApiError, ErrorCode, NamedRight, family};
use aspen_auth::Verified;
use aspen_part::{InvalidSetting, Part, Site, TokenPolicy};
use aspen_roster::limits::{MAX_NAME_BYTES, PAGE_PROGRAMS, SYNC_PAUSE, SYNC_WAIT};
use aspen_roster::{
    Announcement, GetProgramRights, ListPrograms, ProgramPage, ProgramRights, RosterChanges,
    RosterEntry, SyncProgram, VERBS, mesh_rights,
};
use bytes::Bytes;
use net_node::{EntityId, Offer, PeerAddr, Rights, Topic};
use net_types::limits::MAX_PEER_ADDRS;
use net_types::{is_claimable, lock};
use rand_core::{OsRng, RngCore};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::limits::{PROGRAM_TTL, SWEEP_INTERVAL, WARM_UP_TIME};
use crate::roster::{Registration, Roster};

/// The roster has no settings.
pub type Settings = ();

/// What the roster adds to a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let keeper = Arc::new(Keeper {
        site: site.clone(),
        roster: Mutex::new(None),
        filled_at: Mutex::new(None),
        changed: Notify::new(),
    });
    let part = Part::service(RosterService(keeper.clone()));
    Ok(part.work(async move { keeper.site.while_leading(|term| keeper.lead(term)).await }))
}

struct RosterService(Arc<Keeper>);

impl Service for RosterService {
    fn family(&self) -> Family {
        Family { number: family::PROGRAM, name: "roster", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.0, get_rights).on(&self.0, sync).on(&self.0, list)
    }
}

struct Keeper {
    site: Site,
    /// `None` unless this node leads.
    roster: Mutex<Option<Roster>>,
    /// When the programs of the former leader are in the roster.
    filled_at: Mutex<Option<Instant>>,
    changed: Notify,
}

/// Ends the roster with the node's leadership.
struct Term<'k>(&'k Keeper);

impl Drop for Term<'_> {
    fn drop(&mut self) {
        let roster = lock(&self.0.roster).take();
        for program in roster.iter().flat_map(|roster| roster.after(None)) {
            self.0.site.mesh.relay_for_guest(program.entry.addr.entity_id.node_id(), false);
        }
        self.0.changed.notify_waiters();
    }
}

impl Keeper {
    fn with<T>(&self, act: impl FnOnce(&mut Roster) -> T) -> Result<T, ApiError> {
        let done = lock(&self.roster).as_mut().map(act);
        done.ok_or_else(|| {
            ApiError::new(ErrorCode::NotLeader, "this node does not keep the roster")
        })
    }

    async fn lead(&self, term: u64) {
        *lock(&self.filled_at) = (term > 1).then(|| Instant::now() + WARM_UP_TIME);
        // Random, since a restored cluster repeats terms.
        *lock(&self.roster) = Some(Roster::new(OsRng.next_u64(), self.site.mesh.node_id()));
        let _term = Term(self);
        while self.sweep().await.is_ok() {
            sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Drops the programs that have left, are silent, or have lost their token. A program whose rights
    /// have changed is dropped too, and enters again with its next request.
    async fn sweep(&self) -> Result<(), ApiError> {
        let mesh = &self.site.mesh;
        let now = Instant::now();
        let facts = |it: &Registration| (it.entry.addr.entity_id, it.until, it.token.clone());
        let programs: Vec<_> = self.with(|roster| roster.after(None).map(facts).collect())?;
        for (entity, until, token) in programs {
            let is_outdated = match self.verified(entity, token).await {
                Ok(Some(token)) => {
                    let rights = program_rights(token.grant.named_rights().as_deref());
                    self.with(|roster| roster.rights(entity) != Some(&rights))?
                }
                Ok(None) => false,
                Err(error) => error.code == ErrorCode::Unauthorized,
            };
            let has_ended = until <= now || !mesh.has_session(entity.node_id()) || is_outdated;
            if has_ended {
                self.with(|roster| {
                    roster.remove(entity);
                    mesh.relay_for_guest(entity.node_id(), false);
                })?;
                self.changed.notify_waiters();
            }
        }
        Ok(())
    }

    /// A program's token, if this node checks tokens.
    async fn verified(
        &self,
        entity: EntityId,
        token: Option<ShownToken>,
    ) -> Result<Option<Verified>, ApiError> {
        let token = token.filter(|_| self.site.ports.tokens != TokenPolicy::Ignored);
        let Some(token) = token else { return Ok(None) };
        (self.site.check_token)(Origin::Mesh(entity), token.0).await.map(Some)
    }

    /// The identity, the name and the rights of a program that calls.
    async fn identify(
        &self,
        caller: &Caller,
    ) -> Result<(EntityId, String, Vec<NamedRight>), ApiError> {
        let Origin::Mesh(entity) = caller.origin else {
            return Err(aspen_api::invalid("only nodes of the mesh join the roster"));
        };
        let rights = program_rights(caller.rights.as_deref());
        let token = self.verified(entity, caller.token.clone()).await?;
        // The user of an application may get grants later.
        if rights.is_empty() && token.as_ref().is_none_or(|it| it.app_user.is_none()) {
            let text = "the token is not allowed to use channels or calls. It needs the capability publish:PREFIX, \
                        subscribe:PREFIX, serve:PREFIX or call:PREFIX";
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        let mut name = token.map(|token| token.holder).unwrap_or_default();
        name.truncate(name.floor_char_boundary(MAX_NAME_BYTES));
        Ok((entity, name, rights))
    }

    /// Where peers may look for a program. Its own word must not send them to their loopback or link-local
    /// hosts.
    fn address(&self, entity_id: EntityId, claimed: PeerAddr) -> PeerAddr {
        let seen = self.site.mesh.seen_at(entity_id.node_id());
        let seen = seen.map(|addr| (addr.ip().to_canonical(), addr.port()).into());
        let claimed =
            claimed.addrs.into_iter().filter(|it| is_claimable(*it, false) && Some(*it) != seen);
        let addrs = seen.into_iter().chain(claimed).take(MAX_PEER_ADDRS).collect();
        PeerAddr { entity_id, addrs, relays: Vec::new() }
    }
}

/// The rights for channels and calls among some rights. `None` stands for all.
fn program_rights(all: Option<&[NamedRight]>) -> Vec<NamedRight> {
    let Some(all) = all else { return VERBS.map(|(scope, _)| NamedRight::whole(scope)).into() };
    all.iter().filter(|it| VERBS.iter().any(|(scope, _)| it.scope == *scope)).cloned().collect()
}

/// Callers trust the services in an offer. Channels are announced by hashes, so subscribers check those.
fn check(announcement: &Announcement, rights: &Rights) -> Result<(), ApiError> {
    if announcement.topic != u32::from(Topic::OFFER.0) || announcement.body.is_empty() {
        return Ok(());
    }
    let offer = Offer::decode(&announcement.body).map_err(|error| {
        ApiError::new(ErrorCode::InvalidRequest, format!("invalid offer: {error}"))
    })?;
    offer.check(rights).map_err(|lack| ApiError::new(ErrorCode::Forbidden, lack.to_string()))
}

async fn get_rights(
    keeper: Arc<Keeper>,
    caller: Caller,
    _: GetProgramRights,
) -> Result<ProgramRights, ApiError> {
    let key = || Bytes::copy_from_slice(keeper.site.mesh.secrets().guest_key().as_bytes());
    let guest_key = (keeper.site.ports.tokens == TokenPolicy::Required).then(key);
    Ok(ProgramRights { rights: keeper.identify(&caller).await?.2, guest_key })
}

async fn sync(
    keeper: Arc<Keeper>,
    caller: Caller,
    request: SyncProgram,
) -> Result<RosterChanges, ApiError> {
    let SyncProgram { sequence, addr, announcements, mut cursor, wait_ms, is_gateway } = request;
    let (entity, name, named) = keeper.identify(&caller).await?;
    let rights = mesh_rights(&named);
    let Caller { team, token, .. } = caller;
    announcements.iter().try_for_each(|announcement| check(announcement, &rights))?;
    let entry = RosterEntry {
        addr: keeper.address(entity, addr),
        name,
        rights: named.clone(),
        announcements,
    };
    let until = Instant::now() + PROGRAM_TTL;
    let program =
        Registration { entry, rights: rights.clone(), team, token, sequence, until, is_gateway };
    let is_changed = keeper.with(|roster| {
        let is_changed = roster.rights(entity) != Some(&named);
        if roster.register(program)? {
            keeper.site.mesh.relay_for_guest(entity.node_id(), true);
            keeper.changed.notify_waiters();
        }
        Ok::<_, ApiError>(is_changed)
    })??;
    let filled_at = *lock(&keeper.filled_at);
    if let Some(at) = filled_at.filter(|_| cursor == aspen_roster::RosterCursor::default()) {
        sleep_until(at).await;
    }
    let end = Instant::now() + Duration::from_millis(wait_ms).min(SYNC_WAIT);
    loop {
        let changed = keeper.changed.notified();
        let pause = sleep(SYNC_PAUSE);
        let changes = keeper.with(|roster| roster.changes(entity, &rights, cursor))?;
        let changes = RosterChanges { rights: named.clone(), ..changes };
        let is_news = is_changed
            || keeper.with(|roster| roster.rights(entity).is_none())?
            || changes.is_reset
            || !changes.entries.is_empty()
            || !changes.departed.is_empty();
        if is_news || Instant::now() >= end || timeout_at(end, changed).await.is_err() {
            return Ok(changes);
        }
        cursor = changes.cursor;
        pause.await;
    }
}

async fn list(
    keeper: Arc<Keeper>,
    _: Caller,
    request: ListPrograms,
) -> Result<ProgramPage, ApiError> {
    keeper.with(|roster| {
        let page = roster.after(request.after).take(PAGE_PROGRAMS);
        ProgramPage { entries: page.map(|it| it.entry.clone()).collect() }
    })
}

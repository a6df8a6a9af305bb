//! Request handlers that rotate the mesh secret.

use std::sync::Arc;

use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_mesh_secret::{ChangeMeshSecret, EndOldMeshSecret, GetMeshSecret, MeshSecretState};
use aspen_part::{InvalidSetting, Part, Site};
use net_crypto::{MeshSecret, RngCore, SecretLines};
use rand_core::OsRng;

use crate::file::key_text;
use crate::follow;
use crate::rows::{self, Keys, Stored};

/// There are none.
pub type Settings = ();

struct MeshSecretService(Arc<Site>);

/// The mesh secret as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let service = MeshSecretService(Arc::new(site.clone()));
    Ok(Part::service(service)
        .tables(&[&rows::CURRENT, &rows::USED])
        .work(follow::run(site.clone())))
}

impl Service for MeshSecretService {
    fn family(&self) -> Family {
        Family { number: family::MESH, name: "mesh-secret", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.0, show).on(&self.0, change).on(&self.0, end_old)
    }
}

async fn show(site: Arc<Site>, _: Caller, _: GetMeshSecret) -> Result<MeshSecretState, ApiError> {
    let stored = rows::read(&site.store, &Keys::of(&site)).await?;
    let Some(stored) = stored else {
        return Ok(MeshSecretState { accepts_old: false, members: Vec::new() });
    };
    let members = rows::members(&site.store, stored.revision).await?;
    Ok(MeshSecretState { accepts_old: stored.secrets.previous.is_some(), members })
}

async fn change(
    site: Arc<Site>,
    caller: Caller,
    _: ChangeMeshSecret,
) -> Result<MeshSecretState, ApiError> {
    let stored = rows::read(&site.store, &Keys::of(&site)).await?;
    let seen = stored.as_ref().map(|stored| stored.revision);
    let lines = match stored {
        Some(Stored { secrets, .. }) if secrets.previous.is_some() => {
            let text = "a change has begun, and old tickets are still valid. To end it, run: aspen cluster \
                        rotate-secret --finish";
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        Some(stored) => stored.lines,
        None => SecretLines::new(key_text(&site.mesh.secrets().current)),
    };
    let mut new = [0; 32];
    let random = OsRng.try_fill_bytes(&mut new);
    random.map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))?;
    let lines = lines.changed(key_text(&MeshSecret::new(new)));
    rows::write(&site.store, &lines, &site.member.member_entities(), seen).await?;
    show(site, caller, GetMeshSecret {}).await
}

async fn end_old(
    site: Arc<Site>,
    caller: Caller,
    _: EndOldMeshSecret,
) -> Result<MeshSecretState, ApiError> {
    let stored = rows::read(&site.store, &Keys::of(&site)).await?;
    let Some(stored) = stored.filter(|stored| stored.secrets.previous.is_some()) else {
        let text = "no change has begun. To create a new secret, run: aspen cluster rotate-secret";
        return Err(ApiError::new(ErrorCode::Conflict, text));
    };
    let lines = stored.lines.settled();
    let members = site.member.member_entities();
    rows::write(&site.store, &lines, &members, Some(stored.revision)).await?;
    show(site, caller, GetMeshSecret {}).await
}

//! The smallest system: it counts the visits of repositories. It shows what a new system needs, and is part of
//! tests only. Its probe is `visits.sh`.

use std::sync::Arc;

use aspen_api::service::{Caller, Family, Routes, Service, Services, Tier};
use aspen_api::{ApiError, Kind, Needs, Role, Scope, request};
use aspen_listener::{Credentials, Refusal, Web, WebPart};
use aspen_part::{InvalidSetting, Part, Site};
use aspen_table::{Column, Table};
use axum::Router;
use axum::extract::{Path, State};
use axum::routing::post;

const FAMILY: u16 = 890;
const VISITS: Table<String, u64> = Table::<String, u64>::new("visits", "_sys:visits/{}")
    .columns(&[Column::text("repo", |repo, _| repo.clone()), Column::number("total", |_, n| *n)])
    .readers(Scope::Repos, |repo, _| repo);

request! {
    /// Adds visits to a repository, and answers with its total.
    pub struct AddVisits {
        /// The repository's name.
        pub repo: String [256],
        /// How many visits are new.
        pub count: u64,
    }
    number: FAMILY, 0;
    reply: u64;
    kind: |_| Kind::Write;
    needs: |add| Needs::role(Role::Write, Scope::Repos, &add.repo);
}

async fn add(site: Arc<Site>, caller: Caller, request: AddVisits) -> Result<u64, ApiError> {
    let AddVisits { repo, count } = &request;
    let update = site.update(caller.request_id, |txn| async move {
        let total = txn.get(&VISITS, repo).await?.unwrap_or(0).saturating_add(*count);
        txn.set(&VISITS, repo, &total);
        Ok(total)
    });
    update.await
}

struct Visits(Arc<Site>);

impl Service for Visits {
    fn family(&self) -> Family {
        Family { number: FAMILY, name: "visits", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.0, add)
    }
}

async fn add_by_http(
    State(services): State<Services>,
    caller: Credentials,
    Path((repo, count)): Path<(String, u64)>,
) -> Result<String, Refusal> {
    Ok(services.call(caller.token(), AddVisits { repo, count }).await?.to_string())
}

pub(crate) type Settings = ();

pub(crate) fn part(site: &Site, (): Settings) -> Result<WebPart, InvalidSetting> {
    let part = Part::service(Visits(Arc::new(site.clone()))).tables(&[&VISITS]);
    let routes = Router::new().route("/{repo}/{count}", post(add_by_http));
    Ok(WebPart::from(part).page(Web::new("/visits", routes)))
}

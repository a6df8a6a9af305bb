//! The pages of the web console, except the forge's. `aspen-console-ui` has the framework that they use.

mod audit;
mod daemons;
mod dns;
mod files;
mod hooks;
mod jobs;
mod keys;
pub mod limits;
mod login;
mod logs;
mod mesh;
mod overview;
mod people;
mod queues;
mod roles;
mod secrets;
mod sql;
mod tables;
mod values;

use aspen_console_ui::session::SESSIONS;
use aspen_console_ui::{assets, open_pages, pages};
use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};

pub use files::is_reserved_blob_name;
pub use login::requests;

/// The console has no settings.
pub type Settings = ();

/// What the console adds to a node.
pub fn part(site: &Site, (): Settings) -> Result<WebPart, InvalidSetting> {
    let part = Part::default().tables(&[&SESSIONS]);
    let mesh_audit = audit::MeshAudit::default();
    Ok(WebPart::from(part)
        .page(assets())
        // Unauthenticated clients also hear that an address has no page.
        .page(open_pages(site, "/", overview::routes(mesh_audit.clone())))
        .page(pages(site, "/audit", audit::routes(mesh_audit)))
        .page(pages(site, "/dns", dns::routes()))
        // The URLs that trigger hooks have the path /hooks.
        .page(pages(site, "/event-hooks", hooks::routes()))
        .page(pages(site, "/roles", roles::routes()))
        .page(pages(site, "/policies", secrets::policies::routes()))
        .page(pages(site, "/people", people::routes()))
        .page(open_pages(site, "/login", login::routes()))
        .page(login::sso::for_commands(site))
        .page(open_pages(site, "/logout", login::logout_routes()))
        .page(pages(site, "/keys", keys::routes()))
        .page(pages(site, "/secrets", secrets::routes()))
        .page(pages(site, "/files", files::routes()))
        .page(pages(site, "/buckets", files::buckets::routes()))
        .page(pages(site, "/volumes", files::volumes::routes()))
        .page(pages(site, "/queues", queues::routes()))
        .page(pages(site, "/schedules", jobs::schedules::routes()))
        .page(pages(site, "/logs", logs::routes()))
        .page(pages(site, "/daemons", daemons::routes()))
        .page(pages(site, "/jobs", jobs::routes()))
        .page(pages(site, "/sql", sql::routes()))
        .page(pages(site, "/tables", tables::routes())))
}

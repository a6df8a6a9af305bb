//! Adds the forge, its pipelines and its web pages to the program. All three share the node's caches of
//! repositories, so they are one system.

use aspen_forge_server::Forge;
use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Site};

pub(super) type Settings = ();

pub(super) fn part(site: &Site, (): Settings) -> Result<WebPart, InvalidSetting> {
    let forge = Forge::new(site);
    let mut all = WebPart::default();
    all.join(forge.part());
    all.join(aspen_ci_server::part(&forge).into());
    Ok(all.page(aspen_forge_web::page(forge)))
}

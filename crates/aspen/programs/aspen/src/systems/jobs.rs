//! Jobs, with their output in the cluster's blobs.

pub(super) use aspen_jobs::Settings;
use aspen_part::{InvalidSetting, Part, Site};

pub(super) fn part(site: &Site, settings: Settings) -> Result<Part, InvalidSetting> {
    aspen_jobs::part(site, settings, aspen_worker::store_blob)
}

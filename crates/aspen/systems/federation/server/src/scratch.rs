//! Temporary files for responses that are too large for memory, on both sides.

use std::io;
use std::path::{Path, PathBuf};

use aspen_api::ApiError;
use aspen_part::Site;
use tempfile::NamedTempFile;

use crate::Result;
use crate::protocol::unavailable;

/// A file that is removed when it is dropped.
pub(crate) struct Scratch(NamedTempFile);

pub(crate) fn folder(site: &Site) -> PathBuf {
    site.cache_folder.join("federation")
}

pub(crate) fn disk_error(error: io::Error) -> ApiError {
    unavailable(format!("cannot use a temporary file of this node: {}", error.kind()))
}

impl Scratch {
    pub(crate) fn new(site: &Site) -> Result<Self> {
        site.member.check_disk_space()?;
        std::fs::create_dir_all(folder(site)).map_err(disk_error)?;
        NamedTempFile::new_in(folder(site)).map(Self).map_err(disk_error)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn open(&self) -> Result<std::fs::File> {
        self.0.reopen().map_err(disk_error)
    }
}

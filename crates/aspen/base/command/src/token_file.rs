//! The token that `repo login` saves: one file for each cluster, in the user's config folder.
//!
//! Invariant: only its owner can ever read the file, and it holds a whole token.

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use aspen_api::ClusterId;
use aspen_auth::Token;
use aspen_client::{config_folder, read_secret_file};
use tempfile::NamedTempFile;

use crate::{Exit, Failure};

const WAY_OUT: &str =
    "Run \"aspen repo login\" for another token, or \"aspen repo logout\" to remove it";

/// The file for the token of one cluster. It need not exist.
pub struct TokenFile(PathBuf);

impl TokenFile {
    /// `None` if the user has no config folder.
    pub fn of(cluster: &ClusterId) -> Option<Self> {
        Some(Self(config_folder()?.join("tokens").join(cluster.to_string())))
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The token; `None` if there is no file.
    pub fn read(&self) -> Result<Option<Token>, Failure> {
        let unusable =
            |why: String| Failure::usage(format!("cannot use the saved token: {why}. {WAY_OUT}"));
        let text = read_secret_file(&self.0).map_err(|error| unusable(error.to_string()))?;
        let token = text.map(|text| text.expose().trim().parse::<Token>()).transpose();
        token.map_err(|error| unusable(format!("{}: {error}", self.0.display())))
    }

    /// Replaces the token.
    pub fn write(&self, token: &Token) -> Result<(), Failure> {
        let folder = self.0.parent().expect("the path has a folder");
        let write = || -> io::Result<()> {
            DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            // It is created with the mode 600.
            let mut file = NamedTempFile::new_in(folder)?;
            writeln!(file, "{}", token.to_text().expose())?;
            file.as_file().sync_all()?;
            file.persist(&self.0).map(drop).map_err(|error| error.error)
        };
        let path = self.0.display();
        write().map_err(|error| Failure::other(format!("cannot save the token in {path}: {error}")))
    }

    /// Returns whether the file existed.
    pub fn remove(&self) -> Result<bool, Failure> {
        match fs::remove_file(&self.0) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => {
                Err(Failure::other(format!("cannot remove {}: {error}", self.0.display())))
            }
        }
    }

    /// Names the file in a refusal, since the user did not type the token.
    pub fn explain(&self, failure: Failure) -> Failure {
        if failure.exit != Exit::Denied && failure.code != "INVALID_TOKEN" {
            return failure;
        }
        let why = failure.message.trim_end_matches("; pass a token with --token or ASPEN_TOKEN");
        let message =
            format!("{why}. The token is the one saved in {}. {WAY_OUT}", self.0.display());
        Failure { message, ..failure }
    }
}

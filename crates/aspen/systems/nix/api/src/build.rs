//! A Nix build as a job: one script, which `aspen nix build` and pipelines both submit.

use crate::NixEndpoint;

/// The script of the job. It needs the network, [`build_args`] and [`NixEndpoint::variables`].
pub const BUILD_SCRIPT: &str = include_str!("build.sh");

/// The script's arguments, to build outputs of flakes, or attributes of a `file`.
pub fn build_args(file: Option<&str>, targets: &[String]) -> Vec<String> {
    let options = file.into_iter().flat_map(|file| ["--file", file]).chain(["--"]);
    options.map(str::to_owned).chain(targets.iter().cloned()).collect()
}

impl NixEndpoint {
    /// The script's environment. It has no secret: the job gets `NIX_TOKEN` from its own secrets.
    pub fn variables(self, should_upload: bool) -> [(String, String); 4] {
        [
            ("NIX_CACHE_URLS", self.urls),
            ("NIX_CACHE_KEY", self.public_key),
            ("NIX_CACHE_AUTHORITY", self.authority.unwrap_or_default()),
            ("NIX_CACHE_UPLOAD", should_upload.to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
    }
}

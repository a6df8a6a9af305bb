//! The web console's style sheet and script. Their addresses change with their contents, so browsers keep them.

use std::sync::LazyLock;

use aspen_listener::{Access, Web};
use axum::Router;
use axum::http::{HeaderValue, header};
use axum::routing::get;
use data_encoding::BASE64;
use sha2::{Digest, Sha256};

const STYLE: &str = concat!(
    include_str!("assets/base.css"),
    include_str!("assets/overview.css"),
    include_str!("assets/data.css"),
    include_str!("assets/forge.css"),
);
const SCRIPT: &str = include_str!("assets/console.js");

pub(crate) static VERSION: LazyLock<String> = LazyLock::new(|| {
    format!("{:.12}", &*blake3::hash([STYLE, SCRIPT].concat().as_bytes()).to_hex())
});
pub(crate) static SCRIPT_HASH: LazyLock<String> =
    LazyLock::new(|| format!("sha256-{}", BASE64.encode(&Sha256::digest(SCRIPT))));
/// It names the script by its hash, since this origin also serves the files of users.
pub(crate) static POLICY: LazyLock<HeaderValue> = LazyLock::new(|| {
    let policy = format!(
        "default-src 'none'; script-src '{}'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
         base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
        *SCRIPT_HASH
    );
    policy.parse().expect("the policy is ASCII")
});

/// The files at `/assets`.
pub fn assets() -> Web {
    let file = |kind: &'static str, text: &'static str| {
        get(async move || {
            (
                [
                    (header::CONTENT_TYPE, kind),
                    (header::CACHE_CONTROL, "max-age=31536000, immutable"),
                ],
                text,
            )
        })
    };
    let routes = Router::new()
        .route("/console.css", file("text/css; charset=utf-8", STYLE))
        .route("/console.js", file("text/javascript; charset=utf-8", SCRIPT));
    Web::new("/assets", routes).open_to(Access::Everyone)
}

//! The narinfo file, which describes one store path.
//!
//! Invariant: a cache never passes an uploaded text on. It writes the fields that it has parsed, so clients
//! read what it has checked and signed.

use aspen_api::{ApiError, invalid, record};
use data_encoding::BASE64;

use crate::limits::{MAX_NIX_FIELD_BYTES, MAX_NIX_REFERENCES, MAX_NIX_SIGNATURES};
use crate::{NarFacts, Sha256, StorePath};

record! {
    /// A signature of a path.
    pub struct Signature {
        /// The name of the key, a colon, and an Ed25519 signature in base64.
        pub text: String [MAX_NIX_FIELD_BYTES],
    }

    /// The description of a store path.
    pub struct NarInfo {
        /// The path.
        pub path: StorePath,
        /// The hash of its unpacked archive.
        pub nar_hash: Sha256,
        /// The size of its unpacked archive.
        pub nar_bytes: u64,
        /// The paths that it needs, sorted. It may be one of them.
        pub references: Vec<StorePath> [MAX_NIX_REFERENCES],
        /// The derivation that has built it. Signatures do not cover it.
        pub deriver: Option<StorePath>,
        /// The claim that the path follows from its contents, such as `fixed:r:sha256:HASH`.
        pub content_address: Option<String> [MAX_NIX_FIELD_BYTES],
        /// Signatures of other keys than the cache's.
        pub signatures: Vec<Signature> [MAX_NIX_SIGNATURES],
    }
}

fn values<'t>(text: &'t str, name: &'static str) -> impl Iterator<Item = &'t str> {
    text.lines().filter_map(move |line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
}

fn optional<'t>(text: &'t str, name: &'static str) -> Result<Option<&'t str>, ApiError> {
    let mut all = values(text, name);
    match (all.next(), all.next()) {
        (first, None) => Ok(first.filter(|value| !value.is_empty())),
        _ => Err(invalid(format!("the narinfo has the field {name} twice"))),
    }
}

fn wrong(name: &str) -> ApiError {
    invalid(format!("the narinfo's field {name} is missing or invalid"))
}

/// A malformed signature would make clients fail, even beside a good one.
fn signature(text: &str) -> Result<Signature, ApiError> {
    let is_valid = text.split_once(':').is_some_and(|(key, digits)| {
        !key.is_empty()
            && key.bytes().all(|byte| byte.is_ascii_graphic())
            && BASE64.decode(digits.as_bytes()).is_ok_and(|bytes| bytes.len() == 64)
    });
    is_valid.then(|| Signature { text: text.to_owned() }).ok_or_else(|| wrong("Sig"))
}

impl NarInfo {
    /// Reads a narinfo, and the URL of its archive. Like Nix, it ignores unknown fields.
    pub fn parse(text: &str) -> Result<(Self, &str), ApiError> {
        let field = |name| optional(text, name)?.ok_or_else(|| wrong(name));
        let references = optional(text, "References")?.unwrap_or_default().split_whitespace();
        let mut references: Vec<&str> = references.collect();
        references.sort_unstable();
        references.dedup();
        let deriver = optional(text, "Deriver")?.filter(|name| *name != "unknown-deriver");
        let info = Self {
            path: StorePath::from_absolute(field("StorePath")?)?,
            nar_hash: Sha256::with_prefix(field("NarHash")?).ok_or_else(|| wrong("NarHash"))?,
            nar_bytes: field("NarSize")?.parse().map_err(|_| wrong("NarSize"))?,
            references: references.into_iter().map(str::parse).collect::<Result<_, _>>()?,
            deriver: deriver.map(str::parse).transpose()?,
            content_address: optional(text, "CA")?.map(str::to_owned),
            signatures: values(text, "Sig").map(signature).collect::<Result<_, _>>()?,
        };
        aspen_api::codec::Wire::check(&info)?;
        Ok((info, field("URL")?))
    }

    /// Compares the claims with the archive. A content address that cannot be checked is left out.
    pub fn verified(self, archive: &NarFacts) -> Result<Self, ApiError> {
        if (self.nar_hash, self.nar_bytes) != (archive.hash, archive.bytes) {
            return Err(invalid(format!(
                "NarHash or NarSize of {} is false: its archive has sha256:{} and {} bytes",
                self.path, archive.hash, archive.bytes
            )));
        }
        Ok(Self { content_address: crate::address::verified(&self, archive)?, ..self })
    }

    /// The other paths that it needs.
    pub fn dependencies(&self) -> impl Iterator<Item = &StorePath> {
        self.references.iter().filter(|other| **other != self.path)
    }

    /// The text that signatures cover.
    pub fn fingerprint(&self) -> String {
        let Self { path, nar_hash, nar_bytes, .. } = self;
        let references: Vec<_> = self.references.iter().map(StorePath::absolute).collect();
        format!("1;{};sha256:{nar_hash};{nar_bytes};{}", path.absolute(), references.join(","))
    }

    /// The file as a cache serves it, with the cache's `own` signatures.
    pub fn to_text(&self, own: &[Signature]) -> String {
        let Self { path, nar_hash, nar_bytes, .. } = self;
        let references: Vec<_> = self.references.iter().map(StorePath::to_string).collect();
        let mut lines = vec![
            format!("StorePath: {}", path.absolute()),
            format!("URL: nar/{}-{nar_hash}.nar.zst", path.hash),
            // Members compress while they send, so FileHash and FileSize are unknown. Nix needs neither.
            "Compression: zstd".to_owned(),
            format!("NarHash: sha256:{nar_hash}\nNarSize: {nar_bytes}"),
            // Nix needs the blank even if the list is empty.
            format!("References: {}", references.join(" ")),
        ];
        lines.extend(self.deriver.iter().map(|deriver| format!("Deriver: {deriver}")));
        lines.extend(own.iter().chain(&self.signatures).map(|it| format!("Sig: {}", it.text)));
        lines.extend(self.content_address.iter().map(|address| format!("CA: {address}")));
        lines.join("\n") + "\n"
    }
}

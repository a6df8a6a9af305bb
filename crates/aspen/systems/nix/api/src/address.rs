//! Content addresses. Nix trusts a path with such a claim without any signature, so a cache passes on only the
//! claims that it has checked. The rules are those of "Complete Store Path Calculation" in the Nix manual.

use aspen_api::{ApiError, invalid};
use data_encoding::HEXLOWER;

use crate::{NarFacts, NarInfo, PathHash, STORE_DIR, Sha256};

/// The claim if it is true, an error if it is false, and `None` if it has an unknown method or hash function.
pub(crate) fn verified(info: &NarInfo, archive: &NarFacts) -> Result<Option<String>, ApiError> {
    let claim = info.content_address.as_deref().unwrap_or_default();
    let Some((method, hash)) = claim.find("sha256").map(|at| claim.split_at(at)) else {
        return Ok(None);
    };
    let wrong = || invalid(format!("the content address (CA) of {} is false", info.path));
    let hash = Sha256::with_prefix(hash).ok_or_else(wrong)?;
    let with_references = |kind: &str| {
        info.references.iter().fold(kind.to_owned(), |text, path| text + ":" + &path.absolute())
    };
    let (found, kind, inner) = match method {
        "text:" => (archive.flat_hash, with_references("text"), hash),
        // The hash of a path that names itself leaves these places out.
        "fixed:r:" if info.references.contains(&info.path) => return Ok(None),
        "fixed:r:" => (Some(archive.hash), with_references("source"), hash),
        "fixed:" if !info.references.is_empty() => return Err(wrong()),
        "fixed:" => {
            let inner = format!("fixed:out:sha256:{}:", HEXLOWER.encode(&hash.0));
            (archive.flat_hash, "output:out".to_owned(), Sha256::of(inner.as_bytes()))
        }
        _ => return Ok(None),
    };
    if found == Some(hash) && path_hash(&kind, inner, info.path.name()) == info.path.hash {
        Ok(Some(format!("{method}sha256:{hash}")))
    } else {
        Err(wrong())
    }
}

fn path_hash(kind: &str, inner: Sha256, name: &str) -> PathHash {
    let text = format!("{kind}:sha256:{}:{STORE_DIR}:{name}", HEXLOWER.encode(&inner.0));
    let mut folded = [0; 20];
    for (at, byte) in Sha256::of(text.as_bytes()).0.into_iter().enumerate() {
        folded[at % 20] ^= byte;
    }
    PathHash(folded)
}

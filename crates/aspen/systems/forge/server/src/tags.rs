//! Reads the names inside annotated tags. `git describe` prints that name, and not the name of the ref.

use std::collections::BTreeMap;

use aspen_forge::Oid;

use crate::{ApiResult, Git};

/// The name inside each of these tag objects.
pub(crate) async fn inner_names(git: &Git, tags: &[Oid]) -> ApiResult<BTreeMap<Oid, String>> {
    if tags.is_empty() {
        return Ok(BTreeMap::new());
    }
    let ids: String = tags.iter().map(|tag| format!("{tag}\n")).collect();
    let output = git.call(["cat-file", "--batch=%(objectsize)"]).input(ids).bytes().await?;
    let mut rest = &output[..];
    Ok(tags.iter().map(|tag| (*tag, next_name(&mut rest).unwrap_or_default())).collect())
}

/// Takes a line with a size, a tag object of that size, and a line break.
pub(crate) fn next_name(rest: &mut &[u8]) -> Option<String> {
    let mut parts = rest.splitn(2, |byte| *byte == b'\n');
    let size = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
    let (object, after) = parts.next()?.split_at_checked(size)?;
    *rest = after.get(1..)?;
    let name = object.split(|byte| *byte == b'\n').nth(2)?.strip_prefix(b"tag ")?;
    Some(String::from_utf8_lossy(name).into_owned())
}

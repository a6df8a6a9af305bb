//! The set of secrets that a mesh accepts while it rotates its secret.
//!
//! Nodes accept the old and the new secret until every node has the new secret. So the order in which nodes
//! learn the new secret does not matter, and no node loses its peers.

use core::fmt;
use core::str::FromStr;

use data_encoding::HEXLOWER;
use thiserror::Error;

use crate::hash;
use crate::limits::MAX_RETIRED_SECRETS;
use crate::secret::MeshSecret;

const RETIRED_DOMAIN: &[u8] = b"net-retired-secret-v1";

/// The secrets that a node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshSecrets {
    /// What the node shows to others.
    pub current: MeshSecret,
    /// What others may still show.
    pub previous: Option<MeshSecret>,
    /// The mesh's first secret, from which keys derive that must outlast a change, such as those of daemons. No
    /// node gets in with it.
    pub first: MeshSecret,
}

impl From<MeshSecret> for MeshSecrets {
    fn from(secret: MeshSecret) -> Self {
        Self { current: secret.clone(), previous: None, first: secret }
    }
}

impl MeshSecrets {
    /// The secrets that let others in, the current one first.
    pub fn accepted(&self) -> impl Iterator<Item = &MeshSecret> {
        [&self.current].into_iter().chain(&self.previous)
    }

    /// What guests show instead of a secret. It tells nothing about the secrets, and outlasts their changes.
    pub fn guest_key(&self) -> MeshSecret {
        MeshSecret::new(self.first.derive(b"net-guest-v1", b""))
    }
}

/// The secrets as a file has them. The first line is the current one; the others are there after a change.
///
/// ```text
/// NEW
/// previous OLD
/// first OLDEST
/// retired HASH
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct SecretLines {
    /// The current secret.
    pub current: String,
    /// The one before, while it is accepted.
    pub previous: Option<String>,
    /// The first one, if it is another than the current one.
    pub first: Option<String>,
    /// Hashes of secrets that are not accepted any more, the oldest first. They tell an old secret in the
    /// settings of a node from the secret of another mesh.
    retired: Vec<String>,
}

/// The hash of a secret that is not accepted any more.
fn retired(secret: &str) -> String {
    HEXLOWER.encode(&hash::digest(RETIRED_DOMAIN, &[secret.as_bytes()])[..16])
}

/// A file with secrets has a line that is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {0} is none of \"previous SECRET\", \"first SECRET\" and \"retired HASH\"")]
pub struct SecretLinesError(usize);

impl SecretLines {
    /// A file with one secret.
    pub fn new(current: String) -> Self {
        Self { current, previous: None, first: None, retired: Vec::new() }
    }

    /// After the change to a new secret. The old one stays accepted.
    #[must_use]
    pub fn changed(self, new: String) -> Self {
        let first = self.first.unwrap_or_else(|| self.current.clone());
        Self { current: new, previous: Some(self.current), first: Some(first), ..self }
    }

    /// Without the old secret.
    #[must_use]
    pub fn settled(mut self) -> Self {
        self.retired.extend(self.previous.take().as_deref().map(retired));
        let surplus = self.retired.len().saturating_sub(MAX_RETIRED_SECRETS);
        self.retired.drain(..surplus);
        self
    }

    /// Whether a secret was accepted once, and is not any more.
    pub fn has_retired(&self, secret: &str) -> bool {
        self.retired.contains(&retired(secret))
    }

    /// The secrets, each read by `read`.
    pub fn read<E>(&self, read: impl Fn(&str) -> Result<MeshSecret, E>) -> Result<MeshSecrets, E> {
        let current = read(&self.current)?;
        let previous = self.previous.as_deref().map(&read).transpose()?;
        let first = self.first.as_deref().map(&read).transpose()?;
        Ok(MeshSecrets { first: first.unwrap_or_else(|| current.clone()), previous, current })
    }
}

impl FromStr for SecretLines {
    type Err = SecretLinesError;

    fn from_str(text: &str) -> Result<Self, SecretLinesError> {
        let mut lines = text.trim().lines();
        let mut found = Self::new(lines.next().unwrap_or_default().trim_end().to_owned());
        for (at, line) in lines.enumerate() {
            let location = match line.split_once(' ') {
                Some(("retired", hash)) if found.retired.len() < MAX_RETIRED_SECRETS => {
                    found.retired.push(hash.trim().to_owned());
                    continue;
                }
                Some(("previous", secret)) => (&mut found.previous, secret),
                Some(("first", secret)) => (&mut found.first, secret),
                _ => return Err(SecretLinesError(at + 2)),
            };
            *location.0 = Some(location.1.trim().to_owned());
        }
        Ok(found)
    }
}

impl fmt::Display for SecretLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.current)?;
        for (name, secret) in [("previous", &self.previous), ("first", &self.first)] {
            if let Some(secret) = secret {
                writeln!(f, "{name} {secret}")?;
            }
        }
        self.retired.iter().try_for_each(|hash| writeln!(f, "retired {hash}"))
    }
}

impl fmt::Debug for SecretLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretLines(redacted)")
    }
}

#[cfg(test)]
mod tests {
    use core::convert::Infallible;

    use super::*;

    fn secrets(lines: &SecretLines) -> MeshSecrets {
        let read = |text: &str| Ok::<_, Infallible>(MeshSecret::from_cookie(text));
        lines.read(read).unwrap_or_else(|never| match never {})
    }

    #[test]
    fn a_file_keeps_what_a_change_needs() {
        let old: SecretLines = "a\n".parse().unwrap();
        assert_eq!(secrets(&old), MeshSecret::from_cookie("a").into());
        let new = old.changed("b".to_owned());
        assert_eq!(new.to_string(), "b\nprevious a\nfirst a\n");
        assert!(!new.has_retired("a"), "it is still accepted");
        let newer = new.settled().changed("c".to_owned());
        assert!(newer.has_retired("a") && !newer.has_retired("b"));
        assert_eq!(newer.to_string().parse(), Ok(newer.clone()));
        let known = secrets(&newer);
        let all = [known.current, known.previous.unwrap(), known.first];
        assert_eq!(all, ["c", "b", "a"].map(MeshSecret::from_cookie));
        assert_eq!("a\nb".parse::<SecretLines>(), Err(SecretLinesError(2)));
        let many = (0..2 * MAX_RETIRED_SECRETS)
            .fold(newer, |lines, number| lines.settled().changed(number.to_string()));
        assert_eq!(many.retired.len(), MAX_RETIRED_SECRETS);
        assert_eq!(many.to_string().parse(), Ok(many.clone()));
    }
}

//! Templates in the paths of policies, and the alias that fills them.
//!
//! There is no store of identities: a login notes who has logged in, and its token carries the note.
//!
//! Invariant: a value stays within one part of a path, and is never a wildcard.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_NAME_BYTES;
use crate::random::hash;

/// Who has logged in, as a login method knows them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Alias {
    /// The id of the method's mount.
    pub(crate) mount: String,
    /// The accessor of that mount.
    pub(crate) accessor: String,
    pub(crate) name: String,
    pub(crate) metadata: BTreeMap<String, String>,
}

/// A value that a template names. The first text is the accessor of a mount.
enum Field<'t> {
    EntityId,
    EntityName,
    Name(&'t str),
    Metadata(&'t str, &'t str),
}

impl<'t> Field<'t> {
    fn parse(text: &'t str) -> Option<Self> {
        match text.trim().strip_prefix("identity.entity.")? {
            "id" => Some(Self::EntityId),
            "name" => Some(Self::EntityName),
            other => match other.strip_prefix("aliases.")?.split_once('.')? {
                (accessor, "name") => Some(Self::Name(accessor)),
                (accessor, rest) => Some(Self::Metadata(accessor, rest.strip_prefix("metadata.")?)),
            },
        }
    }
}

impl Alias {
    /// The same for all logins of one name at one mount. It looks like a UUID.
    pub(crate) fn entity_id(&self) -> String {
        let hex = hash(&format!("{}/{}", self.mount, self.name));
        [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..32]].join("-")
    }

    fn value(&self, field: &Field<'_>) -> Option<String> {
        let value = match *field {
            Field::EntityId => self.entity_id(),
            Field::EntityName => format!("entity_{}", self.entity_id()),
            Field::Name(accessor) if accessor == self.accessor => self.name.clone(),
            Field::Metadata(accessor, key) if accessor == self.accessor => {
                self.metadata.get(key)?.clone()
            }
            Field::Name(_) | Field::Metadata(..) => return None,
        };
        let is_plain = value.len() <= MAX_NAME_BYTES
            && !value.contains(['/', '*'])
            && !["", "+", ".", ".."].contains(&value.trim());
        is_plain.then_some(value)
    }

    /// The path with the values of this alias. `None` if a value is missing or unsafe.
    pub(super) fn fill(&self, path: &str) -> Option<String> {
        replace(path, |field| self.value(field))
    }
}

fn replace(path: &str, value: impl Fn(&Field<'_>) -> Option<String>) -> Option<String> {
    let mut pieces = path.split("{{");
    let mut filled = pieces.next()?.to_owned();
    for piece in pieces {
        let (template, after) = piece.split_once("}}")?;
        filled += &value(&Field::parse(template)?)?;
        filled += after;
    }
    Some(filled)
}

/// A pattern for all that a path can become, in which `*` stands for any text. `None` if a template is invalid.
pub(super) fn widest(path: &str) -> Option<String> {
    Some(replace(path, |_| Some("*".to_owned()))?.replace('+', "*"))
}

//! The zone and the machine of a node, as its operator names them.

use net_caps::{BadSet, CapabilitySet, Tag};

use crate::limits::MAX_LOCATION_BYTES;

/// The names of `--zone` and `--machine`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocationNames {
    /// Machines that may fail together, such as a data centre.
    pub zone: Option<String>,
    /// Stands for the host name.
    pub machine: Option<String>,
}

impl LocationNames {
    /// The part of a node's offer that has the tags. Declare it before the node serves anything.
    pub const PART: &str = "location";

    /// Checks the name of a zone or a machine. Capitals are rejected, so that one zone has one spelling.
    pub fn parse(text: &str) -> Result<String, String> {
        let is_plain = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
        let is_valid = text.len() <= MAX_LOCATION_BYTES
            && text.starts_with(is_plain)
            && text.chars().all(|char| is_plain(char) || matches!(char, '-' | '.' | '_'));
        is_valid.then(|| text.to_owned()).ok_or_else(|| {
            format!(
                "use up to {MAX_LOCATION_BYTES} lower-case letters, digits and -._, and begin with a letter or a \
                 digit, such as fra-1"
            )
        })
    }

    fn tags(&self) -> impl Iterator<Item = Tag<'_>> {
        let tags = [("zone", &self.zone), ("machine", &self.machine)].into_iter();
        tags.filter_map(|(key, name)| Some(Tag { key, value: Some(name.as_deref()?) }))
    }

    /// The tags `zone` and `machine`, as far as they are named.
    pub fn capabilities(&self) -> Result<CapabilitySet, BadSet> {
        self.tags().fold(CapabilitySet::builder(), |set, tag| set.own_tag(tag)).build()
    }

    /// Fails if one of the other tags of the node would give it a second zone or machine.
    pub fn check(&self, tags: &[String]) -> Result<(), String> {
        let is_second = |tag: &Tag<'_>| self.tags().any(|own| own.key == tag.key && own != *tag);
        match tags.iter().filter_map(|text| Tag::parse(text).ok()).find(is_second) {
            Some(tag) => {
                Err(format!("the tag {tag} contradicts --{}. Remove one of them", tag.key))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_one_zone_with_one_spelling() {
        assert!(["", "FRA", "-a", "a b", "a=b"].iter().all(|it| LocationNames::parse(it).is_err()));
        let names = LocationNames { zone: LocationNames::parse("fra-1").ok(), machine: None };
        assert!(names.capabilities().is_ok_and(|set| set.values("zone").eq(["fra-1"])));
        assert!(names.check(&["zone:fra-1".to_owned(), "machine=a".to_owned()]).is_ok());
        assert!(names.check(&["zone=ams".to_owned()]).is_err());
    }
}

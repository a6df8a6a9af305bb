//! Subnets: a hierarchy of groups of nodes, which limits how far announcements and events spread.
//!
//! A subnet is a path of up to four numbers, such as `3.1`. Subnets limit visibility, and are not access
//! control: access depends on identities.
//!
//! Invariant: all levels after an unset level are unset.

use core::fmt;
use core::str::FromStr;

const LEVELS: usize = 4;

/// A subnet in the tree; the default is its root, where nodes without a subnet are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SubnetPath([u8; LEVELS]);

/// Text or a number that is no subnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadSubnet;

impl fmt::Display for BadSubnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a subnet is one to four numbers from 1 to 255, such as 3.1")
    }
}

impl core::error::Error for BadSubnet {}

impl SubnetPath {
    /// The subnet's number on the wire: a byte for each level, the first in the lowest.
    pub fn to_wire(self) -> u32 {
        u32::from_le_bytes(self.0)
    }

    /// The subnet with this number.
    pub fn from_wire(number: u32) -> Result<Self, BadSubnet> {
        let levels = number.to_le_bytes();
        let depth = levels.iter().take_while(|level| **level != 0).count();
        if levels[depth..].iter().any(|level| *level != 0) {
            return Err(BadSubnet);
        }
        Ok(Self(levels))
    }

    fn levels(&self) -> &[u8] {
        &self.0[..self.0.iter().take_while(|level| **level != 0).count()]
    }

    /// Whether `other` is below this one.
    pub fn is_above(self, other: Self) -> bool {
        other != self && other.levels().starts_with(self.levels())
    }
}

impl fmt::Display for SubnetPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut levels = self.levels().iter();
        match levels.next() {
            None => f.write_str("root"),
            Some(first) => {
                write!(f, "{first}")?;
                levels.try_for_each(|level| write!(f, ".{level}"))
            }
        }
    }
}

impl FromStr for SubnetPath {
    type Err = BadSubnet;

    fn from_str(text: &str) -> Result<Self, BadSubnet> {
        if text == "root" {
            return Ok(Self::default());
        }
        let mut levels = [0; LEVELS];
        let mut slots = levels.iter_mut();
        for part in text.split('.') {
            let slot = slots.next().ok_or(BadSubnet)?;
            *slot = part.parse().ok().filter(|level| *level != 0).ok_or(BadSubnet)?;
        }
        Ok(Self(levels))
    }
}

/// How far what is said in a subnet is heard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Visibility {
    /// Everywhere.
    Global,
    /// In the subnet of the speaker alone.
    #[default]
    SubnetLocal,
    /// There, and in the subnets above it.
    ParentVisible,
    /// There, and in these.
    Exported(Vec<SubnetPath>),
}

impl Visibility {
    /// Whether what a node of `speaker` says is heard in `listener`.
    pub fn reaches(&self, speaker: SubnetPath, listener: SubnetPath) -> bool {
        speaker == listener
            || match self {
                Self::Global => true,
                Self::SubnetLocal => false,
                Self::ParentVisible => listener.is_above(speaker),
                Self::Exported(subnets) => subnets.contains(&listener),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(text: &str) -> SubnetPath {
        text.parse().unwrap()
    }

    #[test]
    fn paths_are_text_and_numbers_and_others_are_refused() {
        for (text, number) in [("root", 0), ("3", 3), ("3.1", 0x0103), ("1.2.3.255", 0xff03_0201)] {
            assert_eq!(subnet(text).to_string(), text);
            assert_eq!(subnet(text).to_wire(), number);
            assert_eq!(SubnetPath::from_wire(number), Ok(subnet(text)));
        }
        for bad in ["", ".", "0", "1.0", "1..2", "256", "1.2.3.4.5", "-1", "a"] {
            assert_eq!(bad.parse::<SubnetPath>(), Err(BadSubnet), "{bad}");
        }
        assert_eq!(SubnetPath::from_wire(0x0100), Err(BadSubnet));
    }

    #[test]
    fn each_visibility_reaches_what_it_says() {
        let slots = ["3.1", "3.1.5", "3", "root", "3.2", "31"].map(subnet);
        let reached = |of: Visibility| slots.map(|slot| of.reaches(subnet("3.1"), slot));
        assert_eq!(reached(Visibility::Global), [true; 6]);
        assert_eq!(reached(Visibility::SubnetLocal), [true, false, false, false, false, false]);
        assert_eq!(reached(Visibility::ParentVisible), [true, false, true, true, false, false]);
        let exported = Visibility::Exported(vec![subnet("3.2")]);
        assert_eq!(reached(exported), [true, false, false, false, true, false]);
    }
}

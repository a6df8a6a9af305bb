//! The checks of a change that `pijul` lacks. Its client writes any name, also `..` and `.pijul`.
//!
//! A repository is a graph. A vertex is a range of a change's contents. Vertices of the *tree* are names, or
//! empty ones that stand for files and folders. The paths in hunks do not decide what they change.
//!
//! Invariants:
//! - Each new name is harmless, and no reference splits a name.
//! - Edges of the tree join only whole vertices of the tree, and no other edge leads into the tree. `pijul`
//!   repairs the tree along any edges, and would make a name of a line of text.
//! - New names and lines stand only in fields that `pijul change` shows.
//! - A change refers only to its dependencies. The node has the changes of all channels, but a clone does not.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};

use tokio::time::Instant;

use super::names::{check_name, check_path};
use super::sections::{Section, ensure, sections};
use crate::limits::{MAX_PIJUL_NAME_BYTES, MAX_PIJUL_OUTLINE_ITEMS, MAX_PIJUL_PATH_BYTES};

/// Why a change with too few dependencies is rejected.
pub(super) const UNDECLARED: &str = "it uses a change that is not among its dependencies";
/// The flag of an edge or a vertex of the tree.
const OF_TREE: u64 = 16;
/// The flag of an edge that points backwards.
const REVERSED: u64 = 32;
/// The fields of each kind of hunk, in bincode. Capitals are optional.
///
/// | | | | |
/// |---|---|---|---|
/// | `t` a text, `p` a path | `n` a number | `e` edges | `l` lines, or edges |
/// | `f` a name | `m` a name, or edges | `i` a file or folder | `r` the empty name of a root |
const HUNKS: [&str; 13] =
    ["emp", "eEpT", "eEpT", "fiLpT", "ep", "ep", "lpnT", "llpnT", "lpn", "epn", "epnT", "ri", "ee"];

/// The change that has a vertex.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    This,
    Root,
    Other([u8; 32]),
}

/// The part of a vertex that a reference names.
#[derive(Clone, Copy, PartialEq)]
enum Side {
    Start,
    End,
    Whole,
}

pub(super) struct Reference {
    pub(super) owner: Owner,
    side: Side,
    range: (u64, u64),
    is_of_tree: bool,
}

/// The vertices that a change adds, and the vertices that it refers to. All lists are sorted.
#[derive(Default)]
pub(super) struct Outline {
    tree: Vec<(u64, u64)>,
    lines: Vec<(u64, u64)>,
    pub(super) references: Vec<Reference>,
    pub(super) dependencies: BTreeSet<[u8; 32]>,
    /// The changes that have added the edited files. They may be indirect dependencies.
    pub(super) creators: BTreeSet<[u8; 32]>,
}

pub(super) fn number(input: &mut impl Read, bytes: usize) -> io::Result<u64> {
    let mut number = [0; 8];
    input.read_exact(&mut number[..bytes]).map(|()| u64::from_le_bytes(number))
}

fn skip(input: &mut impl Read, bytes: u64) -> io::Result<()> {
    ensure(io::copy(&mut input.take(bytes), &mut io::sink())? == bytes, "it ends too early")
}

struct Parser<'f> {
    input: Section<'f>,
    outline: Outline,
}

impl Parser<'_> {
    fn number(&mut self, bytes: usize) -> io::Result<u64> {
        number(&mut self.input, bytes)
    }

    fn each(&mut self, item: impl Fn(&mut Self) -> io::Result<()>) -> io::Result<()> {
        (0..self.number(8)?).try_for_each(|_| {
            let Outline { tree, lines, references, dependencies, creators } = &self.outline;
            let items =
                tree.len() + lines.len() + references.len() + dependencies.len() + creators.len();
            let has_capacity = items < MAX_PIJUL_OUTLINE_ITEMS;
            ensure(has_capacity, "it has too many edits; record several smaller ones")?;
            item(self)
        })
    }

    fn fields(&mut self, kinds: &str) -> io::Result<()> {
        for kind in kinds.chars() {
            match kind {
                _ if kind.is_uppercase() && self.number(1)? == 0 => {}
                't' | 'T' => self.number(8).and_then(|bytes| skip(&mut self.input, bytes))?,
                'p' => self.path()?,
                'n' => skip(&mut self.input, 8)?,
                _ => self.atom(kind.to_ascii_lowercase())?,
            }
        }
        Ok(())
    }

    fn path(&mut self) -> io::Result<()> {
        let bytes = self.number(8)?;
        ensure(bytes <= MAX_PIJUL_PATH_BYTES, "a path is too long")?;
        check_path(&io::read_to_string((&mut self.input).take(bytes))?)
    }

    fn dependency(&mut self) -> io::Result<()> {
        let Owner::Other(hash) = self.hash()? else {
            return Err(io::Error::other("a dependency has no hash"));
        };
        self.outline.dependencies.insert(hash);
        Ok(())
    }

    fn hash(&mut self) -> io::Result<Owner> {
        let mut hash = [0; 32];
        match self.number(4)? {
            0 => Ok(Owner::Root),
            1 => self.input.read_exact(&mut hash).map(|()| Owner::Other(hash)),
            _ => Err(io::Error::other("it has an unknown kind of hash")),
        }
    }

    fn owner(&mut self) -> io::Result<Owner> {
        if self.number(1)? == 0 { Ok(Owner::This) } else { self.hash() }
    }

    fn declared_owner(&mut self) -> io::Result<Owner> {
        match self.owner()? {
            Owner::Other(hash) if !self.outline.dependencies.contains(&hash) => {
                Err(io::Error::other(UNDECLARED))
            }
            owner => Ok(owner),
        }
    }

    fn reference(&mut self, side: Side, is_of_tree: bool) -> io::Result<()> {
        let owner = self.declared_owner()?;
        let start = self.number(8)?;
        let end = if side == Side::Whole { self.number(8)? } else { start };
        self.outline.references.push(Reference { owner, side, range: (start, end), is_of_tree });
        ensure(
            start <= end && (owner != Owner::Root || side == Side::End),
            "an edge has no valid end",
        )
    }

    /// A new vertex or a list of edges, and then their file.
    fn atom(&mut self, kind: char) -> io::Result<()> {
        let is_expected = match self.number(4)? {
            0 => self.vertex(kind)?,
            1 => self.each(Self::edge).map(|()| "elm".contains(kind))?,
            _ => false,
        };
        ensure(is_expected, "a hunk does something else than it shows")?;
        if let Owner::Other(hash) = self.owner()? {
            self.outline.creators.insert(hash);
        }
        self.fields("n")
    }

    /// Returns whether the vertex fits its field.
    fn vertex(&mut self, kind: char) -> io::Result<bool> {
        let known = self.outline.references.len();
        let is_of_tree = kind != 'l';
        self.each(|this| this.reference(Side::End, is_of_tree))?;
        let parent = self.outline.references.get(known).map(|parent| parent.owner);
        self.each(|this| this.reference(Side::Start, is_of_tree))?;
        let flags = self.number(1)?;
        let start = self.number(8)?;
        let end = self.number(8)?;
        if is_of_tree { &mut self.outline.tree } else { &mut self.outline.lines }
            .push((start, end));
        let fits = match (kind, parent) {
            ('l', Some(_)) => start <= end,
            ('f' | 'm', Some(_)) => start < end,
            ('i', Some(Owner::This)) | ('r', Some(Owner::Root)) => start == end,
            _ => false,
        };
        // The lowest bit only concerns the order of lines.
        Ok(fits && flags & !1 == if is_of_tree { OF_TREE } else { 0 })
    }

    fn edge(&mut self) -> io::Result<()> {
        // Undoing the change sets the old flags again.
        let flags = self.number(1)? | self.number(1)?;
        let is_of_tree = flags & OF_TREE != 0;
        ensure(is_of_tree || flags & REVERSED == 0, "an edge points backwards")?;
        self.reference(Side::End, is_of_tree)?;
        self.reference(Side::Whole, is_of_tree)?;
        // `pijul change` crashes on such an edge, so neither the node nor a reviewer could check the change.
        let has_origin = self.declared_owner()? != Owner::This;
        ensure(
            has_origin,
            "pijul cannot show it. If it comes from \"pijul clone --into\", copy the files instead",
        )
    }
}

impl Outline {
    /// Reads the hunks of a change.
    pub(super) fn read(file: &File, deadline: Instant) -> io::Result<Self> {
        let [input, ..] = sections(file, deadline)?;
        let mut parser = Parser { input, outline: Self::default() };
        // Version, message, description and date; authors; dependencies; known changes; metadata.
        parser.fields("ntTt")?;
        parser.each(|author| author.each(|entry| entry.fields("tt")))?;
        parser.each(Parser::dependency)?;
        parser.each(|this| this.hash().map(drop))?;
        parser.fields("t")?;
        parser.each(|this| match HUNKS.get(this.number(4)? as usize) {
            Some(kinds) => this.fields(kinds),
            None => Err(io::Error::other("it has an unknown kind of hunk")),
        })?;
        let Parser { input, mut outline } = parser;
        outline.tree.sort_unstable();
        outline.lines.sort_unstable();
        outline.references.sort_unstable_by_key(|reference| reference.owner);
        input.finish().map(|()| outline)
    }

    /// Checks the other sections of its change, and the new vertices.
    pub(super) fn check(&self, file: &File, deadline: Instant) -> io::Result<()> {
        let [_, signature, mut contents] = sections(file, deadline)?;
        signature.finish()?;
        let is_in_place =
            |it: &(u64, u64)| !self.touches(*it) && (it.0 == it.1 || it.1 <= contents.bytes);
        ensure(self.lines.iter().all(is_in_place), "a vertex is out of place")?;
        ensure(self.tree.is_sorted_by(|one, next| one.1 <= next.0), "two names overlap")?;
        let mut at = 0;
        for &(start, end) in self.tree.iter().filter(|(start, end)| start < end) {
            ensure(end - start <= MAX_PIJUL_NAME_BYTES, "a name is too long")?;
            let mut vertex = vec![0; (end - start) as usize];
            skip(&mut contents, start - at)?;
            contents.read_exact(&mut vertex)?;
            check_name(&vertex)?;
            at = end;
        }
        contents.finish()
    }

    fn touches(&self, (start, end): (u64, u64)) -> bool {
        self.tree.get(self.tree.partition_point(|it| it.1 < start)).is_some_and(|it| it.0 <= end)
    }

    fn splits(&self, at: u64) -> bool {
        self.tree.get(self.tree.partition_point(|it| it.1 <= at)).is_some_and(|it| it.0 < at)
    }

    /// Whether a reference to this change leaves its names as they are.
    pub(super) fn allows(&self, &Reference { side, range, is_of_tree, .. }: &Reference) -> bool {
        match side {
            Side::End if !is_of_tree => !self.splits(range.1),
            Side::Start | Side::Whole if !is_of_tree => !self.touches(range),
            Side::Start => self.tree.binary_search_by_key(&range.0, |it| it.0).is_ok(),
            Side::End => self.tree.binary_search_by_key(&range.1, |it| it.1).is_ok(),
            Side::Whole => self.tree.binary_search(&range).is_ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_reference_makes_a_name_of_other_bytes() {
        let outline = Outline { tree: vec![(1, 1), (2, 20)], ..Outline::default() };
        let allows = |side, range, is_of_tree| {
            outline.allows(&Reference { owner: Owner::This, side, range, is_of_tree })
        };
        assert_eq!(
            [(2, 20), (2, 5), (21, 30)].map(|it| allows(Side::Whole, it, true)),
            [true, false, false]
        );
        assert_eq!([1, 5, 21].map(|at| allows(Side::Start, (at, at), true)), [true, false, false]);
        assert_eq!(
            [(1, 1), (0, 30), (21, 30)].map(|it| allows(Side::Whole, it, false)),
            [false, false, true]
        );
        assert_eq!([1, 5, 21].map(|at| allows(Side::End, (at, at), false)), [true, false, true]);
    }
}

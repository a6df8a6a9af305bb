//! Checks a Nix archive (NAR) while its bytes pass.
//!
//! An archive is a sequence of strings: a length in 8 bytes, the bytes, and zeros up to a multiple of 8.
//!
//! Invariants: only the form that Nix itself writes passes, so no name leaves its folder or appears twice; the
//! memory does not depend on the size of the archive.

use aspen_api::{ApiError, ErrorCode, invalid, record};
use ring::digest::{Context, SHA256};

use crate::Sha256;
use crate::limits::{MAX_NAR_DEPTH, MAX_NAR_TEXT_BYTES};

record! {
    /// What a check has found out about a well-formed archive.
    pub struct NarFacts {
        /// The hash of the archive.
        pub hash: Sha256,
        /// Its size.
        pub bytes: u64,
        /// The hash of the contents, if the archive is one file that is not executable.
        pub flat_hash: Option<Sha256>,
    }
}

/// The string that comes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expect {
    Word(&'static str, &'static Expect),
    Type,
    FileField,
    Contents,
    Target,
    EntryOrClose,
    Name,
    Close,
    End,
}

const NODE: Expect = Expect::Word("(", &Expect::Word("type", &Expect::Type));

/// The part of a string that comes next.
#[derive(Clone, Copy)]
enum Part {
    Length,
    Bytes { padding: u64 },
    Padding,
}

/// The check of one archive. Drop it after an error.
pub struct NarCheck {
    expect: Expect,
    part: Part,
    /// Bytes that the part still lacks.
    left: u64,
    text: Vec<u8>,
    /// The last name in each open folder.
    folders: Vec<Vec<u8>>,
    bytes: u64,
    max_bytes: u64,
    hash: Context,
    flat_hash: Option<Context>,
}

impl NarCheck {
    /// Checks an archive of at most `max_bytes`.
    pub fn new(max_bytes: u64) -> Self {
        Self {
            expect: Expect::Word("nix-archive-1", &NODE),
            part: Part::Length,
            left: 8,
            text: Vec::new(),
            folders: Vec::new(),
            bytes: 0,
            max_bytes,
            hash: Context::new(&SHA256),
            flat_hash: None,
        }
    }

    /// Takes the next bytes. `TOO_LARGE` as soon as the archive announces more than its limit.
    pub fn update(&mut self, mut input: &[u8]) -> Result<(), ApiError> {
        self.hash.update(input);
        while !input.is_empty() {
            self.ensure(self.expect != Expect::End, "bytes follow its end")?;
            let now;
            (now, input) = input.split_at(self.left.min(input.len() as u64) as usize);
            match (self.part, self.expect) {
                (Part::Bytes { .. }, Expect::Contents) => {
                    self.flat_hash.iter_mut().for_each(|hash| hash.update(now));
                }
                (Part::Length | Part::Bytes { .. }, _) => self.text.extend(now),
                (Part::Padding, _) => {
                    self.ensure(now.iter().all(|byte| *byte == 0), "padding is not zero")?;
                }
            }
            self.left -= now.len() as u64;
            self.bytes += now.len() as u64;
            while self.left == 0 {
                (self.part, self.left) = self.next_part()?;
            }
        }
        Ok(())
    }

    /// Ends the check after the last byte.
    pub fn finish(&self) -> Result<NarFacts, ApiError> {
        self.ensure(self.expect == Expect::End, "it ends early")?;
        let flat_hash = self.flat_hash.clone().map(Sha256::from);
        Ok(NarFacts { hash: self.hash.clone().into(), bytes: self.bytes, flat_hash })
    }

    fn malformed(&self, why: &str) -> ApiError {
        invalid(format!("the file is not a Nix archive: {why}, at byte {}", self.bytes))
    }

    fn ensure(&self, holds: bool, why: &str) -> Result<(), ApiError> {
        if holds { Ok(()) } else { Err(self.malformed(why)) }
    }

    fn next_part(&mut self) -> Result<(Part, u64), ApiError> {
        match self.part {
            Part::Length => {
                let len = self.text.drain(..).rfold(0, |len, byte| (len << 8) | u64::from(byte));
                let fits = self.expect == Expect::Contents || len <= MAX_NAR_TEXT_BYTES;
                self.ensure(fits, "a word is too long")?;
                let padding = len.wrapping_neg() % 8;
                if len.saturating_add(self.bytes + padding) > self.max_bytes {
                    let text = format!(
                        "the unpacked archive has more than {} bytes. Raise the cache's --max-path-size",
                        self.max_bytes
                    );
                    return Err(ApiError::new(ErrorCode::TooLarge, text));
                }
                Ok((Part::Bytes { padding }, len))
            }
            Part::Bytes { padding } => Ok((Part::Padding, padding)),
            Part::Padding => {
                self.expect = self.next_string()?;
                self.text.clear();
                Ok((Part::Length, 8))
            }
        }
    }

    /// The grammar.
    fn next_string(&mut self) -> Result<Expect, ApiError> {
        use Expect::{Close, Contents, End, EntryOrClose, FileField, Name, Target, Type, Word};
        Ok(match (self.expect, &self.text[..]) {
            (Word(word, next), text) if text == word.as_bytes() => *next,
            (Type, b"regular") => FileField,
            (Type, b"symlink") => Word("target", &Target),
            (Type, b"directory") => {
                self.ensure(self.folders.len() < MAX_NAR_DEPTH, "its folders are too deep")?;
                self.folders.push(Vec::new());
                EntryOrClose
            }
            (FileField, b"executable") => Word("", &Word("contents", &Contents)),
            (FileField, b"contents") => {
                self.flat_hash = self.folders.is_empty().then(|| Context::new(&SHA256));
                Contents
            }
            (Contents, _) => Close,
            (Target, target) if !target.is_empty() && !target.contains(&0) => Close,
            (EntryOrClose, b"entry") => Word("(", &Word("name", &Name)),
            (Name, name) => {
                let has_separator = name.contains(&0) || name.contains(&b'/');
                self.ensure(!(has_separator || matches!(name, b"." | b"..")), "a name is invalid")?;
                let last = self.folders.pop().unwrap_or_default();
                self.ensure(last.as_slice() < name, "names are empty, repeated or not sorted")?;
                self.folders.push(name.to_vec());
                Word("node", &NODE)
            }
            (EntryOrClose | Close, b")") => {
                if self.expect == EntryOrClose {
                    self.folders.pop();
                }
                if self.folders.is_empty() { End } else { Word(")", &EntryOrClose) }
            }
            _ => return Err(self.malformed("a word is unexpected")),
        })
    }
}

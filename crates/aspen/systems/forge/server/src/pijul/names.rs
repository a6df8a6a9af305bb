//! The names that a change may use. Pijul's client writes any name, and takes settings from some files.

use std::io;

use super::outline::number;
use super::sections::ensure;

/// Names that lead out of the tracked files.
const OUTSIDE: [&str; 3] = ["..", ".pijul", ".git"];
/// Each clone obeys this file without asking. It can name commands to run, and files to copy into new changes.
const SETTINGS: &str = "pijul.toml";

fn has_part(path: &str, parts: &[&str]) -> bool {
    path.split(['/', '\\']).any(|part| parts.iter().any(|it| it.eq_ignore_ascii_case(part)))
}

/// Checks the path of a hunk. A pull refreshes that path when the change is replaced.
pub(super) fn check_path(path: &str) -> io::Result<()> {
    let is_harmful = path.len() > 1 && path.starts_with(['/', '\\']) || has_part(path, &OUTSIDE);
    ensure(!is_harmful, &format!("the path {path:?} leads outside of a clone's files"))
}

/// Checks a vertex with a mode of two bytes, a name and an optional encoding.
pub(super) fn check_name(vertex: &[u8]) -> io::Result<()> {
    let mut name = vertex.get(2..).unwrap_or_default();
    // Old clients have written neither a length nor an encoding.
    if name.contains(&0) {
        let encoding;
        let bytes = usize::try_from(number(&mut name, 8)?).unwrap_or(usize::MAX);
        (name, encoding) = name.split_at_checked(bytes).unwrap_or_default();
        let is_valid = match encoding {
            [0] => true,
            [1, bytes, 0, 0, 0, 0, 0, 0, 0, label @ ..] => {
                usize::from(*bytes) == label.len() && !label.contains(&b'/')
            }
            _ => false,
        };
        ensure(is_valid, "a name is damaged")?;
    }
    let name = str::from_utf8(name).map_err(io::Error::other)?;
    ensure((1..=255).contains(&name.len()), "a name must have 1 to 255 bytes")?;
    let is_harmful = name.starts_with('\\')
        || name.contains(['/', '\0'])
        || has_part(name, &["."])
        || has_part(name, &OUTSIDE);
    ensure(
        !has_part(name, &[SETTINGS]),
        "a tracked pijul.toml can run commands in each clone. Record your work again without that file, and put \
         the settings into .pijul/config.toml",
    )?;
    ensure(!is_harmful, &format!("the name {name:?} would let it write outside of a clone's files"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leaves_the_files_of_a_clone() {
        let verdicts = |name: &str| {
            let new =
                [b"mm", &(name.len() as u64).to_le_bytes()[..], name.as_bytes(), &[0]].concat();
            [new, format!("mm{name}").into_bytes()].map(|vertex| check_name(&vertex).is_ok())
        };
        for name in ["", ".", "..", ".PiJuL", "Pijul.toml", "/etc", "a/b", "..\\a", "a\0"] {
            assert_eq!(verdicts(name), [false; 2], "{name}");
        }
        assert_eq!([".ignore", "a..b", "ü"].map(verdicts), [[true; 2]; 3]);
    }

    #[test]
    fn no_path_leaves_the_files_of_a_clone() {
        let is_allowed = |path| check_path(path).is_ok();
        assert_eq!(["a/../../b", "/etc", ".pijul/config.toml"].map(is_allowed), [false; 3]);
        assert_eq!(["", "/", "a/b..c"].map(is_allowed), [true; 3]);
    }
}

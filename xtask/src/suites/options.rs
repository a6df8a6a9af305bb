//! The arguments of `cargo xtask test`.

pub(super) const USAGE: &str = "\
usage: cargo xtask test                 the suites that cover your changes: all that is not on main yet
       cargo xtask test SUITE ..        these suites, such as: sql fuse
       cargo xtask test SUITE -- TEST   one test of a suite, by the name that a failure prints
       cargo xtask test --all           every suite; takes hours
       cargo xtask test --list          the names of all suites, and what they install
       cargo xtask test --gate          the suites of the newest commits, and one more in rotation

options:
  --since COMMIT    take the commits after this one as the changes
  --minutes N       start no suite that would end later than this; 65 with --gate
  --shard K/N       with --all: divide the suites between N machines, and run part K
  --dry-run         print the chosen suites, and run none

Suites install outside programs with apt, pip, npm, cargo and micromamba. Some need root.";

#[derive(Debug, Default, PartialEq)]
pub(super) struct Options<'a> {
    pub(super) names: Vec<&'a str>,
    /// The name of the only test to run.
    pub(super) test: Option<&'a str>,
    pub(super) is_all: bool,
    pub(super) is_gate: bool,
    pub(super) is_dry_run: bool,
    pub(super) since: Option<&'a str>,
    pub(super) minutes: Option<u32>,
    /// The number of a part, from 1, and the count of parts.
    pub(super) shard: Option<(usize, usize)>,
}

pub(super) fn parse<'a>(words: &[&'a str]) -> Result<Options<'a>, String> {
    let mut options = Options::default();
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        match word {
            "--all" => options.is_all = true,
            "--gate" => options.is_gate = true,
            "--dry-run" => options.is_dry_run = true,
            "--" => options.test = Some(value()?),
            "--since" => options.since = Some(value()?),
            "--minutes" => {
                let count = value()?.parse().map_err(|_| "--minutes needs a whole number")?;
                options.minutes = Some(count);
            }
            "--shard" => {
                options.shard =
                    Some(parse_shard(value()?).ok_or("--shard needs K/N, such as 1/4")?);
            }
            option if option.starts_with('-') => {
                return Err(format!("unknown option {option}\n\n{USAGE}"));
            }
            name => options.names.push(name),
        }
    }
    let follows_changes = options.is_gate || options.since.is_some();
    let ways = [!options.names.is_empty(), options.is_all, follows_changes];
    if ways.iter().filter(|is_used| **is_used).count() > 1 {
        return Err("choose suites in one way: by name, with --all, or by changes".to_owned());
    }
    if options.test.is_some() && options.names.len() != 1 {
        return Err("name one suite and one test: cargo xtask test SUITE -- TEST".to_owned());
    }
    if options.shard.is_some() && !options.is_all {
        return Err("--shard needs --all".to_owned());
    }
    Ok(options)
}

fn parse_shard(text: &str) -> Option<(usize, usize)> {
    let (part, count) = text.split_once('/')?;
    let part = part.parse().ok()?;
    let count = count.parse::<u8>().ok()?.into();
    (1..=count).contains(&part).then_some((part, count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_contradict_each_other_are_rejected() {
        assert_eq!(parse(&["sql", "--minutes", "9"]).map(|it| it.minutes), Ok(Some(9)));
        for words in [
            &["sql", "--all"][..],
            &["--all", "--gate"],
            &["--minutes"],
            &["--", "test_logs"],
            &["--all", "--shard", "3/2"],
        ] {
            assert!(parse(words).is_err(), "{words:?}");
        }
    }
}

//! Mounting from `/etc/fstab`. For the type `fuse.aspen`, mount(8) runs this program as `mount.fuse.aspen`.
//!
//! The general helper of FUSE is not used, since it adds `suid` and `dev` to each mount.

use std::ffi::OsString;

use clap::Parser;
use fuser::MountOption;

use crate::args::{Settings, parse_timeout};

/// The name under which mount(8) runs the program.
pub const HELPER: &str = "mount.fuse.aspen";

/// The helper that mount(8) runs. See aspen mount --help.
#[derive(Parser)]
#[command(name = HELPER, no_binary_name = true)]
struct Helper {
    /// keys:PREFIX or volume:NAME.
    #[arg(value_parser = parse_source)]
    source: String,
    /// The mount point.
    folder: OsString,
    /// Mount options.
    #[arg(short)]
    options: Vec<String>,
    /// Mount nothing.
    #[arg(short)]
    fake: bool,
    /// Print the process id and the log file.
    #[arg(short)]
    verbose: bool,
    /// Do not write /etc/mtab. This program never does.
    #[arg(short)]
    no_mtab: bool,
    /// The type.
    #[arg(short = 't', value_parser = ["fuse.aspen"])]
    kind: Option<String>,
}

/// `mount -a` recognises a mounted line only if its source has the form that the mount shows.
fn parse_source(text: &str) -> Result<String, &'static str> {
    text.contains(':').then(|| text.to_owned()).ok_or("write keys:PREFIX or volume:NAME")
}

/// Converts the arguments of the helper to those of `aspen`.
pub fn from_helper(words: Vec<OsString>) -> Result<Vec<OsString>, clap::Error> {
    let Helper { source, folder, options, fake, verbose, .. } = Helper::try_parse_from(words)?;
    let mut words = vec!["mount".into(), source.into(), folder];
    words.extend(options.iter().map(|options| format!("--options={options}").into()));
    words.extend(fake.then_some("--dry-run").or(verbose.then_some("--json")).map(Into::into));
    Ok(words)
}

/// Applies one mount option. Of two opposite options, the later one counts.
pub(crate) fn apply(option: &str, settings: &mut Settings) -> Result<(), String> {
    let (name, value) = option.split_once('=').map_or((option, None), |(a, b)| (a, Some(b)));
    let mut switch = |flag: MountOption, is_on: bool| {
        settings.kernel.retain(|other| *other != flag);
        settings.kernel.extend(is_on.then_some(flag));
    };
    match (name, value) {
        // Some versions of mount(8) do not pass `suid` and `dev` on, so each has a second name.
        ("suid" | "allow_suid" | "nosuid", None) => switch(MountOption::Suid, name != "nosuid"),
        ("dev" | "allow_dev" | "nodev", None) => switch(MountOption::Dev, name != "nodev"),
        ("exec" | "noexec", None) => switch(MountOption::NoExec, name == "noexec"),
        ("ro" | "rw", None) => settings.is_read_only = name == "ro",
        ("allow_other", None) => settings.allows_others = true,
        ("ticket", Some(file)) => settings.ticket = Some(file.into()),
        ("token", Some(file)) => settings.token = Some(file.into()),
        // `context` belongs to SELinux, and mount(8) drops it.
        ("aspen_context", Some(name)) => settings.context = Some(name.into()),
        ("log_file", Some(file)) => settings.log_file = Some(file.into()),
        ("timeout", Some(time)) => {
            settings.timeout = Some(parse_timeout(time).map_err(|why| format!("timeout: {why}"))?);
        }
        // Each mount is like this.
        ("defaults" | "async" | "noatime" | "nodiratime" | "default_permissions", None) => {}
        // mount(8) and systemd obey these.
        ("_netdev" | "nofail" | "auto" | "noauto" | "nouser" | "users", None)
        | ("user" | "comment", _) => {}
        _ if name.starts_with("x-") || name.starts_with("X-") => {}
        ("remount", None) => return Err("cannot remount: unmount, and mount again".into()),
        // The value may be a secret.
        _ => {
            return Err(format!(
                "invalid mount option {name:?}. Use ro, allow_other, noexec, allow_suid, allow_dev, \
                 ticket=FILE, token=FILE, aspen_context=NAME, timeout=TIME or log_file=FILE"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;

    fn mount(line: &str) -> Result<Settings, String> {
        let words = from_helper(line.split(' ').map(Into::into).collect());
        let cli = words.and_then(Cli::try_parse_from).map_err(|it| it.to_string())?;
        cli.settings().map_err(|it| it.message)
    }

    #[test]
    fn a_line_of_fstab_becomes_settings() {
        let options = "rw,ro,_netdev,x-systemd.after=a,suid,dev,nosuid,timeout=5s,ticket=/t";
        let found = mount(&format!("keys:a:b/ /mnt -n -o {options} -t fuse.aspen")).unwrap();
        assert_eq!(found.source.to_string(), "keys:a:b/");
        assert_eq!((found.is_read_only, found.kernel), (true, vec![MountOption::Dev]));
        assert_eq!((found.timeout.unwrap().as_secs(), found.ticket.as_deref()), (5, Some("/t")));
    }

    #[test]
    fn options_that_would_not_be_obeyed_are_rejected() {
        for options in ["sync", "uid=5", "ro=0", "ticket", "timeout=2h", "ticket=a,aspen_context=b"]
        {
            assert!(mount(&format!("volume:v /mnt -o {options}")).is_err(), "{options}");
        }
        assert!(mount("shared /mnt").unwrap_err().contains("volume:NAME"));
        assert!(mount("keys:app /mnt").unwrap_err().contains("app/"));
        assert!(!mount("volume:v /mnt -o tocken=s3cret").unwrap_err().contains("s3cret"));
    }
}

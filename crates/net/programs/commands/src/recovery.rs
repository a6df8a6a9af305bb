//! Reads the recovery key: from a file, from the environment, or from the terminal.
//!
//! `aspen init` prints the key of its cluster and stores it nowhere. Meshes and other clusters get a key with
//! their first backup, in the user's config folder.

use std::io::{IsTerminal, Read, Write, stderr, stdin};
use std::path::{Path, PathBuf};

use net_backup::BackupError;
pub use net_backup::RecoveryKey;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// The file in `ASPEN_RECOVERY_KEY_FILE`, or else `recovery.key` in the user's config folder.
fn default_file() -> Option<PathBuf> {
    let folder = |name| variable(name).filter(|it| it.is_absolute());
    let config = || folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")));
    variable("ASPEN_RECOVERY_KEY_FILE").or_else(|| Some(config()?.join("aspen/recovery.key")))
}

/// The key in the named file, or in `ASPEN_RECOVERY_KEY`.
pub fn given_key(file: Option<&Path>) -> Result<Option<RecoveryKey>, BackupError> {
    let text = || variable("ASPEN_RECOVERY_KEY").map(|text| text.to_string_lossy().parse());
    file.map(RecoveryKey::load).or_else(text).transpose()
}

/// The key in the default file, if that exists.
pub fn saved_key() -> Result<Option<RecoveryKey>, BackupError> {
    default_file().filter(|file| file.exists()).as_deref().map(RecoveryKey::load).transpose()
}

/// Asks for the key on the terminal, which does not show it.
pub(crate) fn ask_for_key() -> Result<RecoveryKey, BackupError> {
    let stdin = stdin();
    let Some(normal) = tcgetattr(&stdin).ok().filter(|_| stderr().is_terminal()) else {
        let text = "this needs the recovery key, which `aspen init` has printed. Set ASPEN_RECOVERY_KEY, pass \
                    --recovery-key-file, or run the command in a terminal";
        return Err(BackupError::Key(text.to_owned()));
    };
    let mut hidden = normal.clone();
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    // Ctrl-C ends the line, since a signal would leave the terminal without its echo.
    let interrupt = hidden.special_codes[SpecialCodeIndex::VINTR];
    hidden.special_codes[SpecialCodeIndex::VEOL] = interrupt;
    hidden.local_modes.insert(LocalModes::ECHONL);
    let mut line = [0; 4_096];
    let read = tcsetattr(&stdin, OptionalActions::Now, &hidden).map_err(std::io::Error::from);
    let read = read.and_then(|()| stderr().write_all(b"Recovery key: "));
    let read = read.and_then(|()| stdin.lock().read(&mut line));
    let _ = tcsetattr(&stdin, OptionalActions::Now, &normal);
    let len =
        read.map_err(|error| BackupError::Key(format!("cannot read the recovery key: {error}")))?;
    if line[..len].last() == Some(&interrupt) {
        return Err(BackupError::Interrupted("cancelled; nothing was changed".to_owned()));
    }
    String::from_utf8_lossy(&line[..len]).parse()
}

/// The key of a cluster from `init`. A key in the config folder would be that of another cluster.
pub fn read_key(file: Option<&Path>) -> Result<RecoveryKey, BackupError> {
    match (given_key(file)?, variable("ASPEN_RECOVERY_KEY_FILE")) {
        (Some(key), _) => Ok(key),
        (None, Some(file)) => RecoveryKey::load(&file),
        (None, None) => ask_for_key(),
    }
}

/// The same, but it takes the key in the config folder before it asks.
pub fn read_any_key(file: Option<&Path>) -> Result<RecoveryKey, BackupError> {
    given_key(file)?.map_or_else(|| saved_key()?.map_or_else(ask_for_key, Ok), Ok)
}

/// The key for a new archive of a mesh, or of a cluster without a recovery key. Its file is created if it is
/// missing. Also returns a text that tells the user to keep it.
pub fn read_or_create_key(
    file: Option<&Path>,
    location: &str,
) -> Result<(RecoveryKey, String), BackupError> {
    let keep = "encrypts these backups.\nCopy it to a safe place now, such as a password manager. Without it, \
                nothing can be restored.";
    if let Some(key) = given_key(None)?.filter(|_| file.is_none()) {
        return Ok((key, format!("The key in ASPEN_RECOVERY_KEY {keep}")));
    }
    let homeless = || BackupError::Key("you have no home folder; pass --recovery-key-file".into());
    let file = file.map(Path::to_owned).or_else(default_file).ok_or_else(homeless)?;
    if net_backup::real_path(&file).starts_with(net_backup::real_path(location.as_ref())) {
        let text = "the key file must be outside of the backups that it protects";
        return Err(BackupError::Invalid(text.to_owned()));
    }
    Ok((RecoveryKey::load_or_create(&file)?, format!("The recovery key {} {keep}", file.display())))
}

//! The `--hex` option of `aspen kv`, for keys that cannot be typed as text.

use aspen_api::{Key, Prefix};
use aspen_command::Failure;
use data_encoding::HEXLOWER_PERMISSIVE;

use super::KvCommand;
use super::scan::RangeOptions;

pub(super) fn decoded(typed: &[u8]) -> Result<Vec<u8>, Failure> {
    let text = String::from_utf8_lossy(typed);
    HEXLOWER_PERMISSIVE
        .decode(typed)
        .map_err(|_| Failure::usage(format!("the key {text:?} is not hexadecimal")))
}

fn key(typed: &mut Key) -> Result<(), Failure> {
    *typed = Key::new(decoded(typed.as_bytes())?).map_err(|e| Failure::usage(e.to_string()))?;
    Ok(())
}

fn prefix(typed: &mut Prefix) -> Result<(), Failure> {
    let prefix = Prefix::new(decoded(typed.as_bytes())?);
    *typed = prefix.map_err(|error| Failure::usage(error.to_string()))?;
    Ok(())
}

fn range(typed: &mut RangeOptions) -> Result<(), Failure> {
    prefix(&mut typed.prefix)?;
    typed.from.iter_mut().chain(&mut typed.to).try_for_each(key)
}

/// Reads all keys of a command as hexadecimal.
pub(super) fn decode(command: &mut KvCommand) -> Result<(), Failure> {
    match command {
        KvCommand::Get { key: typed, .. }
        | KvCommand::Set { key: typed, .. }
        | KvCommand::Cas { key: typed, .. }
        | KvCommand::Cad { key: typed, .. } => key(typed),
        KvCommand::Rm { key: typed, .. } => prefix(typed),
        KvCommand::Ls(options) => range(&mut options.range),
        KvCommand::Count { range: typed, .. } => range(typed),
        KvCommand::Changes(options) => range(&mut options.range),
        KvCommand::Watch(options) => range(&mut options.range),
        KvCommand::BatchRead { keys, .. } => keys.iter_mut().try_for_each(key),
        KvCommand::BatchWrite { assignments } => {
            assignments.iter_mut().try_for_each(|(typed, _)| key(typed))
        }
        KvCommand::Txn { .. } => Err(Failure::usage(
            "--hex is for keys on the command line; in a transaction write {\"base64\": \"...\"}",
        )),
        // The keys of a file are decoded when they are read.
        KvCommand::Import { .. } | KvCommand::Compact { .. } => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_typed_in_either_case() {
        let mut typed: Key = "00fF".parse().unwrap();
        key(&mut typed).unwrap();
        assert_eq!(typed.as_bytes(), [0, 0xff]);
        assert!(key(&mut "0".parse().unwrap()).is_err());
        assert!(key(&mut "key".parse().unwrap()).is_err());
    }
}

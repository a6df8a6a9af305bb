//! The file in the data folder with the mesh secret; see [`SecretLines`].

use data_encoding::HEXLOWER_PERMISSIVE;
use net_crypto::{MeshSecret, MeshSecrets, SecretLines};

/// The name of the file. Each secret in it has 64 hexadecimal digits.
pub const MESH_KEY_FILE: &str = "mesh_key";

/// A secret as the file has it.
pub fn key_text(secret: &MeshSecret) -> String {
    HEXLOWER_PERMISSIVE.encode(secret.as_bytes())
}

/// Reads the secrets in lines; `None` if one is damaged.
pub fn read_secrets(lines: &SecretLines) -> Option<MeshSecrets> {
    let read = |text: &str| {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
        bytes.and_then(|bytes| bytes.try_into().ok()).map(MeshSecret::new).ok_or(())
    };
    lines.read(read).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_read_as_it_was_written() {
        let secret = MeshSecret::new([0xa5; 32]);
        let lines = SecretLines::new(key_text(&secret));
        assert_eq!(read_secrets(&lines), Some(secret.into()));
        for damaged in ["", "a5", &"g5".repeat(32)] {
            assert_eq!(read_secrets(&SecretLines::new(damaged.to_owned())), None);
        }
    }
}

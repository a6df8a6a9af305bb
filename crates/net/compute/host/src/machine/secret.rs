//! Reads, rotates and watches the file with the mesh secret.

use std::convert::Infallible;
use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use data_encoding::HEXLOWER;
use net_crypto::{MeshSecret, MeshSecrets, SecretLines, write_private};
use net_node::MeshNode;
use net_redex::{is_new_mesh, mark_new_mesh};

use super::{Machine, MachineError, new_seed, unusable};

/// How often a node looks whether the file has changed.
const INTERVAL: Duration = Duration::from_secs(2);

/// Begins a secret that is written as its 32 bytes. A backup has these, and not the text that they derive from.
const BYTES: &str = "bytes:";

impl Machine {
    pub(super) fn read_secret(&self) -> Result<MeshSecrets, MachineError> {
        let read = |text: &str| {
            let bytes =
                text.strip_prefix(BYTES).and_then(|digits| HEXLOWER.decode(digits.as_bytes()).ok());
            let secret = bytes.and_then(|bytes| bytes.try_into().ok()).map(MeshSecret::new);
            Ok::<_, Infallible>(secret.unwrap_or_else(|| MeshSecret::from_cookie(text)))
        };
        self.secret_lines()?.read(read).map_err(|never| match never {})
    }

    fn secret_lines(&self) -> Result<SecretLines, MachineError> {
        let path = self.secret_file();
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read.map_err(unusable(path))?,
        };
        let path = path.display().to_string();
        match text.trim() {
            "" => Err(MachineError::NoSecret(path)),
            text => text.parse().map_err(|error| MachineError::Secret { path, error }),
        }
    }

    /// Creates the secret of a mesh that continues the data of another mesh, whose first secret was `first`.
    pub fn begin_restored_mesh(&self, first: &MeshSecret) -> Result<(), MachineError> {
        let path = self.secret_file();
        let mut lines = SecretLines::new(HEXLOWER.encode(&new_seed()));
        lines.first = Some(format!("{BYTES}{}", HEXLOWER.encode(first.as_bytes())));
        super::create_folder(self.folder())?;
        // The mark comes first: a restore that continues after a crash keeps the secret that it finds.
        let draft = path.with_extension("draft");
        let text = lines.to_string();
        write_private(&draft, &text)
            .and_then(|()| mark_new_mesh(&draft))
            .map_err(unusable(path))?;
        write_private(path, &text).and_then(|()| fs::remove_file(&draft)).map_err(unusable(path))
    }

    /// Creates a new mesh secret. Nodes accept the one before as well, until [`Machine::settle_secret`].
    pub fn change_secret(&self) -> Result<(), MachineError> {
        let lines = self.secret_lines()?;
        if lines.previous.is_some() {
            return Err(MachineError::Changing);
        }
        self.write_secret(&lines.changed(HEXLOWER.encode(&new_seed())))
    }

    /// Ends the time in which the secret before the present one is accepted. `false` if it has ended.
    pub fn settle_secret(&self) -> Result<bool, MachineError> {
        let lines = self.secret_lines()?;
        let is_changing = lines.previous.is_some();
        if is_changing {
            self.write_secret(&lines.settled())?;
        }
        Ok(is_changing)
    }

    fn write_secret(&self, lines: &SecretLines) -> Result<(), MachineError> {
        let path = self.secret_file();
        // The mark of a new mesh has the hash of the file.
        let is_new = is_new_mesh(path);
        write_private(path, &lines.to_string()).map_err(unusable(path))?;
        if is_new { mark_new_mesh(path).map_err(unusable(path)) } else { Ok(()) }
    }

    /// Has a node follow changes of the file, for as long as the node runs. `note` gets what to tell the user.
    pub async fn follow_secret(&self, node: &MeshNode, note: impl Fn(&str)) {
        let mut complaint = None;
        while !node.is_ending() {
            tokio::time::sleep(INTERVAL).await;
            let changed = match self.read_secret() {
                Ok(secrets) if secrets == node.secrets() => {
                    complaint = None;
                    continue;
                }
                Ok(secrets) => node.set_secrets(secrets).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            match changed {
                Ok(()) => note("the mesh secret has changed, and the node uses the new one"),
                Err(text) if complaint.as_ref() != Some(&text) => {
                    note(&format!("the node keeps its mesh secret: {text}"));
                    complaint = Some(text);
                }
                Err(_) => {}
            }
        }
    }
}

//! Writes a certificate and its key from `aspen secret pki` to files that servers read.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use aspen_command::{Exit, Failure};
use serde_json::Value;

use super::chain;

/// The contents of the files.
pub(super) struct Files {
    /// The certificate, and those between it and the root.
    pub(super) certificate: String,
    pub(super) key: String,
    authority: String,
}

impl Files {
    pub(super) fn new(issued: &Value) -> Self {
        let text = |name: &str| issued[name].as_str().unwrap_or_default().trim_end().to_owned();
        let chain = chain(issued);
        // Programs that check have the root. A single certificate above may be below a root that is elsewhere.
        let sent = if chain.len() > 1 { &chain[..chain.len() - 1] } else { &chain[..] };
        let mut certificate = format!("{}\n", text("certificate"));
        for one in sent {
            certificate.push_str(&format!("{}\n", one.trim_end()));
        }
        let root =
            chain.last().map_or_else(|| text("issuing_ca"), |root| root.trim_end().to_owned());
        Self {
            certificate,
            key: format!("{}\n", text("private_key")),
            authority: format!("{root}\n"),
        }
    }

    /// Writes the files, and returns their names.
    pub(super) fn write(&self, folder: &Path) -> Result<Vec<String>, Failure> {
        let files = [
            ("key.pem", &self.key, 0o600),
            ("cert.pem", &self.certificate, 0o644),
            ("ca.pem", &self.authority, 0o644),
        ];
        let write = |(name, text, mode): (&str, &String, u32)| {
            let path = folder.join(name);
            replace(&path, text, mode).map_err(|error| unwritable(&path, &error))?;
            Ok(path.display().to_string())
        };
        files.into_iter().map(write).collect()
    }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    let message = format!("cannot write {}: {error}", path.display());
    Failure { exit: Exit::Failed, code: "OUTPUT_FAILED", message }
}

/// Creates the folder, and checks that it can have files.
pub(super) fn prepare(folder: &Path) -> Result<(), Failure> {
    let test = || {
        DirBuilder::new().recursive(true).mode(0o755).create(folder)?;
        let path = folder.join(".key.pem.new");
        replace(&path, "", 0o600)?;
        fs::remove_file(path)
    };
    test().map_err(|error| unwritable(folder, &error))
}

/// Puts a file in place of an older one, so that a server never reads a part of it.
fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    // A file that an interrupted command left may be readable by others.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use serde_json::json;

    use super::*;

    #[test]
    fn files_have_what_servers_and_their_clients_need() {
        let issued = json!({
            "certificate": "leaf", "private_key": "key", "issuing_ca": "middle", "ca_chain": ["middle", "root"],
        });
        let files = Files::new(&issued);
        assert_eq!((&files.certificate[..], &files.authority[..]), ("leaf\nmiddle\n", "root\n"));
        let below = Files::new(&json!({ "certificate": "leaf", "ca_chain": ["middle"] }));
        assert_eq!((&below.certificate[..], &below.authority[..]), ("leaf\nmiddle\n", "middle\n"));

        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("tls");
        prepare(&folder).unwrap();
        for _ in 0..2 {
            assert_eq!(files.write(&folder).unwrap().len(), 3);
        }
        assert_eq!(fs::read_to_string(folder.join("key.pem")).unwrap(), "key\n");
        let mode = fs::metadata(folder.join("key.pem")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 3);
    }
}

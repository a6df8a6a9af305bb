//! Stores tar archives for shell jobs: images, and the files that a job leaves.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{BlobsError, Rights, RowBlobs, large, with_blobs};
use aspen_client::Client;
use aspen_jobs::shell::PackedBlob;
use net_blobs::{BlobError, Blobs, KeepOptions};
use net_task::spawn_blocking;
use walkdir::WalkDir;

use crate::{Packer, explained};

/// Reads a file at a position of its own. An abandoned upload may still read the same open file.
struct Reader {
    file: File,
    position: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(buffer, self.position).inspect(|bytes| self.position += *bytes as u64)
    }
}

/// Stores a whole file. No key refers to its blob: a hold keeps it for a day, or until a pipeline has taken it
/// over.
#[net_task::boxed]
pub async fn store_archive(
    client: &Client,
    team: Option<&str>,
    file: &File,
) -> Result<PackedBlob, ApiError> {
    let options = &KeepOptions::named(large::NAME);
    let put = |blobs: Blobs| async move {
        let input = Reader { file: file.try_clone().map_err(BlobError::from)?, position: 0 };
        let blobs = RowBlobs::of_client(client, &blobs).for_team(team);
        let (stored, hold) = blobs.put(input, options).await?;
        let blob = stored.hash.to_string();
        let bytes = stored.data.bytes;
        Ok::<_, BlobsError>(PackedBlob { blob, bytes, hold: hold.hand_over().await? })
    };
    Ok(with_blobs(client, Rights::Write, put).await?)
}

/// Stores a folder or a tar archive as an image, and returns the hash of its blob. The cluster keeps the blob
/// for a day. `INVALID_REQUEST` if the path cannot be read or is no image.
#[net_task::boxed]
pub async fn store_image(client: &Client, path: &Path) -> Result<String, ApiError> {
    let own = path.to_owned();
    let file = spawn_blocking(move || archive_of(&own)).await.unwrap_or_else(|it| Err(it.into()));
    let file = file.map_err(|error| {
        let error = explained(&format!("cannot use {} as an image", path.display()), &error);
        ApiError::new(ErrorCode::InvalidRequest, error.to_string())
    })?;
    Ok(store_archive(client, None, &file).await?.blob)
}

fn archive_of(path: &Path) -> io::Result<File> {
    if path.is_dir() {
        let file = tempfile::tempfile()?;
        pack_image(path, BufWriter::new(&file))?;
        return Ok(file);
    }
    let file = File::open(path)?;
    let mut magic = [0; 5];
    if file.read_exact_at(&mut magic, 257).is_err() || &magic != b"ustar" {
        return Err(io::Error::other(
            "it is neither a folder nor a tar archive without compression",
        ));
    }
    Ok(file)
}

/// Packs all files, folders and links of a folder, without other file systems that are mounted in it.
fn pack_image(folder: &Path, out: impl Write) -> io::Result<()> {
    let mut packer = Packer::new(out);
    for entry in WalkDir::new(folder).same_file_system(true).min_depth(1).sort_by_file_name() {
        let path = entry?.into_path();
        packer.add(&path, path.strip_prefix(folder).unwrap_or(&path))?;
    }
    packer.finish()
}

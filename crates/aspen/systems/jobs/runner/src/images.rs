//! Images for jobs: tar archives of a whole system, stored as blobs. A worker unpacks each once, and mounts it
//! read-only.
//!
//! Invariant: no image is removed while a job uses it. All are removed when the worker ends.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use aspen_client::Client;
use aspen_worker::{Task, explained};
use net_task::spawn_blocking;
use net_types::lock;
use tokio::sync::OnceCell;

use crate::archive::unpack_image;
use crate::files::fetch;
use crate::janitor::Janitor;
use crate::limits::MAX_IDLE_IMAGES;
use crate::paths::{create_private, random_name};
use crate::user::{Ids, as_user};

/// The folder of an image. Dropping it removes the files.
struct Unpacked {
    folder: PathBuf,
    bytes: u64,
    user: Ids,
}

impl Drop for Unpacked {
    fn drop(&mut self) {
        let folder = std::mem::take(&mut self.folder);
        let user = self.user;
        // The janitor removes whatever is left.
        let remove = move || as_user(user, || fs::remove_dir_all(folder));
        let _ = std::thread::Builder::new().spawn(remove);
    }
}

/// An image that stays while a job has this.
pub(crate) struct Image {
    blob: String,
    unpacked: OnceCell<Unpacked>,
}

impl Image {
    pub(crate) fn folder(&self) -> Option<&Path> {
        self.unpacked.get().map(|unpacked| unpacked.folder.as_path())
    }
}

/// The images of a worker.
pub(crate) struct Images {
    folder: PathBuf,
    user: Ids,
    max_bytes: u64,
    /// Starts with the first image.
    janitor: OnceCell<Janitor>,
    /// The last used first.
    known: Mutex<Vec<Arc<Image>>>,
}

impl Images {
    pub(crate) fn new(parent: &Path, user: Ids, max_bytes: u64) -> Self {
        let folder = parent.join(random_name("aspen-images"));
        let janitor = OnceCell::new();
        Self { folder, user, max_bytes, janitor, known: Mutex::default() }
    }

    /// The unpacked image of a blob.
    pub(crate) async fn get(
        &self,
        client: &Client,
        task: &Task,
        blob: &str,
    ) -> Result<Arc<Image>, String> {
        let image = self.entry(blob);
        let unpack = async || {
            let file = fetch(client, task, blob, (self.max_bytes, "--max-image"), false).await;
            self.unpack(file.map_err(io::Error::other)?).await
        };
        // The time limit stands still also for a job that waits while another job fetches the image.
        let wait = || async { Ok(image.unpacked.get_or_try_init(&unpack).await.map(drop)) };
        let unpacked = task.retry(wait).await.map_err(|error| error.message)?;
        unpacked.map_err(|error| explained("cannot get its image", &error).to_string())?;
        Ok(image)
    }

    /// Finds or adds an image, and drops the idle images that have waited longest.
    fn entry(&self, blob: &str) -> Arc<Image> {
        let mut known = lock(&self.known);
        let image = match known.iter().position(|image| image.blob == blob) {
            Some(at) => known.remove(at),
            None => Arc::new(Image { blob: blob.to_owned(), unpacked: OnceCell::new() }),
        };
        known.insert(0, image.clone());
        let mut count = 0;
        let mut bytes = 0_u64;
        known.retain(|image| {
            let is_used = Arc::strong_count(image) > 1;
            let Some(idle) = image.unpacked.get().filter(|_| !is_used) else { return is_used };
            (count, bytes) = (count + 1, bytes.saturating_add(idle.bytes));
            count <= MAX_IDLE_IMAGES && bytes <= self.max_bytes
        });
        image
    }

    async fn unpack(&self, file: File) -> io::Result<Unpacked> {
        let user = self.user;
        let max_bytes = self.max_bytes;
        let begin = async || {
            let janitor = Janitor::start(None, &self.folder, &[], &[])?;
            create_private(&self.folder, user).map(|()| janitor)
        };
        self.janitor.get_or_try_init(begin).await?;
        let mut unpacked =
            Unpacked { folder: self.folder.join(random_name("image")), bytes: 0, user };
        // The thread stops once this future is dropped.
        let waiting = Arc::new(());
        let waiter = Arc::downgrade(&waiting);
        let work = move || {
            let unpack =
                || unpack_image(&file, &unpacked.folder, max_bytes, &|| waiter.strong_count() == 0);
            unpacked.bytes = as_user(user, unpack)?;
            Ok(unpacked)
        };
        spawn_blocking(work).await?
    }
}

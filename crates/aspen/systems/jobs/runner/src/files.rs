//! Moves the archives of a job between the cluster's blobs and its keeper.
//!
//! They wait in files without a name, so nothing is left if the worker is killed. The keeper opens them in
//! `/proc`.

use std::fs::File;
use std::sync::Arc;

use aspen_api::ApiError;
use aspen_blobs::{Rights, with_blobs};
use aspen_client::Client;
use aspen_jobs::shell::{Packed, ShellJob};
use aspen_worker::{Task, store_archive};
use net_blobs::{BlobError, Blobs};

use crate::archive::{Bounded, Input, Output};
use crate::images::Image;
use crate::paths::path_of;

/// The archives of one attempt.
#[derive(Default)]
pub(crate) struct Files {
    pub(crate) image: Option<Arc<Image>>,
    inputs: Vec<File>,
    /// Each with its name, and whether it is a cache.
    outputs: Vec<(String, bool, File)>,
}

fn temporary() -> Result<File, String> {
    tempfile::tempfile()
        .map_err(|error| format!("the worker cannot create a temporary file: {error}"))
}

/// Fetches a blob into a file without a name. `limit` is its most bytes, and the flag that sets them.
pub(crate) async fn fetch(
    client: &Client,
    task: &Task,
    blob: &str,
    limit: (u64, &'static str),
    is_cache: bool,
) -> Result<File, String> {
    let blob = blob.parse().map_err(|error| format!("{error}"))?;
    let file = temporary()?;
    let path = &path_of(&file);
    let get = |blobs: Blobs| async move {
        let mut out = Bounded::new(File::create(path)?, limit);
        let got = blobs.get(blob, &mut out).await;
        // Trouble of this machine is no outage to wait for.
        out.check().map_err(|error| BlobError::Invalid(error.to_string())).and(got)
    };
    let get = || async { with_blobs(client, Rights::Read, &get).await.map_err(ApiError::from) };
    // A job does not wait for its cache, which may be lost permanently.
    let get = || async { if is_cache { get().await } else { task.retry(&get).await } };
    task.read_with_retry(get).await.map(|_| file).map_err(|error| error.message)
}

impl Files {
    /// Fetches the archives that a job gets.
    pub(crate) async fn fetch(
        &mut self,
        client: &Client,
        task: &Task,
        job: &ShellJob,
        max_bytes: u64,
    ) -> Result<Vec<Input>, String> {
        let mut inputs = Vec::new();
        for archive in &job.unpack {
            let fetch = fetch(
                client,
                task,
                &archive.blob,
                (max_bytes, "--max-disk"),
                archive.cache.is_some(),
            );
            match fetch.await {
                Ok(file) => {
                    inputs.push(Input { file: path_of(&file), cache: archive.cache.clone() });
                    self.inputs.push(file);
                }
                Err(error) if archive.cache.is_some() => {
                    task.log(format!("[the cache is not restored: {error}]\n").as_bytes());
                }
                Err(error) => return Err(format!("the worker cannot fetch its files: {error}")),
            }
        }
        Ok(inputs)
    }

    /// Creates empty files for the archives that a job leaves.
    pub(crate) fn expect(&mut self, job: &ShellJob, max_bytes: u64) -> Result<Vec<Output>, String> {
        let mut outputs = Vec::new();
        for (name, pack) in &job.pack {
            let file = temporary()?;
            let is_cache = pack.is_cache;
            outputs.push(Output {
                file: path_of(&file),
                paths: pack.paths.clone(),
                is_cache,
                max_bytes,
            });
            self.outputs.push((name.clone(), is_cache, file));
        }
        Ok(outputs)
    }

    /// Stores what the keeper has packed, and returns the result of the job. `None` if it was to pack nothing.
    pub(crate) async fn store(
        &self,
        client: &Client,
        task: &Task,
    ) -> Result<Option<Vec<u8>>, String> {
        let mut packed = Packed::new();
        for (name, is_cache, file) in &self.outputs {
            let unknown = |error| format!("the worker cannot read its archives: {error}");
            let bytes = file.metadata().map_err(unknown)?.len();
            if bytes == 0 {
                continue;
            }
            let store = async {
                // The caches of pipelines replace each other, within limits of their own.
                if !(*is_cache && task.job().is_of_pipeline()) {
                    task.reserve(client, bytes).await?;
                }
                // A job does not wait for space for its cache.
                if *is_cache {
                    store_archive(client, task.team().name(), file).await
                } else {
                    task.retry(|| store_archive(client, task.team().name(), file)).await
                }
            };
            match store.await.map_err(|error| error.message) {
                Ok(stored) => drop(packed.insert(name.clone(), stored)),
                Err(error) if *is_cache => {
                    task.log(format!("[the cache is not saved: {error}]\n").as_bytes());
                }
                Err(error) => {
                    return Err(format!("the worker cannot store its artifacts: {error}"));
                }
            }
        }
        Ok((!self.outputs.is_empty())
            .then(|| serde_json::to_vec(&packed).expect("all keys are text")))
    }
}

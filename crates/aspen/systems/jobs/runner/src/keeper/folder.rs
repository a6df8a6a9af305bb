//! The files of a job. In a sandbox, their root is the job's `/`:
//!
//! ```text
//! job/work      the folder in which the command starts
//! job/home      $HOME
//! job/script    the script, if any
//! job/result    $ASPEN_RESULT
//! job/again     $ASPEN_RUN_AGAIN
//! tmp
//! ```
//!
//! Invariant: the keeper opens the folders before the job starts, and never by their names again. So the job
//! cannot put a link in their place.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use aspen_jobs::limits::MAX_JOB_VALUE_BYTES;
use aspen_jobs::shell::exit_code_in;
use aspen_worker::explained;
use net_console::size;
use rustix::fs::{Mode, OFlags, fstatvfs, openat};
use rustix::io::Errno;
use walkdir::WalkDir;

use super::{Ending, Launch, Report};
use crate::archive::Input;
use crate::paths::{create_private, path_of, resolve};
use crate::user::{Ids, as_user};

/// The folders below the root. The last one is created last.
pub(super) const FOLDERS: [&str; 3] = ["tmp", "job/home", "job/work"];

/// The files of one job.
pub(super) struct Folder {
    root: File,
    job: File,
    work: File,
}

impl Folder {
    /// Creates the folders on a disk, and returns their root. Its parent keeps other users out, whatever the
    /// job does with the permissions.
    pub(super) fn create_root(parent: &Path, user: Ids) -> io::Result<PathBuf> {
        create_private(parent, user)?;
        let root = parent.join("root");
        let create = |folder: &&str| fs::create_dir_all(root.join(folder));
        as_user(user, || FOLDERS.iter().try_for_each(create))?;
        Ok(root)
    }

    pub(super) fn open(root: &Path) -> io::Result<Self> {
        let root = File::open(root)?;
        let job = File::open(path_of(&root).join("job"))?;
        Ok(Self { work: File::open(path_of(&job).join("work"))?, root, job })
    }

    /// Creates a file for the job's user, before the job starts.
    pub(super) fn create(&self, user: Ids, path: &str) -> io::Result<File> {
        let path = path_of(&self.job).join(path);
        as_user(user, || File::create_new(path))
    }

    /// Whether this is the root of the machine, and not of a job.
    pub(super) fn is_of_machine(&self) -> io::Result<bool> {
        let own = self.root.metadata()?;
        let machine = fs::metadata("/")?;
        Ok((own.dev(), own.ino()) == (machine.dev(), machine.ino()))
    }

    /// Writes the script, and unpacks the archives.
    pub(super) fn fill(&self, launch: &Launch, mut script: File) -> io::Result<()> {
        let job = path_of(&self.job);
        let work = path_of(&self.work);
        let create =
            |name| OpenOptions::new().write(true).create_new(true).mode(0o700).open(job.join(name));
        as_user(launch.user, || {
            io::copy(&mut script, &mut create("script")?).and(create("result")).and(create("again"))
        })?;
        let unpack = |input: &Input| input.unpack(&work, launch.user, launch.max_disk);
        let mut unpacked = launch.inputs.iter().try_for_each(unpack);
        if let Err(error) = &unpacked
            && launch.inputs.iter().any(|input| input.cache.is_some())
        {
            let _ = writeln!(io::stdout(), "[{}]", explained("the cache is not restored", error));
            as_user(launch.user, || clear(&work))?;
            unpacked =
                launch.inputs.iter().filter(|input| input.cache.is_none()).try_for_each(unpack);
        }
        unpacked.map_err(|error| explained("cannot unpack its files", &error))?;
        match &launch.working_dir {
            Some(below)
                if !resolve(&work, below.as_ref()).is_some_and(|it| work.join(it).is_dir()) =>
            {
                Err(io::Error::other(format!(
                    "its working_dir {below} is no folder among its files"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Whether the file system of the folder has no space left.
    pub(super) fn is_full(&self) -> bool {
        fstatvfs(&self.root).is_ok_and(|found| found.f_bavail == 0)
    }

    /// Packs the archives of a job that has ended, and reads its result, unless it asks to run again.
    pub(super) fn results(&self, launch: &Launch, error: Option<String>) -> Report {
        let work = path_of(&self.work);
        if let Some(error) = error {
            // A job that was stopped must end at once.
            let has_exited = exit_code_in(&error).is_some();
            for output in launch.outputs.iter().filter(|output| has_exited && !output.is_cache) {
                output.pack(&work, launch.user, true).map_err(|why| format!("{error}; {why}"))?;
            }
            return Err(error);
        }
        let again = self.text(launch, "again");
        if again.as_deref() != Some("") {
            let delay = again.and_then(|text| humantime::parse_duration(text.trim()).ok());
            let delay = delay.filter(|delay| *delay <= crate::limits::MAX_RUN_AGAIN_DELAY);
            let invalid = "$ASPEN_RUN_AGAIN has no valid time. Write a time of at most a year with its \
                           unit, such as 30s";
            return delay.map(Ending::RunAgain).ok_or_else(|| invalid.to_owned());
        }
        for output in &launch.outputs {
            output.pack(&work, launch.user, false).map_err(|error| error.to_string())?;
        }
        let limit = size(MAX_JOB_VALUE_BYTES as u64);
        self.text(launch, "result")
            .map(Ending::Completed)
            .ok_or(format!("$ASPEN_RESULT is not a file of the job with text of at most {limit}"))
    }

    /// The job may have put anything in place of its file, such as a link to a file of root.
    fn text(&self, launch: &Launch, name: &str) -> Option<String> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = match openat(&self.job, name, flags, Mode::empty()) {
            Err(Errno::NOENT) => return Some(String::new()),
            opened => File::from(opened.ok()?),
        };
        let found = file.metadata().ok()?;
        let is_own = found.is_file() && launch.user.is_none_or(|(user, _)| user == found.uid());
        let fits = is_own && found.len() <= MAX_JOB_VALUE_BYTES as u64;
        fits.then(|| io::read_to_string(file.take(found.len())).ok())?
    }
}

/// Bytes that the files of a folder take on their disk, as far as the keeper can read them.
pub(super) fn bytes_in(folder: &Path) -> u64 {
    let entries = WalkDir::new(folder).follow_root_links(false).into_iter().flatten();
    let files = entries.filter_map(|entry| entry.metadata().ok());
    let link_count = |file: &fs::Metadata| if file.is_file() { file.nlink().max(1) } else { 1 };
    files.map(|file| file.blocks() * 512 / link_count(&file)).sum()
}

fn clear(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder)?.try_for_each(|entry| {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())
        } else {
            fs::remove_file(entry.path())
        }
    })
}

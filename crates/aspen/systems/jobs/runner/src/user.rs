//! The Unix user of a job, and how to run work with only that user's rights.

use std::io;
use std::process::Command;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

/// The ids of a user and of its group, or `None` for the worker's own.
pub(crate) type Ids = Option<(u32, u32)>;

/// The id of the user that owns no files, and of its group.
const UNPRIVILEGED: u32 = 65_534;

/// A user of this machine.
#[derive(Clone, Debug)]
pub struct User {
    pub(crate) name: String,
    pub(crate) home: String,
    pub(crate) ids: (u32, u32),
}

impl User {
    /// Asks the system, which may also know users of a directory service. Fails unless this process is root.
    pub fn find(name: &str) -> Result<Self, String> {
        let found = Command::new("getent").args(["passwd", "--", name]).output();
        let found = found.map_err(|error| format!("cannot run getent: {error}"))?.stdout;
        let user = || match String::from_utf8(found).ok()?.split(':').collect::<Vec<_>>()[..] {
            [name, _, user, group, _, home, ..] => Some(Self {
                name: name.into(),
                home: home.into(),
                ids: (user.parse().ok()?, group.parse().ok()?),
            }),
            _ => None,
        };
        let user = user().ok_or("this machine has no such user")?;
        if geteuid().is_root() {
            Ok(user)
        } else {
            Err("only root can run jobs as another user".to_owned())
        }
    }

    /// The user that stands in for root. Root owns the system's files also without capabilities.
    pub(crate) fn in_place_of_root() -> Option<Self> {
        // After `unshare -r`, root is another name of an ordinary user, and the only user.
        let map = std::fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
        let map: Vec<&str> = map.split_whitespace().collect();
        let is_ordinary = matches!(map[..], ["0", outside, "1"] if outside != "0");
        let name = UNPRIVILEGED.to_string();
        let unnamed =
            || Self { name: name.clone(), home: "/".into(), ids: (UNPRIVILEGED, UNPRIVILEGED) };
        (geteuid().is_root() && !is_ordinary)
            .then(|| Self::find(&name).unwrap_or_else(|_| unnamed()))
    }
}

/// Does work on a thread that has only the rights of a user. A check of paths would not be enough for root:
/// without a sandbox, another job of that user can replace a folder with a link at any time.
pub(crate) fn as_user<T: Send>(
    user: Ids,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let Some((user, group)) = user else { return work() };
    let work = move || {
        let user = Uid::from_raw(user);
        let group = Gid::from_raw(group);
        set_thread_groups(&[])?;
        set_thread_res_gid(group, group, group)?;
        set_thread_res_uid(user, user, user)?;
        work()
    };
    let done = std::thread::scope(|scope| scope.spawn(work).join());
    done.map_err(|_| io::Error::other("the thread has panicked"))?
}

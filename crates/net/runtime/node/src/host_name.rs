//! The name of this machine.

/// The name that `uname -n` prints. Several machines may have the same name.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

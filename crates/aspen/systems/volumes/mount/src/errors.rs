//! Converts the cluster's errors to errno values.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use aspen_api::{ApiError, ErrorCode, Request};
use aspen_volumes::Fault;
use fuser::Errno;
use net_types::lock;

use crate::{Mount, Result};

/// The `errno` for an error. It logs the cause if the number does not tell it, at most once in a second.
pub fn errno(error: &ApiError) -> Errno {
    static LOGGED: Mutex<Option<Instant>> = Mutex::new(None);
    if let Some(errno) = Fault::of(error).map(of_fault).filter(|errno| *errno != Errno::EIO) {
        return errno;
    }
    let mut logged = lock(&LOGGED);
    if logged.is_none_or(|time| time.elapsed() >= Duration::from_secs(1)) {
        *logged = Some(Instant::now());
        tracing::warn!(%error, "a request to the cluster has failed");
    }
    match error.code {
        ErrorCode::DiskFull => Errno::ENOSPC,
        ErrorCode::QuotaExceeded => Errno::EDQUOT,
        ErrorCode::TooLarge => Errno::EFBIG,
        ErrorCode::Forbidden | ErrorCode::Unauthorized => Errno::EACCES,
        ErrorCode::InvalidRequest => Errno::EINVAL,
        _ => Errno::EIO,
    }
}

fn of_fault(fault: Fault) -> Errno {
    match fault {
        Fault::NotFound => Errno::ENOENT,
        Fault::Exists => Errno::EEXIST,
        Fault::NotFolder => Errno::ENOTDIR,
        Fault::IsFolder => Errno::EISDIR,
        Fault::NotEmpty => Errno::ENOTEMPTY,
        Fault::Invalid => Errno::EINVAL,
        Fault::NameTooLong => Errno::ENAMETOOLONG,
        Fault::TooManyLinks => Errno::EMLINK,
        Fault::TooLarge => Errno::EFBIG,
        Fault::OverQuota => Errno::EDQUOT,
        Fault::NoXattr => Errno::NO_XATTR,
        Fault::XattrsFull => Errno::ENOSPC,
        Fault::TooManyLocks => Errno::ENOLCK,
        Fault::MissingBlob => Errno::EAGAIN,
        Fault::ReadOnly => Errno::EROFS,
        Fault::Gone => Errno::ESTALE,
        Fault::SessionEnded | Fault::Superseded => Errno::EIO,
    }
}

impl Mount {
    pub(crate) async fn send<R: Request>(&self, request: R) -> Result<R::Reply> {
        Box::pin(self.volume.send(request)).await.map_err(|error| errno(&error))
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        self.refusal.or(self.has_lost_locks().then_some(Errno::EIO)).map_or(Ok(()), Err)
    }
}

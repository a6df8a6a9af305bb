//! The errors of POSIX file systems. They travel as an [`ApiError`] whose message ends with the errno's name.

use aspen_api::{ApiError, ErrorCode};

macro_rules! faults {
    ($($name:ident: $errno:literal, $code:ident, $text:literal;)*) => {
        /// Why a volume rejects an operation. It has changed nothing.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Fault {
            $(#[doc = concat!("`", $errno, "`: ", $text, ".")] $name,)*
        }

        impl Fault {
            /// The fault in an error, if it is one.
            pub fn of(error: &ApiError) -> Option<Self> {
                match error.message.strip_suffix(')')?.rsplit_once('(')?.1 {
                    $($errno => Some(Self::$name),)*
                    _ => None,
                }
            }
        }

        impl From<Fault> for ApiError {
            fn from(fault: Fault) -> Self {
                match fault {
                    $(Fault::$name => Self::new(ErrorCode::$code, concat!($text, " (", $errno, ")")),)*
                }
            }
        }
    };
}

faults! {
    NotFound: "ENOENT", NotFound, "no such file or folder";
    Exists: "EEXIST", Conflict, "the name exists already";
    NotFolder: "ENOTDIR", Conflict, "a part of the path is not a folder";
    IsFolder: "EISDIR", Conflict, "the path names a folder";
    NotEmpty: "ENOTEMPTY", Conflict, "the folder is not empty";
    Invalid: "EINVAL", InvalidRequest, "the name or the operation is invalid for this file";
    NameTooLong: "ENAMETOOLONG", InvalidRequest, "a name has more than 255 bytes, or the folders are too deep";
    TooManyLinks: "EMLINK", Conflict, "the file has too many names";
    TooLarge: "EFBIG", InvalidRequest, "a file has at most 16 TiB";
    OverQuota: "EDQUOT", QuotaExceeded, "the volume is full. Delete files, or run \"aspen volume set NAME --quota SIZE\"";
    NoXattr: "ENODATA", NotFound, "the file lacks this extended attribute";
    XattrsFull: "ENOSPC", Conflict, "the file has no space for further extended attributes";
    TooManyLocks: "ENOLCK", Conflict, "too many mounts lock this file";
    ReadOnly: "EROFS", InvalidRequest, "snapshots are read-only";
    Gone: "ESTALE", NotFound, "the file, its folder, its snapshot or its volume was removed";
    SessionEnded: "EIO", Conflict, "the mount was silent for too long, and has lost its locks";
    MissingBlob: "EAGAIN", ServiceUnavailable, "no member that answers has the uploaded contents";
    Superseded: "ECANCELED", Conflict, "a later request of this client came first";
}

impl Fault {
    /// Fails with this fault unless a condition holds.
    pub fn unless(self, holds: bool) -> Result<(), ApiError> {
        if holds { Ok(()) } else { Err(self.into()) }
    }
}

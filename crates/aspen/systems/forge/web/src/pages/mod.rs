//! The forge's web pages. Each handler reads its data, and then writes its HTML on another thread.

mod changes;
pub(crate) mod compare;
pub(crate) mod files;
pub(crate) mod history;
pub(crate) mod job;
pub(crate) mod pijul;
pub(crate) mod raw;
pub(crate) mod refs;
pub(crate) mod repos;
pub(crate) mod review;
pub(crate) mod reviews;
pub(crate) mod runs;
pub(crate) mod settings;

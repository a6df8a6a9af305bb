//! Measurements of files, backups, and the applications that store data.

use super::{Goal, Measurement, Run};
use crate::{git, objects};

pub(super) const FILES: &[Measurement] = &[
    Measurement {
        name: "s3-put-1k",
        about: "16 clients store objects of 1 KiB",
        goal: Goal::RatioAtLeast(1.2),
        needs: &["node", "seaweedfs"],
        run: Run::Code(objects::put_tiny),
    },
    Measurement {
        name: "s3-put-64k",
        about: "16 clients store objects of 64 KiB",
        goal: Goal::RatioAtLeast(1.2),
        needs: &["node", "seaweedfs"],
        run: Run::Code(objects::put_small),
    },
    Measurement {
        name: "s3-get-64k",
        about: "16 clients read objects of 64 KiB",
        goal: Goal::RatioAtLeast(1.5),
        needs: &["node", "s3s-fs"],
        run: Run::Code(objects::get_small),
    },
    Measurement {
        name: "s3-put-64m",
        about: "16 clients store objects of 64 MiB",
        goal: Goal::RatioAtLeast(1.5),
        needs: &["node", "s3s-fs"],
        run: Run::Code(objects::put_large),
    },
    Measurement {
        name: "s3-get-64m",
        about: "16 clients read objects of 64 MiB",
        goal: Goal::RatioAtLeast(1.5),
        needs: &["node", "s3s-fs"],
        run: Run::Code(objects::get_large),
    },
    Measurement {
        name: "s3-put-encrypted",
        about: "16 clients store objects of 64 MiB on an encrypted disk",
        goal: Goal::RatioAtLeast(0.85),
        needs: &["node"],
        run: Run::Code(objects::put_encrypted),
    },
    Measurement {
        name: "s3-get-encrypted",
        about: "16 clients read objects of 64 MiB from an encrypted disk",
        goal: Goal::RatioAtLeast(0.85),
        needs: &["node"],
        run: Run::Code(objects::get_encrypted),
    },
    Measurement {
        name: "s3-million",
        about: "disk for 1,000,000 objects of 1 KiB; a tenth of them in short rounds",
        goal: Goal::RatioAtMost(1.95),
        needs: &["node"],
        run: Run::Code(objects::million::run),
    },
    Measurement {
        name: "volume-write",
        about: "a large file into a volume",
        goal: Goal::RatioAtLeast(0.7),
        needs: &["root", "node"],
        run: Run::Script("crates/aspen/systems/volumes/fuse/tests/run"),
    },
    Measurement {
        name: "volume-read",
        about: "a large file from a volume",
        goal: Goal::RatioAtLeast(0.7),
        needs: &[],
        run: Run::With("volume-write"),
    },
    Measurement {
        name: "volume-clone",
        about: "`git clone` of this project into a volume",
        goal: Goal::RatioAtMost(0.2),
        needs: &[],
        run: Run::With("volume-write"),
    },
    Measurement {
        name: "volume-copy",
        about: "`cp -a` of this project into a volume",
        goal: Goal::RatioAtMost(0.2),
        needs: &[],
        run: Run::With("volume-write"),
    },
];

pub(super) const BACKUPS: &[Measurement] = &[
    Measurement {
        name: "backup-first",
        about: "the first backup of 2 GB, and its restore",
        goal: Goal::RatioAtMost(1.0),
        needs: &["node", "restic"],
        run: Run::Code(objects::backup::first),
    },
    Measurement {
        name: "backup-unchanged",
        about: "a backup of 100,000 unchanged objects",
        goal: Goal::AtMost(5.0),
        needs: &["node"],
        run: Run::Code(objects::backup::unchanged),
    },
];

pub(super) const APPS: &[Measurement] = &[
    Measurement {
        name: "git-clone",
        about: "git clones this project",
        goal: Goal::RatioAtLeast(0.7),
        needs: &["node", "nginx", "fcgiwrap"],
        run: Run::Code(git::clone),
    },
    Measurement {
        name: "git-push",
        about: "git pushes one commit",
        goal: Goal::RatioAtLeast(0.5),
        needs: &["node", "nginx", "fcgiwrap"],
        run: Run::Code(git::push),
    },
    Measurement {
        name: "sql-key",
        about: "one key by SQL",
        goal: Goal::Unset,
        needs: &["node", "net-sql"],
        run: Run::Script("sql/tests/run"),
    },
    Measurement {
        name: "sql-filter",
        about: "a filter over 1,000,000 keys",
        goal: Goal::RatioAtLeast(0.5),
        needs: &[],
        run: Run::With("sql-key"),
    },
    Measurement {
        name: "sql-index",
        about: "that filter with an index",
        goal: Goal::Unset,
        needs: &[],
        run: Run::With("sql-key"),
    },
    Measurement {
        name: "sql-events",
        about: "an average over 10,000,000 events in three logs",
        goal: Goal::Unset,
        needs: &[],
        run: Run::With("sql-key"),
    },
    Measurement {
        name: "nix-substitute",
        about: "Nix fetches 500 paths from a follower",
        goal: Goal::RatioAtLeast(0.8),
        needs: &["root", "node"],
        run: Run::Script("crates/aspen/systems/nix/server/tests/run"),
    },
    Measurement {
        name: "document-edit",
        about: "from an edit to the other 49 editors",
        goal: Goal::RatioAtMost(1.0),
        needs: &["node"],
        run: Run::Script("crates/aspen/systems/documents/server/tests/clients"),
    },
    Measurement {
        name: "federation-delay",
        about: "from a write to another cluster, 50 ms round trip",
        goal: Goal::AtMost(150.0),
        needs: &["root", "node", "net-lab"],
        run: Run::Script("crates/aspen/systems/federation/server/tests/run"),
    },
    Measurement {
        name: "federation-copy",
        about: "the first copy of 1,000,000 keys to another cluster",
        goal: Goal::RatioAtLeast(5.0),
        needs: &[],
        run: Run::With("federation-delay"),
    },
    Measurement {
        name: "console-page",
        about: "the slowest page, with 1,000,000 keys and 100,000 jobs and objects",
        goal: Goal::AtMost(150.0),
        needs: &["root", "node"],
        run: Run::Script("crates/aspen/systems/console/server/tests/run"),
    },
];

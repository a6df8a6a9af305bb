//! The requests of volumes. Those about files fail with a [`Fault`](crate::Fault).

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_MACHINE_NAME_BYTES;
use aspen_api::{Action, Kind, Needs, Over, Role, Scope, choice, family, numbers, record, request};
use bytes::Bytes;

use crate::limits::*;
use crate::{
    Attributes, Chunk, Entry, Extent, FileLock, Inode, Link, NewInode, Snapshot, SnapshotSchedule,
    Timestamp, Xattrs,
};

const READ: Kind = Kind::Read(Consistency::Lease);

numbers! {
    /// What a rename does if the new name exists.
    pub enum RenameMode {
        /// Replaces it.
        Replace = 0,
        /// Fails.
        NoReplace = 1,
        /// Swaps the two inodes. The new name must exist.
        Exchange = 2,
    }
}

choice! {
    /// A change of a file's contents.
    pub enum Edit {
        /// Replaces bytes. The file grows if necessary.
        Write {
            /// The new bytes. Their blobs are stored and held.
            extents: Vec<Extent> [MAX_WRITE_EXTENTS],
            /// Whether the starts count from the end of the file.
            is_append: bool,
        } = 0,
        /// Sets the size. A large file shrinks in steps: repeat this until the answer has the size.
        Truncate {
            /// Bytes.
            size: u64,
        } = 1,
    }

    /// One atomic change of a volume.
    pub enum Change {
        /// Creates an inode.
        Create {
            /// Its name, which must be free.
            entry: Entry,
            /// The inode.
            new: NewInode,
        } = 0,
        /// Gives a file a further name.
        Link {
            /// The file, and a name that must be free.
            link: Link,
        } = 1,
        /// Removes a name.
        Remove {
            /// The name.
            entry: Entry,
            /// Whether it must name an empty folder, or else anything but a folder.
            is_folder: bool,
        } = 2,
        /// Moves a name.
        Rename {
            /// The old name.
            from: Entry,
            /// The new name.
            to: Entry,
            /// What happens to an inode with the new name.
            mode: RenameMode,
        } = 3,
        /// Changes attributes, contents or both.
        Update {
            /// The inode.
            inode: u64,
            /// Its new attributes.
            attributes: Attributes,
            /// The change of its contents.
            edit: Option<Edit>,
        } = 4,
        /// Sets or removes an extended attribute.
        SetXattr {
            /// The inode.
            inode: u64,
            /// The attribute's name.
            name: Bytes [MAX_FILE_NAME_BYTES],
            /// Its value. `None` removes it.
            value: Option<Bytes> [MAX_XATTR_BYTES],
            /// Whether it must exist, or must not.
            must_exist: Option<bool>,
        } = 5,
    }
}

record! {
    /// Names a volume. A later volume with the same name has another id.
    pub struct VolumeId {
        /// The name, which rights refer to.
        pub name: String [MAX_VOLUME_NAME_BYTES],
        /// A random number.
        pub id: u64,
    }

    /// A volume with its usage.
    pub struct VolumeInfo {
        /// Its name and its id.
        pub volume: VolumeId,
        /// The limit of `used_bytes`.
        pub quota_bytes: Option<u64>,
        /// The sum of its files' sizes.
        pub used_bytes: u64,
        /// What the quota and the leader's disk leave.
        pub free_bytes: u64,
        /// Its files, folders and links.
        pub inodes: u64,
        /// Unix milliseconds.
        pub created_at_ms: u64,
        /// Whether the caller may change its files.
        pub may_write: bool,
        /// The number of its snapshots.
        pub snapshots: u64,
        /// The schedules of its snapshots, by their intervals.
        pub schedules: Vec<SnapshotSchedule> [MAX_SNAPSHOT_SCHEDULES],
    }

    /// The answer to [`ListVolumeSnapshots`].
    pub struct SnapshotList {
        /// Oldest first.
        pub snapshots: Vec<Snapshot> [MAX_SNAPSHOTS],
    }

    /// The answer to [`ListVolumes`].
    pub struct VolumePage {
        /// By their names.
        pub volumes: Vec<VolumeInfo> [MAX_LISTED_ENTRIES],
        /// Whether more may follow.
        pub has_more: bool,
    }

    /// The answer to [`ReadInode`].
    pub struct Found {
        /// `None` if the folder lacks the name.
        pub inode: Option<Inode>,
        /// The chunk that was asked for, of the inode's version.
        pub chunk: Chunk,
        /// The cached names that are out of date.
        pub stale_links: Vec<Link> [MAX_CHECKED_LINKS],
    }

    /// An entry of a [`FolderPage`].
    pub struct Child {
        /// Its name.
        pub name: Bytes [MAX_FILE_NAME_BYTES],
        /// Its inode.
        pub inode: Inode,
    }

    /// The answer to [`ListFolder`].
    pub struct FolderPage {
        /// The folder.
        pub folder: Inode,
        /// The number of the folder above it.
        pub parent: u64,
        /// By their names.
        pub children: Vec<Child> [MAX_LISTED_ENTRIES],
        /// Whether more may follow.
        pub has_more: bool,
    }

    /// The answer to [`ChangeVolume`].
    pub struct Changed {
        /// The inode that was created, linked, removed, moved or updated.
        pub inode: Inode,
        /// Its version before the change.
        pub previous_version: u64,
        /// The inode that had the new name of a rename.
        pub replaced: Option<Inode>,
        /// The folders whose entries have changed.
        pub folders: Vec<Inode> [2],
    }

    /// The answer to [`SetFileLocks`].
    pub struct Locked {
        /// A lock of another mount that is in the way. Nothing has changed then.
        pub conflict: Option<FileLock>,
        /// The file now.
        pub inode: Inode,
    }
}

fn needs(role: Role, name: &str) -> Needs<'_> {
    Needs::role(role, Scope::Volumes, name)
}

request! {
    /// Creates a volume with an empty top folder. `CONFLICT` if it exists.
    pub struct CreateVolume {
        /// Lower-case letters, digits and `._-`, in parts with `/` between them.
        pub name: String [MAX_VOLUME_NAME_BYTES],
        /// The limit of its files' sizes together.
        pub quota_bytes: Option<u64>,
        /// The owner of the top folder.
        pub uid: u32,
        /// Its group.
        pub gid: u32,
    }
    number: family::VOLUME, 0;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.name);

    /// Sets or removes the quota of a volume.
    pub struct SetVolumeQuota {
        /// The volume.
        pub name: String [MAX_VOLUME_NAME_BYTES],
        /// The limit of its files' sizes together.
        pub quota_bytes: Option<u64>,
    }
    number: family::VOLUME, 1;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.name);

    /// Removes a volume with its files and its snapshots. `CONFLICT` while it is mounted.
    pub struct RemoveVolume {
        /// The volume.
        pub name: String [MAX_VOLUME_NAME_BYTES],
        /// Removes it although it is mounted.
        pub is_forced: bool,
    }
    number: family::VOLUME, 2;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.name);
    audit: |it| format!("remove the volume {}", it.name);

    /// Describes a volume.
    pub struct ShowVolume {
        /// The volume.
        pub name: String [MAX_VOLUME_NAME_BYTES],
    }
    number: family::VOLUME, 3;
    reply: VolumeInfo;
    kind: |_| READ;
    needs: |it| needs(Role::Read, &it.name);

    /// Lists the volumes that the caller may read.
    pub struct ListVolumes {
        /// The start of their names.
        pub prefix: String [MAX_VOLUME_NAME_BYTES],
        /// The last name of the previous page.
        pub after: Option<String> [MAX_VOLUME_NAME_BYTES],
    }
    number: family::VOLUME, 4;
    reply: VolumePage;
    kind: |_| READ;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Volumes));
    next: |it, page| {
        let last = page.volumes.last().filter(|_| page.has_more);
        last.map(|last| Self { after: Some(last.volume.name.clone()), ..it.clone() })
    };

    /// Reads an inode, or looks up a name in it.
    pub struct ReadInode {
        /// The volume.
        pub volume: VolumeId,
        /// The inode, or with `name` its folder.
        pub inode: u64,
        /// A name in the folder.
        pub name: Option<Bytes> [MAX_FILE_NAME_BYTES],
        /// The index of a chunk to read with the inode.
        pub chunk: Option<u64>,
        /// The cached names that may have led the caller here.
        pub links: Vec<Link> [MAX_CHECKED_LINKS],
        /// A session that must still exist, since the caller relies on its locks.
        pub fence: Option<u64>,
    }
    number: family::VOLUME, 5;
    reply: Found;
    kind: |_| READ;
    needs: |it| needs(Role::Read, &it.volume.name);

    /// Lists a folder with the inodes of its entries.
    pub struct ListFolder {
        /// The volume.
        pub volume: VolumeId,
        /// The folder.
        pub folder: u64,
        /// The last name of the previous page.
        pub after: Option<Bytes> [MAX_FILE_NAME_BYTES],
    }
    number: family::VOLUME, 6;
    reply: FolderPage;
    kind: |_| READ;
    needs: |it| needs(Role::Read, &it.volume.name);
    next: |it, page| {
        let last = page.children.last().filter(|_| page.has_more);
        last.map(|last| Self { after: Some(last.name.clone()), ..it.clone() })
    };

    /// Reads the extended attributes of an inode.
    pub struct ReadXattrs {
        /// The volume.
        pub volume: VolumeId,
        /// The inode.
        pub inode: u64,
    }
    number: family::VOLUME, 7;
    reply: Xattrs;
    kind: |_| READ;
    needs: |it| needs(Role::Read, &it.volume.name);

    /// Changes files. The change is durable when the answer arrives.
    pub struct ChangeVolume {
        /// The volume.
        pub volume: VolumeId,
        /// The change.
        pub change: Change,
        /// When the caller made it.
        pub time: Timestamp,
        /// Counts the client's changes from a random start, so that a delayed write replaces no later one.
        pub sequence: u64,
        /// A session that must still exist, since the caller relies on its locks.
        pub fence: Option<u64>,
        /// A random number under which the leader keeps the reply, so that a repetition changes nothing. The
        /// client uses the number again, for one change at a time and with rising sequence numbers.
        pub slot: Option<u64>,
    }
    number: family::VOLUME, 8;
    reply: Changed;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Write, &it.volume.name);

    /// Begins or renews the session of a mount, and answers with its id. The id is new if the session had
    /// ended.
    pub struct RenewMount {
        /// The volume.
        pub volume: VolumeId,
        /// The session so far. Only its mount knows this number.
        pub session: Option<u64>,
        /// The mount's machine, for people.
        pub machine: String [MAX_MACHINE_NAME_BYTES],
        /// The files that must stay even without a name.
        pub open: Vec<u64> [MAX_OPEN_FILES],
    }
    number: family::VOLUME, 9;
    reply: u64;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Read, &it.volume.name);

    /// Ends a session, and with it its locks.
    pub struct EndMount {
        /// The volume.
        pub volume: VolumeId,
        /// The session.
        pub session: u64,
    }
    number: family::VOLUME, 10;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Read, &it.volume.name);

    /// Replaces all locks that a mount has on a file.
    pub struct SetFileLocks {
        /// The volume.
        pub volume: VolumeId,
        /// The file.
        pub inode: u64,
        /// The mount's session.
        pub session: u64,
        /// Rises with each request of the session.
        pub sequence: u64,
        /// The locks of all its processes.
        pub locks: Vec<FileLock> [MAX_FILE_LOCKS],
        /// Whether an earlier request may still be under way.
        pub follows_failure: bool,
        /// Only looks for a conflict.
        pub is_test: bool,
    }
    number: family::VOLUME, 11;
    reply: Locked;
    kind: |_| Kind::Write;
    needs: |it| if !it.is_test && it.locks.iter().any(|lock| lock.is_exclusive) {
        needs(Role::Write, &it.volume.name)
    } else {
        needs(Role::Read, &it.volume.name)
    };

    /// Creates a snapshot with all changes that the cluster has confirmed. `CONFLICT` if the name is taken.
    pub struct CreateVolumeSnapshot {
        /// The volume.
        pub volume: String [MAX_VOLUME_NAME_BYTES],
        /// Letters, digits and `._-`. The default is the time in UTC.
        pub name: Option<String> [MAX_SNAPSHOT_NAME_BYTES],
    }
    number: family::VOLUME, 12;
    reply: Snapshot;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.volume);

    /// Removes a snapshot. The leader frees its space afterwards.
    pub struct RemoveVolumeSnapshot {
        /// The volume.
        pub volume: String [MAX_VOLUME_NAME_BYTES],
        /// The snapshot.
        pub name: String [MAX_SNAPSHOT_NAME_BYTES],
    }
    number: family::VOLUME, 13;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.volume);
    audit: |it| format!("remove the snapshot {} of the volume {}", it.name, it.volume);

    /// Lists the snapshots of a volume.
    pub struct ListVolumeSnapshots {
        /// The volume.
        pub volume: String [MAX_VOLUME_NAME_BYTES],
    }
    number: family::VOLUME, 14;
    reply: SnapshotList;
    kind: |_| READ;
    needs: |it| needs(Role::Read, &it.volume);

    /// Creates, changes or removes a volume's snapshot schedule with one interval.
    pub struct SetSnapshotSchedule {
        /// The volume.
        pub volume: String [MAX_VOLUME_NAME_BYTES],
        /// The interval in seconds.
        pub every_s: u64,
        /// The number of its snapshots that stay. `None` removes the schedule, and keeps its snapshots.
        pub keep: Option<u32>,
    }
    number: family::VOLUME, 15;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| needs(Role::Admin, &it.volume);
    audit: |it| match it.keep {
        Some(keep) => format!("keep {keep} snapshots of the volume {}, one every {} s", it.volume, it.every_s),
        None => format!("stop the snapshots of the volume {} every {} s", it.volume, it.every_s),
    };
}

impl ReadInode {
    /// Reads only the inode.
    pub fn of(volume: VolumeId, inode: u64) -> Self {
        Self { volume, inode, name: None, chunk: None, links: Vec::new(), fence: None }
    }
}
